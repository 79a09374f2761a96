//! Conversion of the registry's data types.

use holdfast_proto::Value;

use super::super::encoding::{self, TextEncoding};

/// The supported types of `hex(N)`.
#[derive(Clone, Copy)]
pub(super) enum Kind {
    Text,
    Texts,
    Bytes,
    Number { bytes: usize, big_endian: bool },
}

/// Parses the type before the colon.
pub(super) fn kind(name: &str) -> Result<Kind, String> {
    Ok(match name {
        "hex" | "hex(0)" | "hex(3)" => Kind::Bytes,
        "hex(1)" | "hex(2)" => Kind::Text,
        "hex(7)" => Kind::Texts,
        "hex(4)" => Kind::Number {
            bytes: 4,
            big_endian: false,
        },
        "hex(5)" => Kind::Number {
            bytes: 4,
            big_endian: true,
        },
        "hex(b)" => Kind::Number {
            bytes: 8,
            big_endian: false,
        },
        "hex(6)" => return Err("links (REG_LINK) are not supported; remove the line".into()),
        "hex(8)" | "hex(9)" | "hex(a)" => {
            return Err("hardware resource lists are not supported; remove the line".into());
        }
        _ => {
            // The text may be a value that lacks its quotes.
            return Err("this is not a valid type; use dword, hex or hex(0) to hex(b)".into());
        }
    })
}

/// Parses a `dword:` value of up to eight digits.
pub(super) fn dword(digits: &str) -> Result<Value, String> {
    let fits = (1..=8).contains(&digits.len()) && digits.bytes().all(|d| d.is_ascii_hexdigit());
    match u32::from_str_radix(digits, 16) {
        Ok(number) if fits => Ok(Value::Integer(number.into())),
        _ => Err("dword: takes one to eight hexadecimal digits".into()),
    }
}

/// How `hex(N)` contains text.
#[derive(Clone, Copy)]
pub(super) enum Strings {
    Utf16,
    /// REGEDIT4 files: in the code page of the machine.
    CodePage(Option<TextEncoding>),
}

impl Strings {
    fn decode(self, bytes: &[u8]) -> Result<String, String> {
        match self {
            Self::Utf16 => utf16(bytes),
            Self::CodePage(page) => encoding::decode(bytes, page.or("utf-8".parse().ok()))
                .map(|text| text.into_owned())
                .map_err(|error| error.to_string()),
        }
    }
}

pub(super) fn value(kind: Kind, bytes: Vec<u8>, strings: Strings) -> Result<Value, String> {
    Ok(match kind {
        Kind::Bytes => Value::Bytes(bytes.into()),
        Kind::Text => Value::Text(strings.decode(&bytes)?.trim_end_matches('\0').to_owned()),
        Kind::Texts => {
            let text = strings.decode(&bytes)?;
            match text.trim_end_matches('\0') {
                "" => Value::List(Vec::new()),
                items => Value::List(items.split('\0').map(str::to_owned).collect()),
            }
        }
        Kind::Number {
            bytes: expected, ..
        } if bytes.len() != expected => {
            let found = bytes.len();
            return Err(format!(
                "this type has {expected} bytes, but there are {found}"
            ));
        }
        Kind::Number { big_endian, .. } => {
            let number = bytes
                .iter()
                .enumerate()
                .fold(0_u64, |number, (index, &byte)| {
                    let index = if big_endian {
                        bytes.len() - 1 - index
                    } else {
                        index
                    };
                    number | u64::from(byte) << (8 * index)
                });
            Value::Integer(number.cast_signed())
        }
    })
}

fn utf16(bytes: &[u8]) -> Result<String, String> {
    String::from_utf16le(bytes).map_err(|_| "the bytes of this text are not UTF-16".into())
}
