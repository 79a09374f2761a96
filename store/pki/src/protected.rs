//! Reads files with a password: PKCS#12 (RFC 7292) and encrypted private keys (RFC 5958).

use p12_keystore::{Pkcs12Archive, error::Error};
use pkcs8::pkcs5::EncryptionScheme;
use zeroize::Zeroizing;

use super::{
    CertificateError, PrivateKey,
    ber::{CONTEXT_0, Element, OCTET_STRING, SEQUENCE, encode},
    file::Found,
    pbmac1::Pbmac1,
};

/// `None` if the value has another format.
pub(crate) fn read(
    element: Element<'_>,
    password: Option<&str>,
) -> Option<Result<Found, CertificateError>> {
    match element.children()?[..] {
        [version, content, mac]
            if version.raw == VERSION
                && let Some(mac) = Pbmac1::of(mac) =>
        {
            Some(with_pbmac1(content, &mac, password))
        }
        [version, content, ..] if version.raw == VERSION => {
            Some(pkcs12(element, content, password))
        }
        [algorithm, data] if algorithm.tag == SEQUENCE && data.tag == OCTET_STRING => {
            Some(encrypted_key(element, password))
        }
        _ => None,
    }
}

/// The library gets the verified content without its MAC.
fn with_pbmac1(
    content: Element<'_>,
    mac: &Pbmac1<'_>,
    password: Option<&str>,
) -> Result<Found, CertificateError> {
    let signed = typed(content).and_then(|(_, data)| data.octets());
    let signed = Zeroizing::new(signed.unwrap_or_default());
    match (mac.matches(&signed, password.unwrap_or_default()), password) {
        (Some(true), _) => {}
        (Some(false), None) => return Err(CertificateError::PasswordNeeded),
        (Some(false), _) => return Err(WRONG_PASSWORD),
        (None, _) => {
            return Err(CertificateError::Password(
                "this PKCS#12 file uses PBMAC1 with other parameters than PBKDF2 and SHA-256, SHA-384 or SHA-512; convert it \
                 with `openssl pkcs12 -nomacver -in FILE -out new.pem`",
            ));
        }
    }
    let file = Zeroizing::new(encode(SEQUENCE, &[VERSION, content.raw]));
    let (file, _) = Element::first(&file).ok_or(CertificateError::Unknown)?;
    pkcs12(file, content, password)
}

fn pkcs12(
    file: Element<'_>,
    content: Element<'_>,
    password: Option<&str>,
) -> Result<Found, CertificateError> {
    // Files without a password have an empty one.
    let open = |der: &[u8]| Pkcs12Archive::from_pkcs12(der, password.unwrap_or_default());
    // The MAC covers the inner values as they are, so they are converted only after it has been checked.
    let opened = match open(&Zeroizing::new(file.to_der().unwrap_or_default())) {
        Err(error @ Error::DerError(_)) => {
            match inner_to_der(content, password.unwrap_or_default()) {
                Some(converted) => open(&Zeroizing::new(converted)),
                None => Err(error),
            }
        }
        opened => opened,
    };
    // Without a MAC, a wrong password can cause any error.
    let lacks_mac = file.children().is_some_and(|parts| parts.len() == 2);
    match (opened, password) {
        (Ok(archive), _) => found(&archive),
        (Err(Error::MacError(_) | Error::UnpadError), None) => {
            Err(CertificateError::PasswordNeeded)
        }
        (Err(_), None) if lacks_mac => Err(CertificateError::PasswordNeeded),
        (Err(Error::MacError(_)), _) => Err(WRONG_PASSWORD),
        (Err(_), _) => Err(CertificateError::Password(
            "this PKCS#12 file has an unsupported encryption or encoding, or the password is wrong; convert it with \
             `openssl pkcs12 -legacy -in FILE -out new.pem`",
        )),
    }
}

