//! Conversion between the names of settings and parts of a key.

/// Encodes the characters with a special meaning in keys: `/`, `@`, `%` and control characters. An
/// empty name is a single `%`.
pub fn encode(name: &str) -> String {
    if name.is_empty() {
        return "%".to_owned();
    }
    let mut part = String::with_capacity(name.len().min(MAX_LENGTH));
    for character in name.chars().take(MAX_LENGTH) {
        if matches!(character, '/' | '@' | '%') || character.is_control() {
            escape(character, &mut part);
        } else {
            part.push(character);
        }
    }
    part
}

/// Encodes a name only if [`decode_or_keep`] would not return it otherwise.
pub fn encode_if_needed(name: &str) -> String {
    let is_part = !name.is_empty() && !name.contains(['/', '@']);
    if is_part && decode_or_keep(name) == name {
        name.to_owned()
    } else {
        encode(name)
    }
}

/// The name that a service reads. A part that is no output of [`encode`], such as `50%`, stays as it is.
pub fn decode_or_keep(part: &str) -> String {
    let decoded = part.contains('%').then(|| decode(part)).flatten();
    decoded.unwrap_or_else(|| part.to_owned())
}

/// Reverses [`encode`]; `None`: `part` is not its output.
pub fn decode(part: &str) -> Option<String> {
    let name = unescape(part)?;
    (encode(&name) == part).then_some(name)
}

/// Appends a character as `%XX` for each byte of its UTF-8 encoding.
pub fn escape(character: char, out: &mut String) {
    for byte in character.encode_utf8(&mut [0; 4]).bytes() {
        out.push_str(&format!("%{byte:02X}"));
    }
}

/// Decodes `%XX` sequences. A single `%` is the empty name. `None`: a sequence is incomplete or not
/// valid UTF-8.
pub fn unescape(part: &str) -> Option<String> {
    if part == "%" {
        return Some(String::new());
    }
    let mut bytes = Vec::with_capacity(part.len());
    let mut rest = part.as_bytes();
    while let Some((&first, after)) = rest.split_first() {
        if first == b'%' {
            let digits = after.get(..2)?;
            bytes.extend(hex::decode(digits).ok()?);
            rest = &after[2..];
        } else {
            bytes.push(first);
            rest = after;
        }
    }
    String::from_utf8(bytes).ok()
}

/// Names and their number are cut here, where the key is invalid anyway.
pub const MAX_LENGTH: usize = 2 * crate::limits::KEY_BYTES;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn special_characters_are_encoded_and_decoded() {
        for (name, part) in [
            ("plain", "plain"),
            ("", "%"),
            ("a/b", "a%2Fb"),
            ("x@y", "x%40y"),
            ("50%", "50%25"),
            ("%2F", "%252F"),
            ("a\nb", "a%0Ab"),
            ("\u{85}", "%C2%85"),
            ("Größe", "Größe"),
            ("(default)", "(default)"),
        ] {
            assert_eq!(encode(name), part);
            assert_eq!(decode(part).as_deref(), Some(name));
        }
    }

    #[test]
    fn parts_that_are_not_encoded_names_are_rejected() {
        for part in ["", "a@b", "%2f", "%41", "a%", "%zz", "%+1", "%FF"] {
            assert_eq!(decode(part), None, "{part:?}");
        }
    }
}
