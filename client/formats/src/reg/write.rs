//! Writing a registry export like regedit: UTF-16LE with byte order mark, CRLF.

use std::collections::BTreeMap;

use holdfast_proto::Value;

use super::{
    super::{FileWarning, Format, RenderError, WarningReason, name},
    DEFAULT, NAMED_DEFAULT,
};

/// The number of bytes per line of hexadecimal data.
const BYTES_PER_LINE: usize = 25;

pub(crate) fn has_own_form(value: &Value) -> bool {
    !matches!(value, Value::Float(_) | Value::Boolean(_) | Value::Json(_))
}

/// An empty root is the one above the hives.
pub(crate) fn write(
    entries: &[(String, Value)],
    root: &str,
    warnings: &mut Vec<FileWarning>,
) -> Result<Vec<u8>, RenderError> {
    let root = super::parts(root);
    let has_hive = |hive: &String| hive.to_ascii_uppercase().starts_with("HKEY_");
    if !root.first().is_none_or(has_hive) || root.iter().any(|part| part.contains(char::is_control))
    {
        let why = "a root starts with its hive, as in HKEY_LOCAL_MACHINE\\SOFTWARE\\Name";
        return Err(RenderError::unreadable(&root.join("\\"), why));
    }
    let mut keys: BTreeMap<Vec<String>, Vec<String>> = BTreeMap::from([(Vec::new(), Vec::new())]);
    let mut spellings = BTreeMap::new();
    for (key, data_of) in entries {
        let (path, name) = path_and_name(key)?;
        let parents = (1..=path.len()).map(|depth| path[..depth].join("\\"));
        // Registry keys cannot contain line breaks, so the value's name does not clash with a
        // sub-key.
        let value = std::iter::once(format!("{}\n{name}", path.join("\\")));
        for spelling in parents.chain(value) {
            let first = spellings.entry(spelling.to_lowercase());
            if *first.or_insert_with(|| spelling.clone()) != spelling {
                let what = "two names that differ only in case";
                return Err(RenderError::unsayable(key, Format::Reg, what));
            }
        }
        if matches!(data_of, Value::Text(text) if has_variable(text)) {
            warnings.push(FileWarning::new(key, WarningReason::Expanded));
        }
        let line = format!("{name}={}", data(key, data_of)?);
        keys.entry(path).or_default().push(line);
    }
    let mut text = String::from("Windows Registry Editor Version 5.00\r\n");
    for (path, lines) in keys {
        let path = [&root[..], &path].concat().join("\\");
        if !path.is_empty() {
            text.push_str(&format!("\r\n[{path}]\r\n"));
        }
        for line in lines {
            text.push_str(&line);
            text.push_str("\r\n");
        }
    }
    let units = std::iter::once(0xfeff).chain(text.encode_utf16());
    Ok(units.flat_map(u16::to_le_bytes).collect())
}

/// Splits a key into sub-keys and the name of the value, as written at the start of a line.
fn path_and_name(key: &str) -> Result<(Vec<String>, String), RenderError> {
    let mut parts = key.split('/');
    let last = parts.next_back().unwrap_or_default();
    let foreign = || RenderError::ForeignKey {
        key: key.to_owned(),
    };
    let path: Option<Vec<_>> = parts.map(name::decode).collect();
    let path = path.ok_or_else(foreign)?;
    if path
        .iter()
        .any(|part| part.is_empty() || part.contains(['\\', '\n', '\r']))
    {
        let what = "a sub-key that is empty or contains a backslash or a line break";
        return Err(RenderError::unsayable(key, Format::Reg, what));
    }
    let name = match last {
        DEFAULT => "@".to_owned(),
        NAMED_DEFAULT => quoted(DEFAULT),
        _ => match name::decode(last).ok_or_else(foreign)? {
            name if name.is_empty() => {
                return Err(RenderError::unsayable(key, Format::Reg, "an empty name"));
            }
            name => quoted(&name),
        },
    };
    Ok((path, name))
}

fn data(key: &str, value: &Value) -> Result<String, RenderError> {
    let refused = |what| Err(RenderError::unsayable(key, Format::Reg, what));
    Ok(match value {
        Value::Text(text) if text.contains('\0') => return refused("text with a NUL character"),
        Value::Text(text) if has_variable(text) => hex("hex(2)", &utf16(text, 1)),
        Value::Text(text) if text.contains(char::is_control) => hex("hex(1)", &utf16(text, 1)),
        Value::Text(text) => quoted(text),
        Value::Integer(number) => match u32::try_from(*number) {
            Ok(number) => format!("dword:{number:08x}"),
            Err(_) => hex("hex(b)", &number.to_le_bytes()),
        },
        Value::Bytes(bytes) => hex("hex", bytes),
        Value::List(items)
            if items.last().is_some_and(String::is_empty)
                || items.iter().any(|item| item.contains('\0')) =>
        {
            return refused("a list with an empty item at its end, or a NUL character");
        }
        Value::List(items) => {
            let text: String = items.iter().flat_map(|item| [item, "\0"]).collect();
            hex("hex(7)", &utf16(&text, 1))
        }
        Value::Float(_) => return refused("a float"),
        Value::Boolean(_) => return refused("a boolean"),
        Value::Json(_) => return refused("a JSON document"),
        Value::Sealed(_) => return refused("a secret"),
    })
}

/// Whether Windows programs expect to find the value of a variable in this text: `%ProgramData%\Shop`.
fn has_variable(text: &str) -> bool {
    let is_name = |part: &str| {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_()".contains(&byte);
        part.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_')
            && part.bytes().all(is_allowed)
    };
    // The first and the last part are outside of two percent signs.
    let parts: Vec<_> = text.split('%').collect();
    let between = parts.get(1..parts.len() - 1).unwrap_or_default();
    between.iter().any(|part| is_name(part))
}

/// Encodes text as UTF-16 with trailing zeros.
fn utf16(text: &str, zeros: usize) -> Vec<u8> {
    let zeros = std::iter::repeat_n(0, zeros);
    text.encode_utf16()
        .chain(zeros)
        .flat_map(u16::to_le_bytes)
        .collect()
}

fn hex(kind: &str, bytes: &[u8]) -> String {
    let lines: Vec<_> = bytes
        .chunks(BYTES_PER_LINE)
        .map(|line| {
            let digits: Vec<_> = line.iter().map(|byte| format!("{byte:02x}")).collect();
            digits.join(",")
        })
        .collect();
    format!("{kind}:{}", lines.join(",\\\r\n  "))
}

fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}
