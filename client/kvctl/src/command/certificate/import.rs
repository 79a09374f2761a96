//! `certificate import`: stores a certificate with its key, or the answer to a signing request.

use std::path::PathBuf;

use holdfast_client::certificates::{
    CertificateChain, CertificateError, CertificateFile, CertificateName, CertificatePurpose,
    KeyUri,
};
use zeroize::Zeroizing;

use super::{failed, parse_name, written};
use crate::{
    convert::arguments::ArgExt as _,
    error::CommandError,
    plaintext::{self, SecretArgument},
    prompt::Prompt,
    session::Session,
};

/// Store a certificate with its chain and private key
///
/// Reads PEM, DER, PKCS#7 (.p7b) and PKCS#12 (.pfx, .p12). After `kvctl certificate request`, the CA's answer is enough:
/// the private key is already in the cluster.
#[derive(Debug, clap::Args)]
pub(crate) struct Import {
    /// Name of the certificate
    #[arg(value_parser = parse_name)]
    name: CertificateName,

    /// File with the certificate; repeat the option if chain or private key are in files of their own
    #[arg(long, value_name = "FILE", required = true)]
    file: Vec<PathBuf>,

    /// Where a security module that every host can reach has the private key, such as
    /// "pkcs11:token=shop;object=web"; library and PIN belong to the services
    #[arg(long, value_name = "URI")]
    key_uri: Option<SecretArgument>,

    /// File with the password of a PKCS#12 file or private key; you are asked for it at a terminal
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,

    /// What it is for: tls, encryption, signing or ca [default: as before, or tls]
    #[arg(long, value_name = "PURPOSE")]
    purpose: Option<CertificatePurpose>,

    /// The files contain CAs that services trust, and no private key
    #[arg(long, conflicts_with_all = ["key_uri", "purpose"])]
    trust: bool,

    /// Encrypt with this private key even if it was retired or destroyed
    #[arg(long)]
    force: bool,

    /// Note that is stored in the certificate's history, not encrypted
    #[arg(long, optional_text())]
    note: String,
}

impl Import {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        // Not parsed by clap, which would repeat an invalid value with its PIN.
        let key_uri = self
            .key_uri
            .as_ref()
            .map(|uri| uri.as_str().parse::<KeyUri>());
        let key_uri = key_uri.transpose();
        let key_uri = key_uri.map_err(|error| CommandError::usage(error.to_string()))?;
        let file = self.read()?;
        if key_uri.is_some() && file.key.is_some() {
            return Err(CommandError::failed(
                "the files contain a private key, but --key-uri names one in a security module; use one of them",
            ));
        }
        if self.trust && file.key.is_some() {
            return Err(CommandError::failed(
                "the files contain a private key, but --trust stores only certificates; leave out one of them",
            ));
        }
        let client = session.connect().await?;
        let certificates = client.certificates().danger_reuse_retired_keys(self.force);
        let result = if self.trust {
            certificates
                .import_trusted(&self.name, &file.certificates, &self.note)
                .await
        } else if file.key.is_some() {
            let certificate = file.into_certificate().map_err(failed)?;
            certificates
                .import(&self.name, &certificate, self.purpose, &self.note)
                .await
        } else {
            let are_cas = file.certificates.iter().all(|one| {
                CertificateChain::new(vec![one.clone()], None).is_ok_and(|one| one.info().is_ca)
            });
            let chain = CertificateChain::new(file.certificates, None).map_err(|error| match error {
                CertificateError::Chain { .. } if are_cas => CommandError::failed("the files contain several CAs; add --trust to store them as CAs that services trust"),
                error => failed(error),
            })?;
            match &key_uri {
                Some(key) => {
                    certificates
                        .import_external(&self.name, &chain, key, self.purpose, &self.note)
                        .await
                }
                None => {
                    certificates
                        .complete(&self.name, &chain, self.purpose, &self.note)
                        .await
                }
            }
        };
        written(session, &self.name, &result?)
    }

    /// All files together. The parts of a certificate are often in several.
    fn read(&self) -> Result<CertificateFile, CommandError> {
        let mut password = match &self.password_file {
            Some(path) => Some(plaintext::read_password(path)?),
            None => None,
        };
        let mut all = CertificateFile::default();
        for path in &self.file {
            let bytes = plaintext::read_file(path)?;
            let read = |password: Option<&Zeroizing<String>>| {
                CertificateFile::read(bytes.expose(), password.map(|password| password.as_str()))
            };
            let mut file = read(password.as_ref());
            if let (Err(error), None) = (&file, &password)
                && error.needs_password()
                && let Some(prompt) = Prompt::detect()
            {
                let typed = prompt.ask_secret(&format!("Password of {}: ", path.display()))?;
                let typed = String::from_utf8(typed.to_vec()).map_err(|_| not_text())?;
                password = Some(Zeroizing::new(typed));
                file = read(password.as_ref());
            }
            let file = file.map_err(|error| {
                let option = if error.needs_password() {
                    " with --password-file"
                } else {
                    ""
                };
                CommandError::failed(format!("{}: {error}{option}", path.display()))
            })?;
            all.certificates.extend(file.certificates);
            let keys = all.key.as_ref().zip(file.key.as_ref());
            if keys.is_some_and(|(one, other)| one.public_key() != other.public_key()) {
                return Err(CommandError::failed(
                    "the files contain several private keys; nothing was imported, name the files of one \
                     certificate only",
                ));
            }
            all.key = all.key.or(file.key);
        }
        Ok(all)
    }
}

fn not_text() -> CommandError {
    CommandError::failed("the password is not text; nothing was imported")
}
