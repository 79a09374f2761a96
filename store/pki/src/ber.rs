//! Converts BER to DER, because the libraries for containers and envelopes read only DER. `asn1-rs` does the parsing.

use x509_parser::asn1_rs::{Any, FromBer as _};

/// A value of ASN.1 with a tag of one byte.
#[derive(Clone, Copy)]
pub struct Element<'a> {
    /// With its class, and whether the value is constructed.
    pub tag: u8,
    /// Without tag and length.
    pub content: &'a [u8],
    /// With tag and length.
    pub raw: &'a [u8],
}

impl<'a> Element<'a> {
    /// The first value, and the bytes after it.
    pub fn first(bytes: &'a [u8]) -> Option<(Self, &'a [u8])> {
        let (rest, any) = Any::from_ber(bytes).ok()?;
        let element = Self {
            tag: *bytes.first()?,
            content: any.data,
            raw: &bytes[..bytes.len() - rest.len()],
        };
        (element.tag & LONG_TAG != LONG_TAG).then_some((element, rest))
    }

    /// The values in this one.
    pub fn children(self) -> Option<Vec<Self>> {
        let (mut children, mut rest) = (Vec::new(), self.content);
        while !rest.is_empty() && self.tag & CONSTRUCTED != 0 {
            let (child, next) = Self::first(rest)?;
            children.push(child);
            rest = next;
        }
        Some(children)
    }

    /// The content of a string, which BER may split into parts.
    pub fn octets(self) -> Option<Vec<u8>> {
        let mut octets = Vec::with_capacity(self.content.len());
        self.write_octets(&mut octets, MAX_DEPTH)?;
        Some(octets)
    }

    /// With the shortest definite lengths, and each string in one part. A string with an implicit tag looks like any
    /// other value, so it needs [`Self::octets`] afterwards.
    pub fn to_der(self) -> Option<Vec<u8>> {
        let mut der = Vec::with_capacity(self.raw.len());
        self.write_der(&mut der, MAX_DEPTH)?;
        Some(der)
    }

    fn write_octets(self, out: &mut Vec<u8>, depth: u8) -> Option<()> {
        if self.tag & CONSTRUCTED == 0 {
            out.extend_from_slice(self.content);
        }
        for part in self.children()? {
            part.is_string().then_some(())?;
            part.write_octets(out, depth.checked_sub(1)?)?;
        }
        Some(())
    }

    /// Writes into one buffer, because an envelope can be large.
    fn write_der(self, out: &mut Vec<u8>, depth: u8) -> Option<()> {
        let start = out.len();
        let tag = if self.tag & CONSTRUCTED == 0 || self.is_string() {
            self.write_octets(out, depth)?;
            self.tag & !CONSTRUCTED
        } else {
            for child in self.children()? {
                child.write_der(out, depth.checked_sub(1)?)?;
            }
            self.tag
        };
        let header = header(tag, out.len() - start);
        out.splice(start..start, header);
        Some(())
    }

    /// Of bytes, or of characters.
    fn is_string(self) -> bool {
        matches!(self.tag & !CONSTRUCTED, OCTET_STRING | 0x0C | 0x12..=0x1E)
    }
}

/// A value in DER whose content is these parts.
pub fn encode(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let header = header(tag, parts.iter().map(|part| part.len()).sum());
    [&[&header[..]], parts].concat().concat()
}

fn header(tag: u8, length: usize) -> Vec<u8> {
    let digits = &length.to_be_bytes()[length.leading_zeros() as usize / 8..];
    match length {
        0..0x80 => vec![tag, length as u8],
        _ => [&[tag, 0x80 | digits.len() as u8], digits].concat(),
    }
}

/// The tag of a number.
pub const INTEGER: u8 = 0x02;
/// The tag of bytes in one part.
pub const OCTET_STRING: u8 = 0x04;
/// The tag of values in order.
pub const SEQUENCE: u8 = 0x30;
/// The tag of values without an order.
pub const SET: u8 = 0x31;
/// `[0]`, with other values in it.
pub const CONTEXT_0: u8 = 0xA0;
/// `[1]`, with other values in it.
pub const CONTEXT_1: u8 = 0xA1;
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
