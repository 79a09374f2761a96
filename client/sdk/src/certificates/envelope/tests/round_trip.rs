use super::{
    super::{
        Encryptor, EnvelopeError, MAX_PLAINTEXT, Recipient, open_unauthenticated, recipients,
        seal_unauthenticated,
    },
    fixture::{ALGORITHMS, CERTIFICATES},
};
use crate::certificates::{CertificateChain, KeyedCertificate};

#[test]
fn every_key_algorithm_decrypts_what_it_encrypted() {
    for (certificate, algorithm) in CERTIFICATES.iter().zip(ALGORITHMS) {
        for length in [0, 1, 15, 16, 17, 1000] {
            let plaintext = vec![7; length];
            let envelope = seal_unauthenticated(certificate.chain(), &plaintext).unwrap();
            let opened = open_unauthenticated([certificate].into_iter(), &envelope).unwrap();
            assert_eq!(opened.expose(), &plaintext, "{algorithm:?}, {length} bytes");
        }
    }
}

#[test]
fn ten_mebibytes_are_encrypted_and_decrypted() {
    let plaintext: Vec<u8> = (0..10 << 20)
        .map(|index: u32| (index % 251) as u8)
        .collect();
    let envelope = seal_unauthenticated(CERTIFICATES[0].chain(), &plaintext).unwrap();
    assert!(envelope.len() < plaintext.len() + 1000);
    let opened = open_unauthenticated(CERTIFICATES.iter(), &envelope).unwrap();
    assert!(*opened.expose() == plaintext);
}

#[test]
fn equal_plaintexts_have_different_envelopes() {
    for certificate in &*CERTIFICATES {
        let seal = || seal_unauthenticated(certificate.chain(), b"the same").unwrap();
        assert_ne!(seal(), seal());
    }
}

#[test]
fn the_envelope_names_its_certificate() {
    for certificate in &*CERTIFICATES {
        let info = certificate.chain().info();
        let envelope = seal_unauthenticated(certificate.chain(), b"data").unwrap();
        let expected = Recipient::Certificate {
            issuer: info.issuer.clone(),
            serial: info.serial.clone(),
        };
        assert_eq!(recipients(&envelope).unwrap(), [expected]);
    }
}

#[test]
fn another_certificate_is_refused_by_name() {
    let [rsa, others @ ..] = &CERTIFICATES[..] else {
        unreachable!()
    };
    let envelope = seal_unauthenticated(rsa.chain(), b"data").unwrap();
    let error = open_unauthenticated(others.iter(), &envelope).unwrap_err();
    let EnvelopeError::NoRecipient {
        certificates: 4,
        recipients,
    } = &error
    else {
        panic!("{error}")
    };
    assert!(recipients[0].matches(rsa.chain()));
    assert!(
        error.to_string().contains(&rsa.chain().info().serial),
        "{error}"
    );
    let error = open_unauthenticated([].into_iter(), &envelope).unwrap_err();
    assert!(
        matches!(error, EnvelopeError::NoRecipient { .. }),
        "{error}"
    );
}

#[test]
fn keys_that_cannot_encrypt_are_refused() {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap();
    let certificate = super::fixture::certificate(&key, |_| {});
    let error = seal_unauthenticated(certificate.chain(), b"data").unwrap_err();
    assert!(matches!(error, EnvelopeError::Algorithm { .. }), "{error}");
    assert_eq!(
        Encryptor::new(certificate.chain().clone()).unwrap_err(),
        error
    );
}

#[test]
fn more_than_the_limit_is_refused() {
    // Pages that are never written take no memory.
    let plaintext = vec![0; MAX_PLAINTEXT + 1];
    let error = seal_unauthenticated(CERTIFICATES[0].chain(), &plaintext).unwrap_err();
    assert_eq!(error, EnvelopeError::TooLong(MAX_PLAINTEXT + 1));
}

#[test]
fn a_wrong_key_with_the_right_name_is_refused() {
    for (one, algorithm) in CERTIFICATES.iter().zip(ALGORITHMS) {
        let impostor = super::fixture::certificate(&algorithm.key(), |parameters| {
            parameters.serial_number = Some(serial(one.chain()));
        });
        let envelope = seal_unauthenticated(one.chain(), b"data").unwrap();
        let error = open_unauthenticated([&impostor].into_iter(), &envelope).unwrap_err();
        assert_eq!(error, EnvelopeError::Damaged, "{algorithm:?}");
        // Certificates with equal names and serial numbers are tried in turn.
        let both: [&KeyedCertificate; 2] = [&impostor, one];
        assert_eq!(
            open_unauthenticated(both.into_iter(), &envelope)
                .unwrap()
                .expose(),
            b"data"
        );
    }
}

fn serial(chain: &CertificateChain) -> rcgen::SerialNumber {
    let serial = u128::from_str_radix(&chain.info().serial, 16).unwrap();
    serial.to_be_bytes().to_vec().into()
}
