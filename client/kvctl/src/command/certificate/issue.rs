//! `certificate issue`, `request` and `renew`: new certificates from the service CA or from another one.

use std::{path::PathBuf, time::Duration};

use holdfast_client::certificates::{
    CertificateName, CertificateProfile, CertificatePurpose, IssueCertificate, KeyAlgorithm,
};
use holdfast_os::guarded_fs;

use super::{parse_name, written};
use crate::{
    convert::{
        arguments::{ArgExt as _, file_to_write},
        duration,
    },
    error::CommandError,
    session::Session,
};

/// Issue a certificate with the cluster's service CA; the cluster renews it
///
/// Clients trust it through the certificate of the CA: `kvctl certificate export service-ca`. Needs the right to write
/// certificates/service-ca/.
#[derive(Debug, clap::Args)]
pub(crate) struct Issue {
    #[command(flatten)]
    subject: Subject,

    /// Validity of each certificate: 10s to 825d [default: as before, or 90d]
    #[arg(long = "ttl", value_name = "TIME", value_parser = parse_validity)]
    #[arg(visible_alias = "valid")]
    valid: Option<Duration>,
}

/// Create a private key and a signing request for another CA, and print the request
///
/// Store the CA's answer with `kvctl certificate import`. Until then the present certificate stays in use. While a
/// request is pending, a new one is for the same key.
#[derive(Debug, clap::Args)]
pub(crate) struct Request {
    #[command(flatten)]
    subject: Subject,

    /// Let this command of the nodes obtain the certificate, now and for each renewal; see certificate-issuers.toml [default:
    /// as before]
    #[arg(long, value_name = "NAME")]
    issuer: Option<String>,

    /// Let no command obtain it any longer
    #[arg(long, conflicts_with = "issuer")]
    no_issuer: bool,

    /// File to write the request to [default: standard output]
    #[arg(long, value_name = "FILE", conflicts_with = "issuer")]
    out: Option<PathBuf>,
}

/// Renew a certificate now, or create the next signing request
///
/// For a service CA that the cluster has created, this begins its replacement.
#[derive(Debug, clap::Args)]
pub(crate) struct Renew {
    /// Name of the certificate
    #[arg(value_parser = parse_name)]
    name: CertificateName,

    /// Note that is stored in the certificate's history
    #[arg(long, optional_text())]
    note: String,
}

#[derive(Debug, clap::Args)]
struct Subject {
    /// Name of the certificate
    #[arg(value_parser = parse_name)]
    name: CertificateName,

    /// DNS name that clients connect to; repeat the option for several [default: as before]
    #[arg(long, value_name = "NAME")]
    dns: Vec<String>,

    /// IP address that clients connect to; repeat the option for several
    #[arg(long, value_name = "ADDRESS")]
    ip: Vec<std::net::IpAddr>,

    /// What it is for: tls, encryption or signing [default: as before, or tls]
    #[arg(long, value_name = "PURPOSE")]
    purpose: Option<CertificatePurpose>,

    /// Algorithm of the private key: p256, p384, rsa2048, rsa3072 or rsa4096 [default: as before, or p256, for encryption
    /// rsa3072]
    #[arg(long, value_name = "ALGORITHM")]
    algorithm: Option<KeyAlgorithm>,

    /// Fields of the subject, such as "OU=IT, O=Example Corp, C=DE"; the first DNS name is added unless there is a CN
    /// [default: as before]
    #[arg(long = "subject", value_name = "FIELDS")]
    fields: Option<String>,

    /// Extended key usages: server, client, document-encryption, email, code-signing or object identifiers [default: as
    /// before, or for tls server,client, or for an issued encryption certificate document-encryption,email]
    #[arg(long, value_name = "USAGE", value_delimiter = ',')]
    usage: Vec<String>,

    /// Note that is stored in the certificate's history
    #[arg(long, optional_text())]
    note: String,
}

impl Subject {
    fn profile(&self) -> CertificateProfile {
        let mut profile = CertificateProfile::default();
        profile.subject = self.fields.clone().unwrap_or_default();
        profile.usages.clone_from(&self.usage);
        profile
    }

    fn certificate(&self, valid: Option<Duration>) -> IssueCertificate {
        let addresses = self.ip.iter().map(ToString::to_string);
        IssueCertificate {
            purpose: self.purpose,
            names: self.dns.iter().cloned().chain(addresses).collect(),
            valid,
            algorithm: self.algorithm,
            note: self.note.clone(),
            issuer: None,
        }
    }
}

impl Issue {
    pub(super) async fn create(self, session: &Session) -> Result<(), CommandError> {
        let name = &self.subject.name;
        let certificates = session.connect().await?.certificates();
        let certificate = self.subject.certificate(self.valid);
        let created = certificates.create(name, certificate, self.subject.profile());
        written(session, name, &created.await?)
    }

    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let client = session.connect().await?;
        let name = &self.subject.name;
        let certificate = self.subject.certificate(self.valid);
        written(
            session,
            name,
            &client
                .certificates()
                .issue_with(name, certificate, self.subject.profile())
                .await?,
        )
    }
}

impl Request {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let client = session.connect().await?;
        let name = &self.subject.name;
        let certificate = IssueCertificate {
            issuer: self.issuer.or(self.no_issuer.then(String::new)),
            ..self.subject.certificate(None)
        };
        let mut requested = client
            .certificates()
            .request_with(name, certificate, self.subject.profile())
            .await?;
        if self.out.is_some() && requested.signing_request.is_none() {
            return Err(CommandError::failed(format!(
                "{name} has a valid certificate from its issuer, so there is no signing request; nothing was changed. To send \
                 a request to a CA yourself, add --no-issuer"
            )));
        }
        if let Some((path, request)) =
            file_to_write(&self.out).zip(requested.signing_request.as_mut())
        {
            guarded_fs::write(path, &request).map_err(|error| {
                let path = path.display();
                CommandError::failed(format!(
                    "could not write {path}: {error}; repeat the command"
                ))
            })?;
            if !session.is_json() {
                request.clear();
            }
        }
        written(session, name, &requested)
    }
}

impl Renew {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let client = session.connect().await?;
        let renewed = client.certificates().renew(&self.name, &self.note).await?;
        written(session, &self.name, &renewed)
    }
}

pub(crate) fn parse_validity(text: &str) -> Result<Duration, String> {
    duration::nonzero(duration::parse_up_to(text, 825)?)
}
