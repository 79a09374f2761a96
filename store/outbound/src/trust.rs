//! Verifies the certificates of servers outside the cluster.

use std::sync::Arc;

use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::{aws_lc_rs::default_provider, verify_tls12_signature, verify_tls13_signature},
    server::ParsedCertificate,
};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};

/// Accepts these certificates, and those that they have issued. rustls alone refuses the usual self-signed certificate,
/// because it is marked as a CA.
#[derive(Debug)]
pub struct Trusted(Vec<CertificateDer<'static>>);

impl Trusted {
    /// The configured certificates, or else those of the system.
    pub async fn new(configured: Option<Vec<CertificateDer<'static>>>) -> Self {
        let load = || configured.unwrap_or_else(|| rustls_native_certs::load_native_certs().certs);
        Self(tokio::task::spawn_blocking(load).await.unwrap_or_default())
    }

    pub(crate) fn into_config(self) -> Arc<ClientConfig> {
        let builder = ClientConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions()
            .expect("the provider supports the default versions")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(self));
        Arc::new(builder.with_no_client_auth())
    }
}

impl ServerCertVerifier for Trusted {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.0.iter().any(|trusted| trusted == certificate) {
            verify_itself(certificate, name, now)?;
        } else {
            let mut roots = RootCertStore::empty();
            roots.add_parsable_certificates(self.0.iter().cloned());
            let parsed = ParsedCertificate::try_from(certificate)?;
            let algorithms = default_provider().signature_verification_algorithms.all;
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                &roots,
                intermediates,
                now,
                algorithms,
            )?;
            verify_server_name(&parsed, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = default_provider().signature_verification_algorithms;
        verify_tls12_signature(message, certificate, signed, &algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = default_provider().signature_verification_algorithms;
        verify_tls13_signature(message, certificate, signed, &algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        default_provider()
            .signature_verification_algorithms
            .supported_schemes()
    }
}

/// Checks validity and name. As in curl, the common name counts if there are no alternative names.
fn verify_itself(
    certificate: &CertificateDer<'_>,
    name: &ServerName<'_>,
    now: UnixTime,
) -> Result<(), Error> {
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate)
        .map_err(|_| CertificateError::BadEncoding)?;
    let (validity, now) = (parsed.validity(), now.as_secs() as i64);
    if now < validity.not_before.timestamp() {
        return Err(CertificateError::NotValidYet.into());
    }
    if now > validity.not_after.timestamp() {
        return Err(CertificateError::Expired.into());
    }
    let mut common = parsed
        .subject()
        .iter_common_name()
        .flat_map(|one| one.as_str());
    if matches!(parsed.subject_alternative_name(), Ok(None))
        && common.any(|one| one.eq_ignore_ascii_case(&name.to_str()))
    {
        return Ok(());
    }
    verify_server_name(&ParsedCertificate::try_from(certificate)?, name)
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};

    use super::*;

    fn ca(
        name: Option<&str>,
        last_year: i32,
    ) -> (CertificateDer<'static>, Issuer<'static, KeyPair>) {
        let mut params = CertificateParams::new(Vec::from_iter(name.map(str::to_owned))).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "common");
        params.not_after = rcgen::date_time_ymd(last_year, 1, 1);
        let key = KeyPair::generate().unwrap();
        (
            params.self_signed(&key).unwrap().into(),
            Issuer::new(params, key),
        )
    }

    fn accepts(trusted: &CertificateDer<'static>, shown: &CertificateDer<'_>, host: &str) -> bool {
        Trusted(vec![trusted.clone()])
            .verify_server_cert(shown, &[], &host.try_into().unwrap(), &[], UnixTime::now())
            .is_ok()
    }

    #[test]
    fn a_self_signed_certificate_must_be_configured_valid_and_for_the_host() {
        let (own, expired, nameless) = (
            ca(Some("a"), 3000).0,
            ca(Some("a"), 2000).0,
            ca(None, 3000).0,
        );
        assert!(accepts(&own, &own, "a") && accepts(&nameless, &nameless, "common"));
        assert!(!accepts(&own, &own, "common") && !accepts(&nameless, &nameless, "a"));
        assert!(!accepts(&expired, &expired, "a") && !accepts(&nameless, &own, "a"));
    }

    #[test]
    fn an_issued_certificate_needs_its_ca_and_the_host() {
        let ((root, issuer), key) = (ca(None, 3000), KeyPair::generate().unwrap());
        let params = CertificateParams::new(["a".to_owned()]).unwrap();
        let issued = params.signed_by(&key, &issuer).unwrap().into();
        assert!(accepts(&root, &issued, "a"));
        assert!(!accepts(&root, &issued, "b") && !accepts(&ca(None, 3000).0, &issued, "a"));
    }
}
