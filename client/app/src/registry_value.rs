//! A registry value as the content of a file: one line with its type and its data.
//!
//! ```text
//! REG_SZ "C:\\Shop"
//! REG_MULTI_SZ ["one","two"]
//! REG_DWORD 8443
//! hex(1) 4100
//! ```
//!
//! The last form keeps what does not suit its type, such as a text without its final NUL. So every value returns byte for byte.

use crate::AppError;

/// The usual spelling of a line that a person has edited.
pub fn normalized(content: &[u8]) -> Result<Vec<u8>, AppError> {
    let (kind, data) = decode(content).ok_or_else(|| {
        let why = r#"this is no registry value; write one line such as REG_SZ "text", REG_MULTI_SZ ["a","b"], REG_DWORD 1 or REG_BINARY 01ff"#;
        AppError::Invalid(why.to_owned())
    })?;
    Ok(encode(kind, &data))
}

pub(crate) fn encode(kind: u32, data: &[u8]) -> Vec<u8> {
    let text = || {
        Some(
            String::from_utf16le(data)
                .ok()?
                .strip_suffix('\0')?
                .to_owned(),
        )
    };
    let readable = || {
        let (name, _) = NAMES.iter().find(|(_, known)| *known == kind)?;
        let data = match kind {
            TEXT | EXPANDED_TEXT => serde_json::to_string(&text()?).ok()?,
            TEXTS => serde_json::to_string(&Vec::from_iter(text()?.split_terminator('\0'))).ok()?,
            DWORD => u32::from_le_bytes(data.try_into().ok()?).to_string(),
            QWORD => u64::from_le_bytes(data.try_into().ok()?).to_string(),
            _ => hex::encode(data),
        };
        Some(format!("{name} {data}\n").into_bytes())
    };
    let is_exact = |line: &Vec<u8>| decode(line).is_some_and(|(_, decoded)| decoded == data);
    readable()
        .filter(is_exact)
        .unwrap_or_else(|| format!("hex({kind:x}) {}\n", hex::encode(data)).into_bytes())
}

/// The type and the data.
pub(crate) fn decode(content: &[u8]) -> Option<(u32, Vec<u8>)> {
    let line = str::from_utf8(content)
        .ok()?
        .trim_start_matches('\u{feff}')
        .trim_ascii();
    let (name, data) = line.split_once([' ', '\t']).unwrap_or((line, ""));
    let data = data.trim_ascii();
    let bytes = || hex::decode(data).ok();
    if let Some(number) = name
        .strip_prefix("hex(")
        .and_then(|it| it.strip_suffix(')'))
    {
        return u32::from_str_radix(number, 16).ok().zip(bytes());
    }
    let ended =
        |text: &str| Vec::from_iter(text.encode_utf16().chain([0]).flat_map(u16::to_le_bytes));
    let number = || match data.strip_prefix("0x") {
        Some(digits) => u64::from_str_radix(digits, 16).ok(),
        None => data.parse().ok(),
    };
    let (_, kind) = *NAMES.iter().find(|(known, _)| *known == name)?;
    let data = match kind {
        TEXT | EXPANDED_TEXT => ended(&serde_json::from_str::<String>(data).ok()?),
        TEXTS => {
            let texts = serde_json::from_str::<Vec<String>>(data).ok()?;
            texts
                .iter()
                .flat_map(|text| ended(text))
                .chain([0, 0])
                .collect()
        }
        DWORD => u32::try_from(number()?).ok()?.to_le_bytes().into(),
        QWORD => number()?.to_le_bytes().into(),
        _ => bytes()?,
    };
    Some((kind, data))
}

const TEXT: u32 = 1;
const EXPANDED_TEXT: u32 = 2;
const DWORD: u32 = 4;
const TEXTS: u32 = 7;
const QWORD: u32 = 11;
const NAMES: [(&str, u32); 7] = [
    ("REG_NONE", 0),
    ("REG_SZ", TEXT),
    ("REG_EXPAND_SZ", EXPANDED_TEXT),
    ("REG_BINARY", 3),
    ("REG_DWORD", DWORD),
    ("REG_MULTI_SZ", TEXTS),
    ("REG_QWORD", QWORD),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_type_returns_with_any_data() {
        let samples: [&[u8]; 10] = [
            b"",
            b"\0",
            b"\0\0",
            b"a\0",
            b"a\0\0\0",
            b"a\0\0\0\0\0",
            b"a\0\0\0b\0\0\0",
            b"\0\xd8\0\0",
            b"\x05\0\0\0\0\0\0\0",
            b"\n\0\"\0\0\0\0",
        ];
        for kind in (0..=12).chain([0xffff_0012]) {
            for data in samples {
                assert_eq!(decode(&encode(kind, data)), Some((kind, data.to_vec())));
            }
        }
    }

    #[test]
    fn edited_lines_get_their_usual_spelling_or_are_refused() {
        let normal = |line: &str| {
            normalized(line.as_bytes())
                .ok()
                .map(|it| String::from_utf8(it).unwrap())
        };
        assert_eq!(normal("\u{feff}REG_QWORD  5\r\n").unwrap(), "REG_QWORD 5\n");
        assert_eq!(normal("REG_DWORD 0x20").unwrap(), "REG_DWORD 32\n");
        assert_eq!(normal("hex(1) 41000000").unwrap(), "REG_SZ \"A\"\n");
        assert_eq!(
            normal("REG_MULTI_SZ [\"a\", \"\"]").unwrap(),
            "REG_MULTI_SZ [\"a\",\"\"]\n"
        );
        for wrong in [
            "",
            "5",
            "REG_DWORD 4294967296",
            "REG_SZ text",
            "REG_BINARY 1",
            "REG_BINARY äa",
        ] {
            assert_eq!(normal(wrong), None, "{wrong}");
        }
    }
}
