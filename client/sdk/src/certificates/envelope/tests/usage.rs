use holdfast_pki::encryption_problems;
use proptest::{prelude::*, sample};
use rcgen::{DnType, DnValue, KeyUsagePurpose, date_time_ymd};

use super::{
    super::{Decryptor, Encryptor, EnvelopeError, recipients, seal_unauthenticated},
    fixture::{Algorithm, certificate},
};
use crate::certificates::CertificateError;

#[test]
fn an_expired_certificate_decrypts_but_does_not_encrypt() {
    let expired = certificate(&Algorithm::P256.key(), |parameters| {
        parameters.not_before = date_time_ymd(2001, 1, 1);
        parameters.not_after = date_time_ymd(2002, 1, 1);
    });
    let error = Encryptor::new(expired.chain().clone()).unwrap_err();
    let is_expired = matches!(
        error,
        EnvelopeError::Certificate(CertificateError::Expired { .. })
    );
    assert!(is_expired, "{error}");
    let envelope = seal_unauthenticated(expired.chain(), b"data").unwrap();
    let decryptor = Decryptor::new(vec![expired]);
    assert_eq!(
        decryptor.open_unauthenticated(&envelope).unwrap().expose(),
        b"data"
    );
}

#[test]
fn a_certificate_for_signatures_does_not_encrypt() {
    let with = |usages: Vec<KeyUsagePurpose>| {
        let one = certificate(&Algorithm::P256.key(), |parameters| {
            parameters.key_usages = usages;
        });
        Encryptor::new(one.chain().clone())
    };
    let error = with(vec![KeyUsagePurpose::DigitalSignature]).unwrap_err();
    assert!(matches!(error, EnvelopeError::Usage { .. }), "{error}");
    with(vec![]).unwrap();
    with(vec![KeyUsagePurpose::KeyAgreement]).unwrap();
    with(vec![KeyUsagePurpose::KeyEncipherment]).unwrap();
}

proptest! {
    #[test]
    fn the_check_of_an_import_says_whether_a_certificate_encrypts(
        algorithm in sample::select(vec![Algorithm::P256, Algorithm::P384, Algorithm::P521]),
        usages in sample::subsequence(USAGES.to_vec(), 0..=2),
        serial in prop::collection::vec(any::<u8>(), 1..200),
        unit in name_in_any_string_type(),
    ) {
        let forbids = !usages.is_empty() && !usages.iter().any(|usage| USAGES[..3].contains(usage));
        let one = certificate(&algorithm.key(), |parameters| {
            parameters.key_usages = usages;
            parameters.serial_number = Some(serial.into());
            parameters.distinguished_name.push(DnType::OrganizationalUnitName, unit);
        });
        prop_assert_eq!(encryption_problems(one.chain(), []).is_empty(), !forbids);
        let encryptor = Encryptor::new(one.chain().clone());
        prop_assert_eq!(encryptor.is_ok(), !forbids);
        if let Ok(encryptor) = encryptor {
            let envelope = encryptor.seal_authenticated(b"data").unwrap();
            prop_assert!(recipients(&envelope).unwrap()[0].matches(one.chain()));
            let opened = Decryptor::new(vec![one]).open_authenticated(&envelope).unwrap();
            prop_assert_eq!(opened.expose(), b"data");
        }
    }
}

fn name_in_any_string_type() -> impl Strategy<Value = DnValue> {
    sample::select(vec![
        DnValue::Utf8String("Büro".to_owned()),
        DnValue::PrintableString("Office".try_into().unwrap()),
        DnValue::TeletexString("Office".try_into().unwrap()),
        DnValue::BmpString("Büro".try_into().unwrap()),
        DnValue::UniversalString("Büro".try_into().unwrap()),
    ])
}

/// The first three allow encryption.
const USAGES: [KeyUsagePurpose; 5] = [
    KeyUsagePurpose::KeyEncipherment,
    KeyUsagePurpose::DataEncipherment,
    KeyUsagePurpose::KeyAgreement,
    KeyUsagePurpose::DigitalSignature,
    KeyUsagePurpose::ContentCommitment,
];
