//! PKCS#12 files that the `openssl` of Debian cannot write, and passwords that Java cannot read.
//!
//! The files have one throwaway key. They come from `openssl pkcs12 -export` of version 4.0, with `-pbmac1_pbkdf2` or `-nomac`.

use holdfast_client::certificates::{CertificateFile, keystore};

const SHA256: &[u8] = include_bytes!("pkcs12/pbmac1-sha256.p12");
const SHA512: &[u8] = include_bytes!("pkcs12/pbmac1-sha512.p12");
const SHA224: &[u8] = include_bytes!("pkcs12/pbmac1-sha224.p12");
const NO_MAC: &[u8] = include_bytes!("pkcs12/no-mac.p12");
const PASSWORD: Option<&str> = Some("grüne Wiese");

#[test]
fn files_with_pbmac1_or_without_a_mac_open_only_with_their_password() {
    for file in [SHA256, SHA512, NO_MAC] {
        let read = CertificateFile::read(file, PASSWORD).unwrap();
        let certificate = read.into_certificate().unwrap();
        assert!(certificate.chain().info().subject.contains("pbmac1.test"));
        assert!(
            CertificateFile::read(file, None)
                .unwrap_err()
                .needs_password()
        );
        let wrong = CertificateFile::read(file, Some("hunter2")).unwrap_err();
        assert!(wrong.to_string().contains("password is wrong"), "{wrong}");
    }
}

#[test]
fn pbmac1_covers_the_content_and_names_unsupported_parameters() {
    // The last bytes of the content are the id of the key, which no encryption protects.
    let algorithm = [0x2A, 0x86, 0x48, 0x86, 0xF7, 0x0D, 1, 5, 14];
    let mac = SHA256.windows(9).position(|it| it == algorithm).unwrap();
    let mut changed = SHA256.to_vec();
    changed[mac - 16] ^= 1;
    let refused = CertificateFile::read(&changed, PASSWORD).unwrap_err();
    assert!(
        refused
            .to_string()
            .contains("password is wrong for this file"),
        "{refused}"
    );

    let unsupported = CertificateFile::read(SHA224, PASSWORD)
        .unwrap_err()
        .to_string();
    assert!(unsupported.contains("PBMAC1") && unsupported.contains("-nomacver"));
}

#[test]
fn a_keystore_takes_only_passwords_that_java_reads() {
    let read = CertificateFile::read(SHA256, PASSWORD).unwrap();
    let certificate = read.into_certificate().unwrap();
    keystore::write(&certificate, "web", "a long ~ password").unwrap();
    for password in ["grüne Wiese", "key \u{1F511}", "tab\t"] {
        let refused = keystore::write(&certificate, "web", password).unwrap_err();
        assert!(refused.to_string().contains("printable ASCII"), "{refused}");
    }
}
