//! What belongs to a cluster secret, a recovery secret or a passphrase, and what an editor or a shell has added.

use crate::secret::SecretBytes;

/// The secret itself: the text without a byte order mark, and without white space at its ends.
pub fn trimmed(given: &str) -> &str {
    given.trim_start_matches(BYTE_ORDER_MARK).trim()
}

/// Like [`trimmed`], for bytes that may be in another encoding than UTF-8.
pub fn trimmed_bytes(given: &[u8]) -> &[u8] {
    match str::from_utf8(given) {
        Ok(text) => trimmed(text).as_bytes(),
        Err(_) => given.trim_ascii(),
    }
}

/// The bytes without their final line breaks.
pub fn without_line_breaks(mut given: &[u8]) -> &[u8] {
    while let [rest @ .., b'\r' | b'\n'] = given {
        given = rest;
    }
    given
}

/// The spellings under which a folder or another node may know a secret, each once. The first is the secret itself.
///
/// Earlier releases have kept some of the characters around a secret. So the others are what they have made of these bytes,
/// and of the same secret in a file of the usual editors.
pub fn all(given: &[u8]) -> Vec<SecretBytes> {
    let (secret, line) = (trimmed_bytes(given), without_line_breaks(given));
    let without_last_break = given.strip_suffix(b"\n").unwrap_or(given);
    let without_last_break = without_last_break
        .strip_suffix(b"\r")
        .unwrap_or(without_last_break);
    let mut spellings: Vec<SecretBytes> = Vec::new();
    let mut add = |parts: &[&[u8]]| {
        let spelling = SecretBytes::new(parts.concat());
        let is_known = spellings.iter().any(|it| it.expose() == spelling.expose());
        if !is_known && (spellings.is_empty() || !spelling.is_empty()) {
            spellings.push(spelling);
        }
    };
    add(&[secret]);
    add(&[given]);
    add(&[without_last_break]);
    for line_break in ["", "\n", "\r\n"].map(str::as_bytes) {
        add(&[line, line_break]);
        add(&[secret, line_break]);
        add(&[BYTE_ORDER_MARK.as_bytes(), secret, line_break]);
    }
    spellings
}

pub(crate) const BYTE_ORDER_MARK: &str = "\u{feff}";
