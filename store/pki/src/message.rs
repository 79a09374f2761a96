//! The encodings in which programs write a CMS message.

use super::{
    ber::{Element, SEQUENCE},
    pem,
};

/// Converts BER, PEM, S/MIME or plain base64 to DER. Text may also be in UTF-16.
pub fn message_to_der(bytes: &[u8]) -> Option<Vec<u8>> {
    // A text may begin with the same byte, which is the digit 0.
    if let [SEQUENCE, 0x80..=0xFF, ..] | [SEQUENCE, _, OBJECT_IDENTIFIER, ..] = bytes {
        return Element::first(bytes)?.0.to_der();
    }
    let text = pem::ascii(bytes);
    let sections = pem::sections(&text).ok()?;
    let message = sections
        .iter()
        .find(|section| ["CMS", "PKCS7"].contains(&section.label));
    let ber = match message.or(sections.first()) {
        Some(section) => section.decode().ok()?,
        None => pem::base64(&text).or_else(|| pem::base64(mime_body(&text)?))?,
    };
    Element::first(&ber)?.0.to_der()
}

/// What follows the headers and an empty line.
fn mime_body(text: &str) -> Option<&str> {
    let ends = ["\n\r\n", "\n\n"].into_iter();
    text.get(ends.filter_map(|end| text.find(end)).min()?..)
}

const OBJECT_IDENTIFIER: u8 = 0x06;
