//! How an envelope names its certificate.

use aws_lc_rs::{
    digest::{SHA1_FOR_LEGACY_USE_ONLY, digest},
    rsa::{Pkcs1PublicEncryptingKey, PublicEncryptingKey},
};
use cms::cert::x509::spki::AlgorithmIdentifierOwned;
use der::{
    Any, Decode as _,
    asn1::{ObjectIdentifier, OctetString},
};
use holdfast_pki::{EncryptionProblem, ber, encryption_problems};

use super::{
    super::{
        EnvelopeError, encoding, open_unauthenticated,
        recipient_info::{KeyTransport, RecipientInfo},
        seal_unauthenticated, transport,
    },
    fixture::{Algorithm, CERTIFICATES, certificate},
};
use crate::certificates::KeyedCertificate;

/// An envelope with PKCS#1 v1.5, as most programs write it. With that, the name alone selects the key.
fn with_pkcs1(certificate: &KeyedCertificate, adapt: impl FnOnce(&mut KeyTransport)) -> Vec<u8> {
    let mut message =
        encoding::read(&seal_unauthenticated(certificate.chain(), b"data").unwrap()).unwrap();
    let [RecipientInfo::Transport(recipient)] = &mut message.recipients[..] else {
        unreachable!()
    };
    let encrypted = recipient.encrypted_key.as_bytes();
    let key = transport::decrypt(certificate.key(), &recipient.algorithm, encrypted, 32).unwrap();
    let public_key = PublicEncryptingKey::from_der(certificate.key().public_key()).unwrap();
    let public_key = Pkcs1PublicEncryptingKey::new(public_key).unwrap();
    let mut encrypted = vec![0; public_key.ciphertext_size()];
    public_key.encrypt(&key, &mut encrypted).unwrap();
    recipient.encrypted_key = OctetString::new(encrypted).unwrap();
    recipient.algorithm = AlgorithmIdentifierOwned {
        oid: ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.1"),
        parameters: Some(Any::null()),
    };
    adapt(recipient);
    encoding::write(message).unwrap()
}

#[test]
fn the_key_identifier_of_dotnet_selects_a_certificate() {
    let bare = certificate(&Algorithm::Rsa2048.key(), |parameters| {
        parameters.is_ca = rcgen::IsCa::NoCa;
    });
    let envelope = with_pkcs1(&bare, |recipient| {
        let identifier = digest(&SHA1_FOR_LEGACY_USE_ONLY, bare.key().public_key());
        recipient.recipient = Any::from_der(&ber::encode(0x80, &[identifier.as_ref()])).unwrap();
    });
    let opened = open_unauthenticated(CERTIFICATES.iter().chain([&bare]), &envelope);
    assert_eq!(opened.unwrap().expose(), b"data");
}

#[test]
fn versions_with_one_serial_number_never_give_other_data() {
    let keys = [(); 2].map(|()| Algorithm::Rsa2048.key());
    let [right, renewed, wrong] = [&keys[0], &keys[0], &keys[1]]
        .map(|key| certificate(key, |it| it.serial_number = Some(0x4711.into())));
    assert_eq!(encryption_problems(right.chain(), [renewed.chain()]), []);
    assert!(matches!(
        &encryption_problems(right.chain(), [wrong.chain()])[..],
        [EncryptionProblem::SharedSerial { serial, .. }] if serial == "4711"
    ));
    // The wrong key passes for one envelope in 256.
    for _ in 0..10_000 {
        let envelope = with_pkcs1(&right, |_| {});
        match open_unauthenticated([&wrong, &right, &renewed].into_iter(), &envelope) {
            Ok(opened) => assert_eq!(opened.expose(), b"data"),
            Err(error) => {
                assert!(matches!(error, EnvelopeError::Ambiguous { .. }), "{error}");
                assert!(error.to_string().contains("4711"), "{error}");
                open_unauthenticated([&right, &wrong].into_iter(), &envelope).unwrap_err();
                let opened = open_unauthenticated([&right].into_iter(), &envelope);
                assert_eq!(opened.unwrap().expose(), b"data");
                return;
            }
        }
    }
    panic!("the wrong key has never passed");
}
