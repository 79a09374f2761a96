//! Padding, so that the length of a ciphertext reveals less about its plaintext.
//!
//! Padmé (Nikitin et al., PURBs, 2019) rounds a length up to one with few significant bits. This adds less than an
//! eighth, and leaves fewer than 300 distinct lengths up to 1 MiB. Up to 60 bytes all have the same length. The exact
//! length is encrypted, too.

use zeroize::Zeroize;

use crate::{SecretBytes, SecretType};

/// Size of the type and the length before the plaintext.
const LENGTH_LENGTH: usize = 4;
/// The smallest padded length.
const MIN_PADDED: usize = 64;

/// The padded length of a plaintext of `length` bytes.
pub(crate) const fn padded_length(length: usize) -> usize {
    let length = LENGTH_LENGTH + length;
    if length <= MIN_PADDED {
        return MIN_PADDED;
    }
    let exponent = length.ilog2();
    let kept = exponent.ilog2() + 1;
    let mask = (1 << (exponent - kept)) - 1;
    (length + mask) & !mask
}

/// Appends the type, the length, the plaintext and zeros.
///
/// # Panics
/// If the plaintext has 16 MiB or more.
pub(crate) fn pad_to(padded: &mut Vec<u8>, plaintext: &[u8], secret_type: SecretType) {
    let start = padded.len();
    let Ok([0, length @ ..]) = u32::try_from(plaintext.len()).map(u32::to_be_bytes) else {
        unreachable!("a plaintext is far smaller than 16 MiB");
    };
    padded.push(secret_type as u8);
    padded.extend_from_slice(&length);
    padded.extend_from_slice(plaintext);
    padded.resize(start + padded_length(plaintext.len()), 0);
}

/// Removes the padding. `None` if it is not exactly that of [`pad_to`].
pub(crate) fn unpad(padded: SecretBytes) -> Option<SecretBytes> {
    let (&[secret_type, high, middle, low], rest) =
        padded.expose().split_first_chunk::<LENGTH_LENGTH>()?;
    let length = usize::try_from(u32::from_be_bytes([0, high, middle, low])).ok()?;
    let padding = rest.get(length..)?;
    if padded_length(length) != padded.len() || padding.iter().any(|byte| *byte != 0) {
        return None;
    }
    let mut bytes = padded.into_exposed();
    bytes.copy_within(LENGTH_LENGTH..LENGTH_LENGTH + length, 0);
    bytes[length..].zeroize();
    bytes.truncate(length);
    Some(SecretBytes::new(bytes).with_type(SecretType::from_wire(secret_type.into())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn padding_adds_less_than_an_eighth_and_leaves_few_lengths() {
        let mut lengths = 0;
        let mut last = 0;
        for length in 0..=1 << 20 {
            let padded = padded_length(length);
            let inside = LENGTH_LENGTH + length;
            assert!(padded >= inside && padded >= last);
            let cost = padded - inside;
            assert!(inside < MIN_PADDED || cost * 8 < inside, "{length}");
            lengths += usize::from(padded != last);
            last = padded;
        }
        assert!(lengths < 300, "{lengths} distinct lengths");
    }

    #[test]
    fn unpadding_restores_the_plaintext() {
        for length in [0, 1, 60, 61, 1000, 70_000] {
            let plaintext = vec![0xab; length];
            let mut padded = Vec::new();
            pad_to(&mut padded, &plaintext, SecretType::List);
            let unpadded = unpad(SecretBytes::new(padded)).unwrap();
            assert_eq!(unpadded.expose(), plaintext);
            assert_eq!(unpadded.secret_type(), SecretType::List);
        }
    }

    #[test]
    fn other_padding_is_refused() {
        let padded = |length: u32, text: &[u8], total: usize| {
            let mut padded = length.to_be_bytes().to_vec();
            padded.extend_from_slice(text);
            padded.resize(total, 0);
            SecretBytes::new(padded)
        };
        assert!(unpad(padded(2, b"ab", 64)).is_some());
        for (length, text, total) in [
            (1, &b"ab"[..], 64),
            (2, b"ab", 65),
            (2, b"ab", 6),
            (61, b"ab", 64),
            (u32::MAX, b"ab", 64),
            (0, b"", 4),
        ] {
            assert!(
                unpad(padded(length, text, total)).is_none(),
                "{length} {total}"
            );
        }
        assert!(unpad(SecretBytes::new(vec![0; 3])).is_none());
    }
}
