//! Encodings of files: UTF-8, UTF-16 as Windows programs save it, and older code pages by name.

use std::{borrow::Cow, fmt, str::FromStr};

use encoding_rs::Encoding;

use super::{FormatError, Problem};

/// An encoding of text, by its name in the WHATWG Encoding Standard: `windows-1252`, `iso-8859-2`, `shift_jis`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TextEncoding(&'static Encoding);

/// The error for an unknown encoding.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0:?} is not an encoding; use utf-8, utf-16, or that of the file, such as windows-1252, iso-8859-2 or shift_jis"
)]
pub struct UnknownEncoding(String);

impl FromStr for TextEncoding {
    type Err = UnknownEncoding;

    fn from_str(name: &str) -> Result<Self, UnknownEncoding> {
        Encoding::for_label(name.as_bytes())
            .map(Self)
            .ok_or_else(|| UnknownEncoding(name.to_owned()))
    }
}

impl fmt::Display for TextEncoding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.name().to_ascii_lowercase())
    }
}

/// Decodes text. Without an encoding: UTF-16, recognised by its byte order mark or zero bytes, or UTF-8.
pub(super) fn decode(
    bytes: &[u8],
    encoding: Option<TextEncoding>,
) -> Result<Cow<'_, str>, FormatError> {
    match encoding {
        Some(TextEncoding(encoding)) => {
            let (text, actual, has_errors) = encoding.decode(bytes);
            let name = actual.name();
            if has_errors {
                Err(refused(text.split('\u{fffd}').next().unwrap_or(""), name))
            } else {
                Ok(text)
            }
        }
        None => detect(bytes),
    }
}

fn detect(bytes: &[u8]) -> Result<Cow<'_, str>, FormatError> {
    let (bytes, from): (_, fn([u8; 2]) -> u16) = match bytes {
        [0xff, 0xfe, rest @ ..] => (rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => (rest, u16::from_be_bytes),
        [first, 0, ..] if *first != 0 => (bytes, u16::from_le_bytes),
        _ => return utf_8(bytes).map(Cow::Borrowed),
    };
    let units = bytes.chunks(2).map(|pair| match pair {
        [first, second] => from([*first, *second]),
        // An odd number of bytes: use a lone surrogate, which is invalid.
        _ => 0xd800,
    });
    let mut text = String::new();
    for character in char::decode_utf16(units) {
        text.push(character.map_err(|_| refused(&text, "UTF-16"))?);
    }
    Ok(Cow::Owned(text))
}

/// Decodes UTF-8 with an optional byte order mark.
fn utf_8(bytes: &[u8]) -> Result<&str, FormatError> {
    let bytes = bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes);
    std::str::from_utf8(bytes).map_err(|error| {
        let valid = std::str::from_utf8(&bytes[..error.valid_up_to()]).unwrap_or_default();
        refused(valid, "UTF-8")
    })
}

/// `valid` is the text before the first invalid byte.
fn refused(valid: &str, expected: &'static str) -> FormatError {
    let line = 1 + valid.bytes().filter(|byte| *byte == b'\n').count();
    FormatError::at(line, Problem::Encoding { expected })
}
