//! Configurations for rustls, from the certificates and roots of the cluster.
//!
//! Invariant: none of them resumes a session. rustls does not verify the peer of a resumed session, which would therefore
//! outlive a revocation, the removal of a root, and the expiry of the peer's certificate.

use std::sync::Arc;

use rustls::{
    ClientConfig, ConfigBuilder, ServerConfig,
    client::{Resumption, WantsClientCert},
    crypto::aws_lc_rs,
    server::{NoClientAuth, NoServerSessionStorage, danger::ClientCertVerifier},
};

use super::{TlsCertificate, TrustedRoots};

impl TlsCertificate {
    /// Returns the configuration of a server that presents this certificate, and accepts every client.
    ///
    /// It resumes no sessions, so each connection gets the certificate that is in use.
    /// [`Client::tls_certificate`](crate::Client::tls_certificate) has an example.
    pub fn server_config(&self) -> ServerConfig {
        self.server_config_with(Arc::new(NoClientAuth))
    }

    /// Returns the configuration of a server that presents this certificate, and accepts only clients with a certificate that
    /// `roots` trust.
    ///
    /// It resumes no sessions, so it verifies the client of each connection. [`TrustedRoots`] has an example.
    pub fn mutual_server_config(&self, roots: &TrustedRoots) -> ServerConfig {
        self.server_config_with(Arc::new(roots.clone()))
    }

    fn server_config_with(&self, verifier: Arc<dyn ClientCertVerifier>) -> ServerConfig {
        let mut config = ServerConfig::builder_with_provider(aws_lc_rs::default_provider().into())
            .with_safe_default_protocol_versions()
            .expect("the provider supports the default versions")
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(Arc::new(self.clone()));
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        config
    }
}

impl TrustedRoots {
    /// Returns the configuration of a client without a certificate, which accepts only servers that these roots trust.
    ///
    /// It resumes no sessions, so it verifies the server of each connection.
    /// [`Client::trusted_roots`](crate::Client::trusted_roots) has an example.
    pub fn client_config(&self) -> ClientConfig {
        without_resumption(self.client_builder().with_no_client_auth())
    }

    /// Like [`client_config`](Self::client_config), for a client that presents `certificate` to servers that ask for one.
    pub fn mutual_client_config(&self, certificate: &TlsCertificate) -> ClientConfig {
        let certificate = Arc::new(certificate.clone());
        without_resumption(self.client_builder().with_client_cert_resolver(certificate))
    }

    fn client_builder(&self) -> ConfigBuilder<ClientConfig, WantsClientCert> {
        ClientConfig::builder_with_provider(aws_lc_rs::default_provider().into())
            .with_safe_default_protocol_versions()
            .expect("the provider supports the default versions")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(self.clone()))
    }
}

fn without_resumption(mut config: ClientConfig) -> ClientConfig {
    config.resumption = Resumption::disabled();
    config
}
