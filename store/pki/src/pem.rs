//! PEM as people save it: in any encoding, indented, and with several files joined.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use zeroize::Zeroizing;

use super::CertificateError;

/// What is between a `BEGIN` line and its `END` line.
pub(crate) struct Section<'a> {
    pub(crate) label: &'a str,
    pub(crate) body: &'a str,
}

impl Section<'_> {
    pub(crate) fn decode(&self) -> Result<Zeroizing<Vec<u8>>, CertificateError> {
        base64(self.body).ok_or_else(|| damaged("a section is not valid base64"))
    }
}

/// The ASCII characters of a file. This drops byte order marks and converts UTF-16, also in the middle of joined files.
pub(crate) fn ascii(bytes: &[u8]) -> Zeroizing<String> {
    let mut text = Zeroizing::new(String::with_capacity(bytes.len()));
    let characters = bytes.iter().filter(|byte| (1..0x80).contains(*byte));
    text.extend(characters.map(|&byte| char::from(byte)));
    text
}

/// All sections. Text between them is a comment.
pub(crate) fn sections(text: &str) -> Result<Vec<Section<'_>>, CertificateError> {
    let mut parts = text.split(BEGIN);
    let mut ends = parts.next().unwrap_or_default().matches(END).count();
    let mut sections = Vec::new();
    for part in parts {
        let section = part.split_once("-----").and_then(|(label, rest)| {
            let (body, _) = rest.split_once(&format!("{END}{label}"))?;
            Some(Section { label, body })
        });
        sections.push(section.ok_or_else(|| damaged("a section has no end"))?);
        ends += part.matches(END).count();
    }
    if ends > sections.len() {
        Err(damaged("a section has no beginning"))
    } else {
        Ok(sections)
    }
}

pub(crate) fn base64(text: &str) -> Option<Zeroizing<Vec<u8>>> {
    let mut encoded = Zeroizing::new(String::with_capacity(text.len()));
    encoded.extend(text.split_ascii_whitespace());
    BASE64_STANDARD.decode(&*encoded).ok().map(Zeroizing::new)
}

/// PEM with 64 characters in each line.
pub fn pem(label: &str, der: &[u8]) -> String {
    let encoded = BASE64_STANDARD.encode(der);
    // Reserved at once, so that no copy of a private key is left behind by growing.
    let mut pem = String::with_capacity(encoded.len() * 66 / 64 + 2 * label.len() + 40);
    pem.extend(["-----BEGIN ", label, "-----\n"]);
    for line in encoded.as_bytes().chunks(64) {
        pem.extend(line.iter().map(|&byte| char::from(byte)));
        pem.push('\n');
    }
    pem.extend(["-----END ", label, "-----\n"]);
    zeroize::Zeroize::zeroize(&mut encoded.into_bytes());
    pem
}

fn damaged(why: &str) -> CertificateError {
    CertificateError::Damaged {
        what: "PEM text",
        why: why.to_owned(),
    }
}

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";
