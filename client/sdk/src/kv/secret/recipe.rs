//! Random secrets of a given length and alphabet.

use std::fmt;

use holdfast_proto::limits;
use rand::{TryRng as _, rngs::SysRng};
use zeroize::Zeroizing;

use super::Secret;

/// The length and the alphabet of a generated secret. The default is 32 letters and digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Recipe {
    /// The length of the secret in characters, or in bytes for [`Alphabet::Bytes`].
    pub length: usize,
    /// The characters to choose from.
    pub alphabet: Alphabet,
}

/// The characters of a generated secret. Each is chosen with equal probability.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Alphabet {
    /// Letters and digits (`A-Z`, `a-z`, `0-9`), which are safe in shells, URLs and configuration
    /// files.
    #[default]
    Alphanumeric,
    /// The decimal digits `0-9`.
    Digits,
    /// The hexadecimal digits `0-9` and `a-f`.
    Hex,
    /// The characters of URL-safe Base64: `A-Z`, `a-z`, `0-9`, `-` and `_`.
    Base64Url,
    /// All printable ASCII characters except the space.
    Printable,
    /// Any byte.
    Bytes,
}

/// Why no secret was generated.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RecipeError {
    /// The length is zero or exceeds the limit.
    #[error("a secret has 1 to {} characters, not {length}", limits::VALUE_BYTES)]
    Length {
        /// The requested length.
        length: usize,
    },
    /// The system's random number generator failed.
    #[error("the system's random number generator failed: {0}; no secret was generated")]
    Randomness(String),
}

impl Recipe {
    /// Generates a secret with the system's random number generator.
    pub fn make(&self) -> Result<Secret, RecipeError> {
        if !(1..=limits::VALUE_BYTES).contains(&self.length) {
            return Err(RecipeError::Length {
                length: self.length,
            });
        }
        let characters = self.alphabet.characters();
        // Has its final capacity from the start, since a reallocation would leave an unwiped copy.
        let mut secret = Zeroizing::new(Vec::with_capacity(self.length));
        let mut random = Zeroizing::new([0; 64]);
        while secret.len() < self.length {
            SysRng
                .try_fill_bytes(random.as_mut())
                .map_err(|error| RecipeError::Randomness(error.to_string()))?;
            let left = self.length - secret.len();
            let drawn = random
                .iter()
                .filter_map(|byte| character_for(&characters, *byte));
            secret.extend(drawn.take(left));
        }
        Ok(Secret::from(secret))
    }

    /// The entropy of a secret from this recipe, in bits.
    pub fn bits(&self) -> f64 {
        self.length as f64 * (self.alphabet.characters().len() as f64).log2()
    }
}

/// The default recipe has 32 letters and digits.
impl Default for Recipe {
    fn default() -> Self {
        Self {
            length: 32,
            alphabet: Alphabet::Alphanumeric,
        }
    }
}

/// Maps a random byte to a character. `None`: rejected, to keep all characters equally likely.
fn character_for(characters: &[u8], byte: u8) -> Option<u8> {
    let limit = 256 - 256 % characters.len();
    let index = usize::from(byte);
    (index < limit).then(|| characters[index % characters.len()])
}

impl Alphabet {
    /// All alphabets.
    pub const ALL: [Self; 6] = [
        Self::Alphanumeric,
        Self::Digits,
        Self::Hex,
        Self::Base64Url,
        Self::Printable,
        Self::Bytes,
    ];

    /// The name of the alphabet in lower case, such as `base64url`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Alphanumeric => "alphanumeric",
            Self::Digits => "digits",
            Self::Hex => "hex",
            Self::Base64Url => "base64url",
            Self::Printable => "printable",
            Self::Bytes => "bytes",
        }
    }

    fn characters(self) -> Vec<u8> {
        let all = 0..=u8::MAX;
        match self {
            Self::Alphanumeric => all.filter(u8::is_ascii_alphanumeric).collect(),
            Self::Digits => (b'0'..=b'9').collect(),
            Self::Hex => (b'0'..=b'9').chain(b'a'..=b'f').collect(),
            Self::Base64Url => all
                .filter(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(byte))
                .collect(),
            Self::Printable => all.filter(u8::is_ascii_graphic).collect(),
            Self::Bytes => all.collect(),
        }
    }
}

impl fmt::Display for Alphabet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl std::str::FromStr for Alphabet {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        Self::ALL
            .into_iter()
            .find(|alphabet| alphabet.as_str() == name)
            .ok_or_else(|| {
                let names = Self::ALL.map(Self::as_str).join(", ");
                format!("there is no such alphabet; use one of {names}")
            })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_generated_secret_has_the_requested_length_and_alphabet() {
        for alphabet in Alphabet::ALL {
            let characters: BTreeSet<u8> = alphabet.characters().into_iter().collect();
            let recipe = Recipe {
                length: 20_000,
                alphabet,
            };
            let secret = recipe.make().unwrap();
            assert_eq!(secret.expose().len(), 20_000);
            let seen: BTreeSet<u8> = secret.expose().iter().copied().collect();
            assert_eq!(seen, characters, "{alphabet}");
            assert_eq!(alphabet.as_str().parse(), Ok(alphabet));
        }
    }

    #[test]
    fn all_characters_are_equally_likely() {
        for alphabet in Alphabet::ALL {
            let characters = alphabet.characters();
            let mut counts = vec![0; 256];
            for byte in 0..=u8::MAX {
                if let Some(drawn) = character_for(&characters, byte) {
                    counts[usize::from(drawn)] += 1;
                }
            }
            let chances: BTreeSet<i32> = counts.into_iter().filter(|count| *count > 0).collect();
            assert_eq!(chances.len(), 1, "{alphabet}: {chances:?}");
        }
    }

    #[test]
    fn invalid_lengths_are_rejected() {
        for length in [0, limits::VALUE_BYTES + 1] {
            let recipe = Recipe {
                length,
                alphabet: Alphabet::Hex,
            };
            assert_eq!(recipe.make().unwrap_err(), RecipeError::Length { length });
        }
        let pin = Recipe {
            length: 4,
            alphabet: Alphabet::Digits,
        };
        assert!((13.2..13.3).contains(&pin.bits()), "{}", pin.bits());
    }
}
