//! Damaged envelopes give errors, never panics. CBC cannot notice every change.

use der::{Any, Tag, asn1::ObjectIdentifier};
use proptest::{prelude::*, sample::Index};

use super::{
    super::{
        EnvelopeError, encoding, is_authenticated, open_authenticated, open_unauthenticated,
        recipients, seal_authenticated, seal_unauthenticated,
    },
    fixture::CERTIFICATES,
};

/// One for a certificate of each kind, with a little data.
fn envelopes() -> Vec<Vec<u8>> {
    let certificates = CERTIFICATES.iter();
    certificates
        .map(|one| seal_unauthenticated(one.chain(), b"some data that fills two blocks").unwrap())
        .collect()
}

#[test]
fn truncated_envelopes_are_refused() {
    for envelope in envelopes() {
        for length in 0..envelope.len() {
            let error = open_unauthenticated(CERTIFICATES.iter(), &envelope[..length]).unwrap_err();
            assert!(
                matches!(error, EnvelopeError::Format(_)),
                "{length}: {error}"
            );
        }
    }
}

#[test]
fn a_changed_content_key_is_refused() {
    for (envelope, certificate) in envelopes().into_iter().zip(&*CERTIFICATES) {
        // The last 78 bytes are the content with its algorithm. The key is before them.
        let mut changed = envelope.clone();
        changed[envelope.len() - 78 - 8] ^= 1;
        let error = open_unauthenticated([certificate].into_iter(), &changed).unwrap_err();
        assert_eq!(error, EnvelopeError::Damaged);
    }
}

#[test]
fn every_change_of_authenticated_content_is_refused() {
    let certificate = &CERTIFICATES[2];
    let envelope = seal_authenticated(certificate.chain(), b"some data").unwrap();
    assert!(is_authenticated(&envelope).unwrap() && !is_authenticated(&envelopes()[2]).unwrap());
    let opened = |envelope: &[u8]| {
        open_unauthenticated([certificate].into_iter(), envelope)
            .ok()
            .map(|data| data.expose().clone())
    };
    assert_eq!(opened(&envelope).unwrap(), b"some data");
    for place in 0..envelope.len() {
        let mut changed = envelope.clone();
        changed[place] ^= 1;
        assert!(
            opened(&changed).is_none_or(|data| data == b"some data"),
            "{place}"
        );
    }
}

#[test]
fn authenticated_data_that_is_relabelled_as_cbc_is_refused() {
    let certificate = || [&CERTIFICATES[2]].into_iter();
    let envelope = seal_authenticated(CERTIFICATES[2].chain(), &[7; 16]).unwrap();
    let opened = open_authenticated(certificate(), &envelope).unwrap();
    assert_eq!(opened.expose(), &[7; 16]);
    // One of these initial vectors gives a valid padding.
    let relabelled = (0..=u8::MAX).map(|byte| {
        let mut message = encoding::read(&envelope).unwrap();
        let algorithm = &mut message.content.content_enc_alg;
        algorithm.oid = ObjectIdentifier::new_unwrap("2.16.840.1.101.3.4.1.42");
        algorithm.parameters = Some(Any::new(Tag::OctetString, vec![byte; 16]).unwrap());
        message.mac = None;
        encoding::write(message).unwrap()
    });
    let relabelled: Vec<_> = relabelled.collect();
    assert!(
        relabelled
            .iter()
            .any(|one| open_unauthenticated(certificate(), one).is_ok())
    );
    for one in &relabelled {
        let error = open_authenticated(certificate(), one).unwrap_err();
        assert_eq!(error, EnvelopeError::NotAuthenticated);
    }
}

#[test]
fn deeply_nested_envelopes_are_refused() {
    for nested in [[0x30, 0x80], [0xA0, 0x80], [0x30, 0x84]] {
        let error = open_unauthenticated(CERTIFICATES.iter(), &nested.repeat(1 << 20)).unwrap_err();
        assert!(matches!(error, EnvelopeError::Format(_)), "{error}");
    }
}

#[test]
fn other_formats_are_refused() {
    let certificate = &CERTIFICATES[0].chain().certificates()[0];
    let texts: [&[u8]; 7] = [
        b"",
        b"0",
        b"text",
        b"-----BEGIN CMS-----",
        b"-----BEGIN CMS-----\n!\n-----END CMS-----\n",
        b"MIME-Version: 1.0\n\nMIME",
        certificate,
    ];
    for text in texts {
        let error = open_unauthenticated(CERTIFICATES.iter(), text).unwrap_err();
        assert!(matches!(error, EnvelopeError::Format(_)), "{error}");
        assert_eq!(recipients(text).unwrap_err(), error);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]

    // A failure prints the whole envelope: the next run has other keys.
    #[test]
    fn changed_envelopes_do_not_panic(envelope in changed_envelope()) {
        let _ = recipients(&envelope);
        let _ = open_unauthenticated(CERTIFICATES.iter(), &envelope);
    }

    #[test]
    fn arbitrary_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        let _ = open_unauthenticated(CERTIFICATES.iter(), &bytes);
    }
}

/// With up to three other bytes, and perhaps without one.
fn changed_envelope() -> impl Strategy<Value = Vec<u8>> {
    let change = (any::<Index>(), any::<u8>());
    let changes = prop::collection::vec(change, 1..4);
    let missing = prop::option::of(any::<Index>());
    let envelope = prop::sample::select(envelopes());
    (envelope, changes, missing).prop_map(|(mut envelope, changes, missing)| {
        for (index, byte) in changes {
            let index = index.index(envelope.len());
            envelope[index] = byte;
        }
        if let Some(missing) = missing {
            envelope.remove(missing.index(envelope.len()));
        }
        envelope
    })
}
