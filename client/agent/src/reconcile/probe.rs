//! Finds out with a TLS handshake whether a service uses the installed certificate, and whether clients would accept it.

use std::{
    io,
    sync::Arc,
    time::{Duration, SystemTime},
};

use holdfast_client::certificates::{CertificateChain, CertificateFile};
use holdfast_os::guarded_fs;
use holdfast_pki::Usage;
use parking_lot::Mutex;
use rustls::{
    ClientConfig, DigitallySignedStruct, Error, SignatureScheme,
    client::{
        Resumption,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    },
    crypto::{
        CryptoProvider, aws_lc_rs, verify_tls12_signature, verify_tls13_signature_with_raw_key,
    },
    pki_types::{CertificateDer, ServerName, UnixTime},
};
use tokio::{
    net::TcpStream,
    time::{Instant, sleep, timeout},
};
use tokio_rustls::TlsConnector;

use crate::{certificate::CertificateSummary, settings::ProbeSettings};

/// Why a service does not use the installed certificate.
#[derive(Debug, thiserror::Error)]
pub(super) enum ProbeError {
    #[error(
        "{address} still uses another certificate after {waited:?} (for {}, valid until {}, SHA-256 {}); \
         check that the service reads the installed files and that the hook reloads it",
        served.subject, served.expiry_date(), served.fingerprint
    )]
    OtherCertificate {
        address: String,
        waited: Duration,
        served: CertificateSummary,
    },
    #[error(
        "no TLS handshake with {address} within {waited:?}: {why}; check that the service runs, and its log"
    )]
    Handshake {
        address: String,
        waited: Duration,
        why: String,
    },
    #[error("clients would refuse the certificate of {address}: {why}")]
    Refused { address: String, why: String },
    /// The previous certificate would not help.
    #[error("{0}")]
    Setup(String),
}

