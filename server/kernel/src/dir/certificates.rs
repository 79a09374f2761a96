//! The TLS key and certificates of the node, in `tls/`.

use std::{path::Path, time::SystemTime};

use rustls_pki_types::{CertificateDer, pem::PemObject as _};

use super::{CA_CERTIFICATE, CA_KEY, DirError, NODE_CERTIFICATE, NODE_KEY, NodeDir, TLS, files};
use crate::{
    dir::configuration::NodeConfiguration,
    identity::{
        AuthorityError, CertificateAuthority, KeyError, NodeKey, SigningIdentity,
        authority::to_pem, tls::NodeTls,
    },
};

impl NodeDir {
    /// The node's key with its certificates, which signs its backups.
    pub fn signing_identity(&self) -> Result<SigningIdentity, DirError> {
        let tls = self.path.join(TLS);
        let read = |name| -> Result<CertificateDer<'static>, DirError> {
            let pem = files::read(&tls.join(name))?;
            let read = CertificateDer::from_pem_slice(pem.as_bytes());
            let read = read.map_err(|error| AuthorityError::Certificate(error.to_string()));
            read.map_err(|error| self.authority_error(error))
        };
        Ok(SigningIdentity {
            key: self.node_key()?,
            certificate: read(NODE_CERTIFICATE)?,
            ca: read(CA_CERTIFICATE)?,
        })
    }

    /// Returns whether the folder has the key of the cluster CA, as on every voter and standby.
    pub fn holds_authority(&self) -> bool {
        self.path.join(TLS).join(CA_KEY).is_file()
    }

    /// The SubjectPublicKeyInfo (DER) of the cluster CA. Needs no passphrase.
    pub(crate) fn authority_public_key(&self) -> Result<Vec<u8>, DirError> {
        let certificate = self.read_certificate(&self.path.join(TLS).join(CA_CERTIFICATE))?;
        let (_, parsed) = x509_parser::parse_x509_certificate(&certificate).map_err(|error| {
            self.authority_error(AuthorityError::Certificate(error.to_string()))
        })?;
        Ok(parsed.public_key().raw.to_vec())
    }

    /// Loads the cluster CA from the folder.
    pub fn authority(&self) -> Result<CertificateAuthority, DirError> {
        let certificate = files::read(&self.path.join(TLS).join(CA_CERTIFICATE))?;
        let key = self.read_key(&self.path.join(TLS).join(CA_KEY))?;
        CertificateAuthority::load(&certificate, &key)
            .map_err(|source| self.authority_error(source))
    }

    /// Loads this node's TLS identity and trust. Renews the certificate first if it expires soon or does not contain the
    /// advertised address.
    pub fn tls(&self, now: SystemTime) -> Result<NodeTls, DirError> {
        let tls = self.load_tls(now)?;
        let is_good = tls.names_address(&self.configuration.advertise) && !tls.is_due(now);
        if is_good || !self.holds_authority() {
            return Ok(tls);
        }
        self.renew(now)?;
        self.load_tls(now)
    }

    /// Renews the node's certificate, also in a running node's TLS, if it expires soon and the folder has the key of the
    /// CA. Returns whether the certificate was renewed.
    pub fn renew_if_due(&self, tls: &NodeTls, now: SystemTime) -> Result<bool, DirError> {
        if !tls.is_due(now) || !self.holds_authority() {
            return Ok(false);
        }
        self.renew(now)?;
        tls.take_over(&self.load_tls(now)?);
        Ok(true)
    }

    /// Stores the key of the cluster CA (PKCS#8, DER) on a new voter, if it matches the CA's certificate.
    pub fn keep_authority(&self, key: &[u8]) -> Result<CertificateAuthority, DirError> {
        let tls = self.path.join(TLS);
        let key = NodeKey::from_der(key).map_err(|error| self.authority_error(error.into()))?;
        let pem = key.to_pem();
        let certificate = files::read(&tls.join(CA_CERTIFICATE))?;
        let authority = CertificateAuthority::load(&certificate, &pem)
            .map_err(|source| self.authority_error(source))?;
        self.write_key(&tls.join(CA_KEY), &pem)?;
        Ok(authority)
    }

    /// Replaces the node's certificate by one that a voter signed, also in a running node's TLS. The new certificate must
    /// be for this node, its key and its cluster.
    pub fn replace_certificate(
        &self,
        tls: &NodeTls,
        certificate: &CertificateDer<'static>,
        now: SystemTime,
    ) -> Result<(), DirError> {
        let pem = to_pem(certificate);
        let renewed = self.check_tls(&pem, now)?;
        let path = self.path.join(TLS).join(NODE_CERTIFICATE);
        files::write_atomically(&path, pem.as_bytes(), files::Mode::Private)?;
        tls.take_over(&renewed);
        Ok(())
    }

    fn load_tls(&self, now: SystemTime) -> Result<NodeTls, DirError> {
        let certificate = files::read(&self.path.join(TLS).join(NODE_CERTIFICATE))?;
        self.check_tls(&certificate, now)
    }

    /// The node's TLS with this certificate (PEM).
    fn check_tls(&self, certificate: &str, now: SystemTime) -> Result<NodeTls, DirError> {
        self.check_certificates(&self.path.join(TLS), certificate, now)
    }

    /// The node's TLS with this certificate (PEM) and the CA certificate in `folder`.
    pub(super) fn check_certificates(
        &self,
        folder: &Path,
        certificate: &str,
        now: SystemTime,
    ) -> Result<NodeTls, DirError> {
        let authority = files::read(&folder.join(CA_CERTIFICATE))?;
        NodeTls::load(&authority, certificate, &self.node_key()?, now)
            .and_then(|tls| {
                tls.expect_node(&self.configuration.cluster_id, &self.configuration.name)
            })
            .map_err(|source| DirError::Tls {
                path: folder.to_owned(),
                source,
            })
    }

    fn renew(&self, now: SystemTime) -> Result<(), DirError> {
        let NodeConfiguration {
            name, advertise, ..
        } = &self.configuration;
        let certificate = self
            .authority()?
            .sign_node(name, &self.node_key()?.public_key(), advertise, now)
            .map_err(|source| self.authority_error(source))?;
        let pem = to_pem(&certificate);
        let path = self.path.join(TLS).join(NODE_CERTIFICATE);
        files::write_atomically(&path, pem.as_bytes(), files::Mode::Private)
    }

    pub(super) fn node_key(&self) -> Result<NodeKey, DirError> {
        let pem = self.read_key(&self.path.join(TLS).join(NODE_KEY))?;
        NodeKey::from_pem(&pem).map_err(|error: KeyError| self.authority_error(error.into()))
    }

    pub(super) fn authority_error(&self, source: AuthorityError) -> DirError {
        DirError::Authority {
            path: self.path.join(TLS),
            source,
        }
    }
}
