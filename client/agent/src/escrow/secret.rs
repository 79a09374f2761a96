//! New secrets and their keys.

use std::io::Write as _;

use holdfast_client::{Alphabet, Key, Recipe, Secret};
use zeroize::Zeroizing;

use super::EscrowError;
use crate::settings::SecretFormat;

/// A key with a random id below `prefix`, and its secret.
pub(super) fn generate(prefix: &str, format: SecretFormat) -> Result<(Key, Secret), EscrowError> {
    let id = groups(Alphabet::Hex, 4, 4)?.expose().to_ascii_uppercase();
    let key = Key::new([prefix.as_bytes(), &id].concat())?;
    loop {
        let secret = match format {
            SecretFormat::Digits => return Ok((key, groups(Alphabet::Digits, 8, 6)?)),
            SecretFormat::Bitlocker => return Ok((key, recovery_password()?)),
            SecretFormat::Password => groups(Alphabet::Alphanumeric, 5, 5)?,
        };
        let kinds = [
            u8::is_ascii_lowercase,
            u8::is_ascii_uppercase,
            u8::is_ascii_digit,
        ];
        let characters = || secret.expose().iter();
        if kinds.iter().all(|is| characters().any(is))
            && !characters().any(|one| AMBIGUOUS.contains(one))
        {
            return Ok((key, secret));
        }
    }
}

fn recovery_password() -> std::io::Result<Secret> {
    let mut random = Zeroizing::new([0; 16]);
    getrandom::fill(&mut *random).map_err(std::io::Error::other)?;
    // Allocated once, so that no copy is left behind.
    let mut text = Vec::with_capacity(8 * "000000-".len());
    for pair in random.as_chunks().0 {
        write!(text, "{:06}-", u32::from(u16::from_le_bytes(*pair)) * 11)?;
    }
    text.pop();
    Ok(text.into())
}

fn groups(alphabet: Alphabet, number: usize, size: usize) -> Result<Secret, EscrowError> {
    let recipe = Recipe {
        length: number * size,
        alphabet,
    };
    let characters = recipe.make()?;
    let groups: Vec<&[u8]> = characters.expose().chunks(size).collect();
    Ok(Secret::from(groups.join(&b'-')))
}

/// A person reads the password to another one.
const AMBIGUOUS: &[u8] = b"0O1lI";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_and_ids_have_their_documented_forms() {
        let matches =
            |pattern: &str, text: &[u8]| regex::bytes::Regex::new(pattern).unwrap().is_match(text);
        let (key, digits) = generate("escrow/pc/disk/", SecretFormat::Digits).unwrap();
        assert!(matches(
            "^escrow/pc/disk/[0-9A-F]{4}(-[0-9A-F]{4}){3}$",
            key.as_bytes()
        ));
        assert!(matches(r"^\d{6}(-\d{6}){7}$", digits.expose()));
        let (_, password) = generate("", SecretFormat::Password).unwrap();
        assert!(matches(
            "^([2-9a-km-zA-HJ-NP-Z]{5}-?){5}$",
            password.expose()
        ));
    }
}
