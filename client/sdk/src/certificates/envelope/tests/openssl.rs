//! What `openssl cms` writes is decrypted here, and the other way round.

use std::{fs, path::Path, process::Command};

use tempfile::TempDir;

use super::{
    super::{EnvelopeError, Recipient, open_unauthenticated, recipients, seal_unauthenticated},
    fixture::{ALGORITHMS, Algorithm, CERTIFICATES},
};
use crate::certificates::KeyedCertificate;

const DECRYPT: [&str; 7] = [
    "-decrypt",
    "-inform",
    "DER",
    "-recip",
    "certificate.pem",
    "-inkey",
    "key.pem",
];

/// Runs `openssl cms` in a folder with `certificate.pem`, `key.pem` and `input`. Returns `output`.
fn cms(
    certificate: &KeyedCertificate,
    input: &[u8],
    arguments: &[&str],
) -> Result<Vec<u8>, String> {
    let folder = TempDir::new().unwrap();
    let write = |name: &str, bytes: &[u8]| fs::write(folder.path().join(name), bytes).unwrap();
    write("certificate.pem", certificate.chain().to_pem().as_bytes());
    write("key.pem", certificate.key().to_pem().expose());
    write("input", input);
    let run = Command::new("openssl")
        .current_dir(&folder)
        .args(["cms", "-binary", "-in", "input", "-out", "output"])
        .args(arguments)
        .output()
        .unwrap();
    if run.status.success() {
        Ok(fs::read(Path::join(folder.path(), "output")).unwrap())
    } else {
        Err(String::from_utf8_lossy(&run.stderr).into_owned())
    }
}

#[test]
#[ignore = "ci: needs OpenSSL 3"]
fn openssl_decrypts_envelopes() {
    for (certificate, algorithm) in CERTIFICATES.iter().zip(ALGORITHMS) {
        let large = match algorithm {
            Algorithm::Rsa3072 | Algorithm::P384 => 10 << 20,
            _ => 100,
        };
        for length in [0, 16, large] {
            let plaintext: Vec<u8> = (0..length).map(|index: u32| (index % 251) as u8).collect();
            let envelope = seal_unauthenticated(certificate.chain(), &plaintext).unwrap();
            let opened = cms(certificate, &envelope, &DECRYPT);
            let opened = opened.unwrap_or_else(|error| panic!("{algorithm:?}: {error}"));
            assert!(opened == plaintext, "{algorithm:?}, {length} bytes");
        }
        let other = algorithm.certificate();
        let envelope = seal_unauthenticated(certificate.chain(), b"data").unwrap();
        cms(&other, &envelope, &DECRYPT).unwrap_err();
    }
}

#[test]
#[ignore = "ci: needs OpenSSL 3"]
fn envelopes_of_openssl_are_decrypted() {
    let common: [&[&str]; 9] = [
        // Triple DES in S/MIME before OpenSSL 3.5, AES-256 since then.
        &[],
        &["-des3", "-outform", "DER"],
        &["-aes128", "-outform", "DER"],
        &["-aes256", "-outform", "DER"],
        &["-aes256", "-outform", "DER", "-stream"],
        &["-aes256", "-outform", "PEM"],
        &["-aes256", "-outform", "PEM", "-stream"],
        &["-aes256", "-outform", "SMIME", "-stream"],
        &["-aes256", "-outform", "DER", "-keyid"],
    ];
    let rsa: [&[&str]; 5] = [
        &[
            "-keyopt",
            "rsa_padding_mode:oaep",
            "-keyopt",
            "rsa_oaep_label:0102",
        ],
        &["-aes192"],
        &["-keyopt", "rsa_padding_mode:oaep"],
        &[
            "-keyopt",
            "rsa_padding_mode:oaep",
            "-keyopt",
            "rsa_oaep_md:sha256",
        ],
        &[
            "-keyopt",
            "rsa_padding_mode:oaep",
            "-keyopt",
            "rsa_oaep_md:sha512",
        ],
    ];
    let curve: [&[&str]; 4] = [
        &["-aes256", "-keyopt", "ecdh_kdf_md:sha224"],
        &["-aes256", "-keyopt", "ecdh_kdf_md:sha256"],
        &["-aes128", "-keyopt", "ecdh_kdf_md:sha384"],
        &[
            "-aes256",
            "-keyopt",
            "ecdh_kdf_md:sha512",
            "-keyopt",
            "ecdh_cofactor_mode:1",
        ],
    ];
    for (certificate, algorithm) in CERTIFICATES.iter().zip(ALGORITHMS) {
        let special = match algorithm {
            Algorithm::Rsa2048 | Algorithm::Rsa3072 => &rsa[..],
            _ => &curve[..],
        };
        for options in common.iter().chain(special) {
            for length in [0, 100_000] {
                let plaintext: Vec<u8> = (0..length).map(|index: u32| index as u8).collect();
                let mut arguments = vec!["-encrypt", "-recip", "certificate.pem"];
                arguments.extend(*options);
                let envelope = cms(certificate, &plaintext, &arguments).unwrap();
                let opened = open_unauthenticated(CERTIFICATES.iter(), &envelope);
                let opened =
                    opened.unwrap_or_else(|error| panic!("{algorithm:?} {options:?}: {error}"));
                assert!(
                    *opened.expose() == plaintext,
                    "{algorithm:?} {options:?}, {length} bytes"
                );
                let named = recipients(&envelope).unwrap();
                assert!(
                    named.len() == 1 && named[0].matches(certificate.chain()),
                    "{named:?}"
                );
                let by_key = matches!(named[0], Recipient::Key { .. });
                assert_eq!(by_key, options.contains(&"-keyid"));
            }
        }
    }
}

