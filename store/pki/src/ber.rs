//! Converts BER to DER, because the libraries for containers read only DER. `asn1-rs` does the parsing.
#![cfg_attr(not(feature = "keystore"), allow(dead_code))]

use x509_parser::asn1_rs::{Any, FromBer as _};

/// A value of ASN.1 with a tag of one byte.
#[derive(Clone, Copy)]
pub(crate) struct Element<'a> {
    pub(crate) tag: u8,
    pub(crate) content: &'a [u8],
    /// With tag and length.
    pub(crate) raw: &'a [u8],
}

impl<'a> Element<'a> {
    /// The first value, and the bytes after it.
    pub(crate) fn first(bytes: &'a [u8]) -> Option<(Self, &'a [u8])> {
        let (rest, any) = Any::from_ber(bytes).ok()?;
        let element = Self {
            tag: *bytes.first()?,
            content: any.data,
            raw: &bytes[..bytes.len() - rest.len()],
        };
        (element.tag & LONG_TAG != LONG_TAG).then_some((element, rest))
    }

    /// The values in this one.
    pub(crate) fn children(self) -> Option<Vec<Self>> {
        let (mut children, mut rest) = (Vec::new(), self.content);
        while !rest.is_empty() && self.tag & CONSTRUCTED != 0 {
            let (child, next) = Self::first(rest)?;
            children.push(child);
            rest = next;
        }
        Some(children)
    }

    /// The content of a string, which BER may split into parts.
    pub(crate) fn octets(self) -> Option<Vec<u8>> {
        if self.tag & CONSTRUCTED == 0 {
            return Some(self.content.to_vec());
        }
        let parts = self.children()?;
        let is_flat = parts.iter().all(|part| part.tag == OCTET_STRING);
        is_flat.then(|| {
            parts
                .iter()
                .flat_map(|part| part.content)
                .copied()
                .collect()
        })
    }

    /// With definite lengths, and each string in one part.
    pub(crate) fn to_der(self) -> Option<Vec<u8>> {
        self.to_der_within(MAX_DEPTH)
    }

    fn to_der_within(self, depth: u8) -> Option<Vec<u8>> {
        if self.tag & CONSTRUCTED == 0 || self.tag == OCTET_STRING | CONSTRUCTED {
            return Some(encode(self.tag & !CONSTRUCTED, &[&self.octets()?]));
        }
        let mut content = Vec::new();
        for child in self.children()? {
            content.extend(child.to_der_within(depth.checked_sub(1)?)?);
        }
        Some(encode(self.tag, &[&content]))
    }
}

/// A value in DER whose content is these parts.
pub(crate) fn encode(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let length: usize = parts.iter().map(|part| part.len()).sum();
    let digits = &length.to_be_bytes()[length.leading_zeros() as usize / 8..];
    let header = match length {
        0..0x80 => vec![tag, length as u8],
        _ => [&[tag, 0x80 | digits.len() as u8], digits].concat(),
    };
    [&[&header[..]], parts].concat().concat()
}

pub(crate) const OCTET_STRING: u8 = 0x04;
pub(crate) const SEQUENCE: u8 = 0x30;
/// `[0]`, with other values in it.
pub(crate) const CONTEXT_0: u8 = 0xA0;
const CONSTRUCTED: u8 = 0x20;
const LONG_TAG: u8 = 0x1F;
const MAX_DEPTH: u8 = 24;

#[cfg(test)]
mod tests {
    use super::*;

    fn to_der(ber: &[u8]) -> Option<Vec<u8>> {
        Element::first(ber)?.0.to_der()
    }

    #[test]
    fn indefinite_lengths_and_split_strings_are_converted() {
        let ber = [0x30, 0x80, 0x24, 0x80, 4, 1, 7, 4, 2, 8, 9, 0, 0, 0, 0];
        assert_eq!(to_der(&ber).unwrap(), [0x30, 5, 4, 3, 7, 8, 9]);
        assert_eq!(encode(4, &[&[0; 300]])[..4], [4, 0x82, 1, 44]);
    }

    #[test]
    fn deep_nesting_is_refused() {
        assert_eq!(to_der(&[0x30, 0x80].repeat(100_000)), None);
        let nested = (0..100).fold(Vec::new(), |inner, _| encode(SEQUENCE, &[&inner]));
        assert_eq!(to_der(&nested), None);
    }
}
