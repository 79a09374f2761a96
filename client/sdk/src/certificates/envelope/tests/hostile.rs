use cms::cert::x509::spki::{AlgorithmIdentifierOwned, ObjectIdentifier};
use der::asn1::OctetString;

use super::{
    super::{
        EnvelopeError, encoding, open_unauthenticated, recipient_info::RecipientInfo,
        seal_unauthenticated, transport,
    },
    fixture::CERTIFICATES,
};

#[test]
fn faulty_pkcs1_padding_does_not_stop_the_decryption() {
    let rsa_pkcs1 = AlgorithmIdentifierOwned {
        oid: ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.1"),
        parameters: None,
    };
    let decrypt = |encrypted: &[u8], key_bytes| {
        transport::decrypt(CERTIFICATES[0].key(), &rsa_pkcs1, encrypted, key_bytes).unwrap()
    };
    for key_bytes in [16, 24, 32] {
        let key = decrypt(&[1; 256], key_bytes);
        assert_eq!(key.len(), key_bytes);
        assert_eq!(key, decrypt(&[1; 256], key_bytes));
        assert_ne!(key, decrypt(&[2; 256], key_bytes));
        assert_ne!(key, decrypt(&[1; 255], key_bytes));
    }
}

#[test]
fn too_many_recipients_are_refused() {
    let rsa = &CERTIFICATES[0];
    let mut envelope =
        encoding::read(&seal_unauthenticated(rsa.chain(), b"data").unwrap()).unwrap();
    let Some(RecipientInfo::Transport(recipient)) = envelope.recipients.pop() else {
        unreachable!()
    };
    let recipients = (0..1001_u16).map(|number| {
        let mut recipient = recipient.clone();
        recipient.encrypted_key = OctetString::new(number.to_be_bytes()).unwrap();
        RecipientInfo::Transport(recipient)
    });
    envelope.recipients = recipients.collect();
    let envelope = encoding::write(envelope).unwrap();
    let error = open_unauthenticated([rsa].into_iter(), &envelope).unwrap_err();
    assert!(matches!(error, EnvelopeError::Unsupported(_)), "{error}");
}
