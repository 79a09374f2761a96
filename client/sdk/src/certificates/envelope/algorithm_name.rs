//! Names of algorithms, for the errors about those that are not supported.

use der::{asn1::ObjectIdentifier, oid::db::DB};

/// The name with the number, or only the number of an unknown one.
pub(super) fn of(oid: ObjectIdentifier) -> String {
    let number = oid.to_string();
    let family = FAMILIES.iter().find(|(start, _)| {
        let rest = number.strip_prefix(start);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
    });
    let name = family.map(|(_, name)| *name).or_else(|| DB.by_oid(&oid));
    match aes(&number).as_deref().or(name) {
        Some(name) => format!("{name} ({number})"),
        None => number,
    }
}

/// NIST numbers the modes in the same order for each length of key.
fn aes(number: &str) -> Option<String> {
    let last: usize = number.strip_prefix(AES)?.parse().ok()?;
    let bits = [128, 192, 256].get(last / 20)?;
    let modes = ["ECB", "CBC", "OFB", "CFB", "KW", "GCM", "CCM", "KWP"];
    let mode = modes.get((last % 20).checked_sub(1)?)?;
    Some(format!("AES-{bits}-{mode}"))
}

const AES: &str = "2.16.840.1.101.3.4.1.";

/// What OpenSSL can write, and the library's list lacks or spells as in its RFC.
const FAMILIES: [(&str, &str); 21] = [
    ("1.3.14.3.2.26", "SHA-1"),
    ("2.16.840.1.101.3.4.2.1", "SHA-256"),
    ("2.16.840.1.101.3.4.2.2", "SHA-384"),
    ("2.16.840.1.101.3.4.2.3", "SHA-512"),
    ("2.16.840.1.101.3.4.2.4", "SHA-224"),
    ("2.16.840.1.101.3.4.2.5", "SHA-512/224"),
    ("2.16.840.1.101.3.4.2.6", "SHA-512/256"),
    ("1.3.14.3.2.6", "DES-ECB"),
    ("1.3.14.3.2.7", "DES-CBC"),
    ("1.3.14.3.2.8", "DES-OFB"),
    ("1.3.14.3.2.9", "DES-CFB"),
    ("1.3.14.3.2.17", "Triple DES with two keys"),
    ("1.2.840.113549.3.2", "RC2"),
    ("1.2.840.113549.3.4", "RC4"),
    ("1.2.840.113533.7.66.10", "CAST5"),
    ("1.3.6.1.4.1.3029.1.2", "Blowfish"),
    ("1.2.392.200011.61.1.1", "Camellia"),
    ("0.3.4401.5.3.1.9", "Camellia"),
    ("1.2.410.200046.1.1", "ARIA"),
    ("1.2.410.200004.1", "SEED"),
    ("1.2.156.10197.1.104", "SM4"),
];
