//! `certificate rollback` and `revoke`: earlier versions.

use holdfast_client::{
    Revision,
    certificates::{CertificateName, CertificateVersion},
};

use super::{parse_fingerprint, parse_name, written};
use crate::{convert::arguments::ArgExt as _, error::CommandError, prompt, session::Session};

/// Use an earlier version of a certificate again, with its key and settings
///
/// The keys of all versions of an encryption certificate stay.
#[derive(Debug, clap::Args)]
pub(crate) struct Rollback {
    /// Name of the certificate
    #[arg(value_parser = parse_name)]
    name: CertificateName,

    /// SHA-256 of the version, or its first characters [default: the version before the last change]
    #[arg(value_parser = parse_fingerprint)]
    fingerprint: Option<String>,

    /// Use the version of this revision
    #[arg(long, value_name = "REVISION", conflicts_with = "fingerprint")]
    to: Option<std::num::NonZeroU64>,

    /// Encrypt with this private key even if it was retired or destroyed
    #[arg(long)]
    force: bool,

    /// Note that is stored in the history
    #[arg(long, optional_text())]
    note: String,
}

/// Revoke certificates that the service CA has issued
///
/// A new version with a new key replaces a revoked one that is in use. Agents install the revocation list with the CA.
/// Needs the right to write certificates/service-ca/.
#[derive(Debug, clap::Args)]
pub(crate) struct Revoke {
    /// Name of the certificate
    #[arg(value_parser = parse_name)]
    name: CertificateName,

    /// SHA-256 of one version, or its first characters [default: all versions that the history has]
    #[arg(value_parser = parse_fingerprint)]
    fingerprint: Option<String>,

    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,

    /// Note that is stored in the history
    #[arg(long, optional_text())]
    note: String,
}

impl Rollback {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let at = self
            .to
            .and_then(|to| Revision::new(to.get()))
            .map(CertificateVersion::At);
        let version = self.fingerprint.map(CertificateVersion::Fingerprint).or(at);
        let certificates = session.connect().await?.certificates();
        written(
            session,
            &self.name,
            &certificates
                .danger_reuse_retired_keys(self.force)
                .rollback(&self.name, version, &self.note)
                .await?,
        )
    }
}

impl Revoke {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let which = self
            .fingerprint
            .as_ref()
            .map_or("all versions".to_owned(), |start| {
                format!("the version {start}")
            });
        prompt::confirm_unless(
            self.yes,
            &format!("Revoke {which} of {}? This cannot be undone.", self.name),
        )?;
        let version = self.fingerprint.map(CertificateVersion::Fingerprint);
        let certificates = session.connect().await?.certificates();
        let revoked = certificates.revoke(&self.name, version, &self.note).await?;
        if !session.is_json() {
            session
                .output
                .info(format_args!("revoked {which} of {}", self.name));
        }
        written(session, &self.name, &revoked)
    }
}