/// The library for PKCS#12 knows more ciphers than that for PKCS#8, so the key is put into such a file.
fn encrypted_key(key: Element<'_>, password: Option<&str>) -> Result<Found, CertificateError> {
    let password = password.ok_or(CertificateError::PasswordNeeded)?;
    let bag = encode(SEQUENCE, &[SHROUDED_KEY, &encode(CONTEXT_0, &[key.raw])]);
    let file = without_mac(&data(&encode(SEQUENCE, &[&bag])));
    let archive = Pkcs12Archive::from_pkcs12(&file, password).map_err(|_| {
        CertificateError::Password(
            "the password is wrong for this private key, or its encryption is not supported; `openssl pkcs8 -topk8 \
             -provider legacy -provider default -in FILE -out new.key` converts it",
        )
    })?;
    found(&archive)
}

fn found(archive: &Pkcs12Archive) -> Result<Found, CertificateError> {
    let certificates = archive
        .certs
        .iter()
        .map(|bag| bag.cert.as_der().to_vec().into());
    let keys = archive
        .keys
        .iter()
        .map(|bag| PrivateKey::from_der(bag.key.as_der()));
    Ok(Found {
        certificates: certificates.collect(),
        keys: keys.collect::<Result<_, _>>()?,
    })
}

/// A file with the same bags in DER.
fn inner_to_der(content: Element<'_>, password: &str) -> Option<Vec<u8>> {
    let all = Zeroizing::new(typed(content)?.1.octets()?);
    let mut safes = Zeroizing::new(Vec::new());
    for safe in Element::first(&all)?.0.children()? {
        let bags = match typed(safe)? {
            (DATA, bags) => bags.octets()?,
            (kind, encrypted) => {
                let [inner_kind, algorithm, ciphertext] =
                    encrypted.children()?.get(1)?.children()?[..]
                else {
                    return None;
                };
                let (algorithm, ciphertext) = (algorithm.to_der()?, ciphertext.octets()?);
                let Some(bags) = decrypt(&algorithm, &ciphertext, password) else {
                    let inner = encode(
                        SEQUENCE,
                        &[inner_kind.raw, &algorithm, &encode(0x80, &[&ciphertext])],
                    );
                    let encrypted = encode(SEQUENCE, &[&[2, 1, 0], &inner]);
                    safes.extend(encode(SEQUENCE, &[kind, &encode(CONTEXT_0, &[&encrypted])]));
                    continue;
                };
                bags
            }
        };
        safes.extend(data(&Element::first(&Zeroizing::new(bags))?.0.to_der()?));
    }
    Some(without_mac(&safes))
}

/// Decrypts with PBES2. The library for PKCS#12 does it for older schemes, if their plaintext is DER.
fn decrypt(algorithm: &[u8], ciphertext: &[u8], password: &str) -> Option<Vec<u8>> {
    let scheme = EncryptionScheme::try_from(algorithm).ok()?;
    let iterations = scheme.pbes2()?.kdf.pbkdf2()?.iteration_count;
    (iterations <= MAX_ITERATIONS).then(|| scheme.decrypt(password, ciphertext).ok())?
}

/// The type and the value of a `ContentInfo`.
fn typed(info: Element<'_>) -> Option<(&[u8], Element<'_>)> {
    let [kind, content] = info.children()?[..] else {
        return None;
    };
    Some((kind.raw, *content.children()?.first()?))
}

/// A `ContentInfo` with plain data.
fn data(content: &[u8]) -> Vec<u8> {
    encode(
        SEQUENCE,
        &[
            DATA,
            &encode(CONTEXT_0, &[&encode(OCTET_STRING, &[content])]),
        ],
    )
}

fn without_mac(safes: &[u8]) -> Vec<u8> {
    encode(SEQUENCE, &[VERSION, &data(&encode(SEQUENCE, &[safes]))])
}

const WRONG_PASSWORD: CertificateError =
    CertificateError::Password("the password is wrong for this file");
const VERSION: &[u8] = &[2, 1, 3];
/// 1.2.840.113549.1.7.1
const DATA: &[u8] = &[6, 9, 0x2A, 0x86, 0x48, 0x86, 0xF7, 0x0D, 1, 7, 1];
/// 1.2.840.113549.1.12.10.1.2
const SHROUDED_KEY: &[u8] = &[6, 11, 0x2A, 0x86, 0x48, 0x86, 0xF7, 0x0D, 1, 12, 10, 1, 2];
/// As in the library for PKCS#12.
pub(crate) const MAX_ITERATIONS: u32 = 1_000_000;