#[test]
#[ignore = "ci: needs OpenSSL 3"]
fn one_of_several_recipients_is_enough() {
    let [rsa, .., curve] = &CERTIFICATES[..] else {
        unreachable!()
    };
    let both = TempDir::new().unwrap();
    let other = both.path().join("other.pem");
    fs::write(&other, curve.chain().to_pem()).unwrap();
    let arguments = [
        "-encrypt",
        "-aes256",
        "certificate.pem",
        other.to_str().unwrap(),
    ];
    let envelope = cms(rsa, b"data", &arguments).unwrap();
    assert_eq!(recipients(&envelope).unwrap().len(), 2);
    for one in [rsa, curve] {
        assert_eq!(
            open_unauthenticated([one].into_iter(), &envelope)
                .unwrap()
                .expose(),
            b"data"
        );
    }
}

#[test]
#[ignore = "ci: needs OpenSSL 3"]
fn other_messages_of_openssl_are_refused_by_name() {
    let rsa = &CERTIFICATES[0];
    let run = |arguments: &[&str]| {
        let message = cms(rsa, b"data", arguments).unwrap();
        open_unauthenticated([rsa].into_iter(), &message).unwrap_err()
    };
    let signed = run(&[
        "-sign",
        "-signer",
        "certificate.pem",
        "-inkey",
        "key.pem",
        "-nodetach",
    ]);
    assert!(
        signed.to_string().contains("signed, not encrypted"),
        "{signed}"
    );
    let secret = "000102030405060708090a0b0c0d0e0f";
    let password = run(&[
        "-encrypt",
        "-aes128",
        "-secretkey",
        secret,
        "-secretkeyid",
        "01",
    ]);
    assert!(
        matches!(password, EnvelopeError::NoRecipient { .. }),
        "{password}"
    );
}

#[test]
#[ignore = "ci: needs OpenSSL 3"]
fn unsupported_algorithms_are_named_in_words() {
    let [rsa, .., curve] = &CERTIFICATES[..] else {
        unreachable!()
    };
    let oaep = "-aes256 -keyopt rsa_padding_mode:oaep -keyopt rsa_oaep_md";
    let cases: [(_, &str, &[&str]); 8] = [
        (
            rsa,
            &format!("{oaep}:sha256 -keyopt rsa_mgf1_md:sha1"),
            &["hash SHA-256", "(MGF) with SHA-1"],
        ),
        (rsa, &format!("{oaep}:sha224"), &["hash SHA-224"]),
        (rsa, &format!("{oaep}:sha3-256"), &["sha3-256"]),
        (rsa, "-aes-256-ofb", &["AES-256-OFB"]),
        (rsa, "-camellia256", &["Camellia"]),
        (rsa, "-aria128", &["ARIA"]),
        (rsa, "-des-ede", &["Triple DES with two keys"]),
        (curve, "-aes192", &["key wrap AES-192"]),
    ];
    for (certificate, options, words) in cases {
        let mut arguments = vec!["-encrypt", "-recip", "certificate.pem"];
        arguments.extend(options.split(' '));
        let envelope = cms(certificate, b"data", &arguments).unwrap();
        let error = open_unauthenticated([certificate].into_iter(), &envelope).unwrap_err();
        let is_named = words.iter().all(|word| error.to_string().contains(word));
        assert!(
            matches!(error, EnvelopeError::Unsupported(_)) && is_named,
            "{options}: {error}"
        );
    }
}

#[test]
#[ignore = "ci: needs OpenSSL 3"]
fn authenticated_envelopes_are_exchanged_with_openssl() {
    for one in &*CERTIFICATES {
        for cipher in ["-aes-128-gcm", "-aes-256-gcm"] {
            let theirs = cms(one, b"data", &["-encrypt", cipher, "certificate.pem"]).unwrap();
            assert_eq!(
                open_unauthenticated([one].into_iter(), &theirs)
                    .unwrap()
                    .expose(),
                b"data"
            );
        }
        let ours = super::super::seal_authenticated(one.chain(), b"data").unwrap();
        assert_eq!(cms(one, &ours, &DECRYPT).unwrap(), b"data");
    }
}

#[test]
#[ignore = "ci: needs OpenSSL 3"]
fn wrong_paddings_of_key_and_content_give_the_same_error() {
    let rsa = &CERTIFICATES[0];
    let arguments = ["-encrypt", "-aes256", "-outform", "DER", "certificate.pem"];
    let envelope = cms(rsa, b"some data that fills two blocks", &arguments).unwrap();
    // The last byte of the first block decides about the padding. The RSA block ends before the content's 78 bytes.
    for from_end in [17, 100] {
        let errors = (1..=40).filter_map(|change| {
            let mut changed = envelope.clone();
            changed[envelope.len() - from_end] ^= change;
            open_unauthenticated([rsa].into_iter(), &changed).err()
        });
        let errors: Vec<_> = errors.collect();
        assert!(
            errors.len() > 30 && errors.iter().all(|error| *error == EnvelopeError::Damaged),
            "{errors:?}"
        );
    }
}
