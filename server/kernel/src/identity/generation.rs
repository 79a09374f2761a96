//! Signs and verifies generations. The signature lets a client carry the news of a recovery to an old node.

use std::time::Duration;

use bytes::Bytes;
use holdfast_proto::{
    generation::{PROOF, SignedGeneration},
    v1,
};
use prost::Message as _;
use rustls_pki_types::{CertificateDer, UnixTime};
use tonic::metadata::{MetadataMap, MetadataValue};
use x509_parser::prelude::{FromDer as _, X509Certificate};

use super::{
    Identity, KeyError, NodeKey,
    keys::is_signed_by,
    tls::{Trust, TrustSource},
};

/// Signs with the key of the node that starts the generation.
pub fn sign(
    content: v1::Generation,
    key: &NodeKey,
    certificate: &[u8],
) -> Result<SignedGeneration, KeyError> {
    let generation = Bytes::from(content.encode_to_vec());
    let signed = v1::SignedGeneration {
        signature: key.sign(&[PURPOSE, &generation].concat())?.into(),
        certificate: Bytes::copy_from_slice(certificate),
        generation,
    };
    Ok(SignedGeneration { content, signed })
}

/// Adds a generation to a request or a refusal.
pub(crate) fn attach(generation: &SignedGeneration, metadata: &mut MetadataMap) {
    metadata.insert_bin(PROOF, MetadataValue::from_bytes(&generation.encode()));
}

/// The attached generation and the key of its signer, if it is later than `own` and a node of the cluster has signed it.
pub fn later(metadata: &MetadataMap, own: u64, trust: &Trust) -> Option<(SignedGeneration, Bytes)> {
    let found = SignedGeneration::decode(&metadata.get_bin(PROOF)?.to_bytes().ok()?)?;
    let SignedGeneration { content, signed } = &found;
    if content.revision <= own || content.cluster != trust.cluster() {
        return None;
    }
    let certificate = CertificateDer::from(&signed.certificate[..]);
    let at = UnixTime::since_unix_epoch(Duration::from_millis(content.at_ms));
    // Cluster time may have been far ahead, when the certificate will have expired.
    let at = at.min(UnixTime::now());
    let source = trust.source(&certificate, &[], at).ok()?;
    let Ok(Identity::Node { public_key, .. }) = Identity::from_certificate(&certificate) else {
        return None;
    };
    let (_, signer) = X509Certificate::from_der(&certificate).ok()?;
    let message = [PURPOSE, &signed.generation].concat();
    let is_valid = matches!(source, TrustSource::Member | TrustSource::Authority(_))
        && is_signed_by(&signer, &message, &signed.signature);
    is_valid.then_some((found, public_key))
}

const PURPOSE: &[u8] = b"holdfast generation 1\n";

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;
    use crate::identity::{CertificateAuthority, authority::to_pem, tls::NodeTls};

    #[test]
    fn only_a_later_generation_that_a_node_of_the_cluster_has_signed_counts() {
        let (now, cluster) = (SystemTime::now(), "a".repeat(32));
        let [ca, foreign] = [(); 2].map(|()| CertificateAuthority::create(&cluster, now).unwrap());
        let (key, name) = (NodeKey::generate().unwrap(), "n1".parse().unwrap());
        let public = key.public_key();
        let node = |ca: &CertificateAuthority| ca.sign_node(&name, &public, "h:1", now).unwrap();
        let tls = NodeTls::load(&ca.certificate_pem(), &to_pem(&node(&ca)), &key).unwrap();
        let content = v1::Generation {
            cluster: cluster.clone(),
            revision: 7,
            at_ms: jiff::Timestamp::now().as_millisecond().unsigned_abs(),
            ..v1::Generation::default()
        };
        let counts = |generation: &SignedGeneration, own| {
            let mut metadata = MetadataMap::new();
            attach(generation, &mut metadata);
            later(&metadata, own, tls.trust()).is_some()
        };
        let by = |certificate: &[u8]| sign(content.clone(), &key, certificate).unwrap();
        let valid = by(&node(&ca));
        assert!(counts(&valid, 6) && !counts(&valid, 7));
        assert!(!counts(&by(&node(&foreign)), 0));
        assert!(!counts(
            &by(&ca.sign_client("admin", &public, now).unwrap()),
            0
        ));

        let mut ahead = content.clone();
        ahead.at_ms *= 2;
        assert!(counts(&sign(ahead, &key, &node(&ca)).unwrap(), 0));

        let mut raised = valid.clone();
        raised.content.revision = 8;
        raised.signed.generation = raised.content.encode_to_vec().into();
        assert!(!counts(&raised, 0));
    }
}