/// Waits until the service uses the certificate, and returns what it uses.
pub(super) async fn until_served(
    probe: &ProbeSettings,
    installed: &CertificateSummary,
) -> Result<CertificateSummary, ProbeError> {
    let limit = probe.timeout.get();
    let deadline = Instant::now() + limit;
    loop {
        let remaining = deadline.saturating_duration_since(Instant::now());
        let attempt = timeout(
            remaining.clamp(MIN_HANDSHAKE_TIME, HANDSHAKE_TIMEOUT),
            served_certificate(probe, installed),
        );
        let result = attempt.await.unwrap_or_else(|_| Err(TIMED_OUT.to_owned()));
        if let Ok(served) = &result
            && served.info().fingerprint == installed.fingerprint
        {
            return verify(probe, installed, served)
                .map(|()| CertificateSummary::of(served.info()));
        }
        if Instant::now() + POLL_INTERVAL >= deadline {
            let (address, waited) = (probe.address.clone(), limit);
            return Err(match result {
                Ok(served) => ProbeError::OtherCertificate {
                    address,
                    waited,
                    served: CertificateSummary::of(served.info()),
                },
                Err(why) => ProbeError::Handshake {
                    address,
                    waited,
                    why,
                },
            });
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// The checks of a client.
fn verify(
    probe: &ProbeSettings,
    installed: &CertificateSummary,
    served: &CertificateChain,
) -> Result<(), ProbeError> {
    let address = &probe.address;
    let refused = |why: String| ProbeError::Refused {
        address: address.clone(),
        why,
    };
    if !installed
        .intermediates
        .iter()
        .all(|one| served.infos().any(|info| info.fingerprint == *one))
    {
        return Err(ProbeError::Setup(format!(
            "{address} does not send the intermediate certificates; let the service read fullchain.pem"
        )));
    }
    let mut chain = served.clone();
    if let Some(path) = &probe.ca_file {
        let read = guarded_fs::read(path).map_err(|error| error.to_string());
        let trusted = read.and_then(|bytes| {
            CertificateFile::read(&bytes, None).map_err(|error| error.to_string())
        });
        let trusted = trusted
            .map_err(|why| {
                ProbeError::Setup(format!("cannot read ca_file {}: {why}", path.display()))
            })?
            .certificates;
        let mut single = served
            .certificates()
            .iter()
            .flat_map(|one| CertificateChain::new(vec![one.clone()], None));
        if !single.any(|one| trusted.iter().any(|ca| one.is_issued_by(ca))) {
            return Err(refused(format!(
                "no CA in {} has signed its chain",
                path.display()
            )));
        }
        chain = served.continued(&trusted);
    }
    let checked = chain.check(SystemTime::now()).and_then(|()| chain.verify());
    checked
        .and_then(|()| chain.check_names(probe.server_name.as_deref()))
        .map_err(|error| refused(error.to_string()))?;
    if Usage::of(&chain).contains(&Usage::Server) {
        Ok(())
    } else {
        Err(refused(
            "its key usages do not allow TLS servers".to_owned(),
        ))
    }
}

/// The certificate for which the service has proven that it has the private key, with the issuers that it has sent.
async fn served_certificate(
    probe: &ProbeSettings,
    installed: &CertificateSummary,
) -> Result<CertificateChain, String> {
    let name = probe.server_name.as_ref().or(installed.dns_name.as_ref());
    let name = name.and_then(|name| ServerName::try_from(name.clone()).ok());
    let name = match name {
        Some(name) => name,
        None => ServerName::try_from(probe.host().to_owned()).map_err(|error| error.to_string())?,
    };
    let (connector, verifier) = connector().map_err(|error| error.to_string())?;
    let connected: io::Result<()> = async {
        let stream = TcpStream::connect(&probe.address).await?;
        connector.connect(name, stream).await.map(drop)
    }
    .await;
    // After the proof, a handshake fails only if the service expects a certificate of the client.
    let proven = verifier.proven.lock().take();
    match (proven, connected) {
        (Some(certificate), _) => CertificateChain::new(vec![certificate], None)
            .map(|leaf| leaf.continued(&verifier.intermediates.lock()))
            .map_err(|error| error.to_string()),
        (None, Err(error)) => Err(error.to_string()),
        (None, Ok(())) => Err("it showed no certificate".to_owned()),
    }
}

/// A client that accepts every certificate, and the record of the certificate.
pub(super) fn connector() -> Result<(TlsConnector, Arc<RecordingVerifier>), Error> {
    let verifier = Arc::new(RecordingVerifier {
        provider: Arc::new(aws_lc_rs::default_provider()),
        proven: Mutex::default(),
        intermediates: Mutex::default(),
    });
    let mut config = ClientConfig::builder_with_provider(Arc::clone(&verifier.provider))
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(Arc::clone(&verifier) as _)
        .with_no_client_auth();
    // A resumed session would show the old certificate.
    config.resumption = Resumption::disabled();
    Ok((TlsConnector::from(Arc::new(config)), verifier))
}

/// Accepts every certificate, because it is examined afterwards, but verifies that the service has its private key.
#[derive(Debug)]
pub(super) struct RecordingVerifier {
    provider: Arc<CryptoProvider>,
    proven: Mutex<Option<CertificateDer<'static>>>,
    intermediates: Mutex<Vec<CertificateDer<'static>>>,
}

impl RecordingVerifier {
    fn record(
        &self,
        certificate: &CertificateDer<'_>,
        verified: Result<HandshakeSignatureValid, Error>,
    ) -> Result<HandshakeSignatureValid, Error> {
        if verified.is_ok() {
            *self.proven.lock() = Some(certificate.clone().into_owned());
        }
        verified
    }
}

impl ServerCertVerifier for RecordingVerifier {
    fn verify_server_cert(
        &self,
        _end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        *self.intermediates.lock() = intermediates
            .iter()
            .map(|one| one.clone().into_owned())
            .collect();
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        let verified = verify_tls12_signature(message, certificate, signature, algorithms);
        self.record(certificate, verified)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        // rustls reads no certificates of version 1, which OpenSSL and most clients accept.
        let read = CertificateChain::new(vec![certificate.clone().into_owned()], None);
        let read = read.map_err(|error| Error::General(error.to_string()))?;
        let key = read.info().public_key.as_slice().into();
        let verified = verify_tls13_signature_with_raw_key(message, &key, signature, algorithms);
        self.record(certificate, verified)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let algorithms = &self.provider.signature_verification_algorithms;
        algorithms.supported_schemes()
    }
}

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Limit of one handshake, so that a service that restarts is asked again.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// The last attempt gives the verdict, so it must not fail for lack of time.
const MIN_HANDSHAKE_TIME: Duration = Duration::from_secs(1);
const TIMED_OUT: &str = "it did not answer in time";

#[cfg(test)]
mod tests;
