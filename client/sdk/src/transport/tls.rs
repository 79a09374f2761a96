//! TLS to the cluster: version 1.3 only, hybrid post-quantum key exchange, mutual authentication.
//!
//! A server is trusted if its certificate is signed by the context's CA *and* names a node of the
//! context's cluster (`holdfast://CLUSTER/node/NAME` in the SAN). The host name is not checked,
//! since nodes may move and DNS is not trusted.

use std::sync::Arc;

use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error, NamedGroup,
    RootCertStore, SignatureScheme,
    client::{
        Resumption,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor,
    },
    crypto::{CryptoProvider, aws_lc_rs, verify_tls13_signature},
    server::ParsedCertificate,
};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject as _};
use x509_parser::{extensions::GeneralName, parse_x509_certificate};

use holdfast_seal::SymmetricKey;

use crate::{ConnectError, Context};

/// The TLS configuration for a context.
pub(crate) fn client_config(context: &Context) -> Result<Arc<ClientConfig>, ConnectError> {
    let invalid = |what: &'static str| {
        move |why: &dyn std::fmt::Display| ConnectError::Credentials {
            what,
            why: why.to_string(),
        }
    };
    let (invalid_ca, invalid_cert, invalid_key) =
        (invalid("CA"), invalid("certificate"), invalid("key"));

    let mut roots = RootCertStore::empty();
    for certificate in certificates(&context.ca).map_err(|e| invalid_ca(&e))? {
        roots.add(certificate).map_err(|e| invalid_ca(&e))?;
    }
    let chain = certificates(&context.cert).map_err(|e| invalid_cert(&e))?;
    let key = PrivateKeyDer::from_pem_slice(&context.key).map_err(|e| invalid_key(&e))?;

    let config = builder(&context.cluster, roots, Vec::new()).with_client_auth_cert(chain, key);
    Ok(complete(config.map_err(|e| invalid_key(&e))?))
}

/// Whether the key of a certificate has one of these digests.
pub(crate) fn is_pinned(der: &CertificateDer<'_>, pins: &[[u8; 32]]) -> bool {
    let key = parse_x509_certificate(der).map(|(_, it)| it.tbs_certificate.subject_pki.raw);
    let pin = key.map(|key| ::aws_lc_rs::digest::digest(&::aws_lc_rs::digest::SHA256, key));
    pin.is_ok_and(|pin| pins.iter().any(|one| one == pin.as_ref()))
}

/// The TLS configuration of a client that has no certificate yet, and knows the CA by the hash of its key.
#[cfg(feature = "identities")]
pub(crate) fn pinned_config(cluster: &str, pins: &[[u8; 32]]) -> Arc<ClientConfig> {
    complete(builder(cluster, RootCertStore::empty(), pins.to_vec()).with_no_client_auth())
}

fn builder(
    cluster: &str,
    roots: RootCertStore,
    pins: Vec<[u8; 32]>,
) -> rustls::ConfigBuilder<ClientConfig, rustls::client::WantsClientCert> {
    let provider = Arc::new(provider());
    let verifier = NodeVerifier {
        subjects: roots.subjects(),
        roots,
        pins,
        node_prefix: format!("holdfast://{cluster}/node/"),
        provider: Arc::clone(&provider),
    };
    ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .expect("the provider knows TLS 1.3")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
}

/// aws-lc-rs, with X25519MLKEM768 first.
fn provider() -> CryptoProvider {
    let mut provider = aws_lc_rs::default_provider();
    // The feature `prefer-post-quantum` of rustls would also reorder the groups for the program's other connections.
    provider
        .kx_groups
        .sort_by_key(|group| group.name() != NamedGroup::X25519MLKEM768);
    provider
}

fn complete(mut config: ClientConfig) -> Arc<ClientConfig> {
    config.alpn_protocols = vec![b"h2".to_vec()];
    // Nodes offer no sessions. A server that does would not be verified again after its certificate has expired.
    config.resumption = Resumption::disabled();
    Arc::new(config)
}

fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let all: Vec<_> = CertificateDer::pem_slice_iter(pem)
        .collect::<Result<_, _>>()
        .map_err(|error| error.to_string())?;
    if all.is_empty() {
        return Err("the PEM file contains no certificate".to_owned());
    }
    Ok(all)
}

/// Accepts the nodes of one cluster.
#[derive(Debug)]
struct NodeVerifier {
    roots: RootCertStore,
    /// SHA-256 of the keys of further CAs, whose certificates the server sends.
    pins: Vec<[u8; 32]>,
    /// Sent to the server, which has two certificates while the cluster CA is rotated.
    subjects: Vec<DistinguishedName>,
    node_prefix: String,
    provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for NodeVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let pinned = intermediates
            .iter()
            .filter(|der| is_pinned(der, &self.pins));
        let mut roots = self.roots.clone();
        roots.add_parsable_certificates(pinned.cloned());
        verify_server_cert_signed_by_trust_anchor(
            &ParsedCertificate::try_from(end_entity)?,
            &roots,
            intermediates,
            now,
            self.provider.signature_verification_algorithms.all,
        )?;
        if names_node(end_entity, &self.node_prefix)? {
            Ok(ServerCertVerified::assertion())
        } else {
            Err(Error::InvalidCertificate(
                CertificateError::ApplicationVerificationFailure,
            ))
        }
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(Error::General("TLS 1.2 is not supported".to_owned()))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls13_signature(message, certificate, signature, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider
            .signature_verification_algorithms
            .supported_schemes()
    }

    fn root_hint_subjects(&self) -> Option<&[DistinguishedName]> {
        Some(&self.subjects[..]).filter(|subjects| !subjects.is_empty())
    }
}

/// Whether the certificate has a SAN URI with this node prefix.
fn names_node(certificate: &CertificateDer<'_>, prefix: &str) -> Result<bool, Error> {
    let unreadable = || Error::InvalidCertificate(CertificateError::BadEncoding);
    let (_, certificate) = parse_x509_certificate(certificate).map_err(|_| unreadable())?;
    let names = certificate
        .subject_alternative_name()
        .map_err(|_| unreadable())?;
    Ok(names.is_some_and(|names| {
        names.value.general_names.iter().any(|name| match name {
            GeneralName::URI(uri) => uri
                .strip_prefix(prefix)
                .is_some_and(|node| !node.is_empty() && !node.contains('/')),
            _ => false,
        })
    }))
}

/// Derives the key that encrypts caches on disk from the context's private key.
pub(crate) fn cache_key(context: &Context) -> Result<SymmetricKey, ConnectError> {
    let key = PrivateKeyDer::from_pem_slice(&context.key);
    let key = key.map_err(|error| ConnectError::Credentials {
        what: "key",
        why: error.to_string(),
    })?;
    Ok(SymmetricKey::derive_from(
        "holdfast-client 2026-11 private key: caches of configurations",
        key.secret_der(),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn post_quantum_key_exchange_comes_first() {
        let config = builder("home", RootCertStore::empty(), Vec::new());
        let first = config.crypto_provider().kx_groups[0];
        assert_eq!(first.name(), NamedGroup::X25519MLKEM768);
    }
}
