//! `enroll`: this machine gets an identity with a token.

use std::{fs, path::PathBuf};

use holdfast_client::identity::Enrolment;
use holdfast_os::guarded_fs;
use serde_json::json;

use crate::{
    convert::{arguments::parse_identity, time},
    error::CommandError,
    plaintext::{self, SecretArgument},
    session::Session,
};

/// Get an identity with a token of `kvctl identity token`, and create a context file for use with --context
///
/// Needs no context. The private key is created on this machine and is not sent anywhere. After an interruption,
/// repeat the command: it uses the token once. Also repeat it after an administrator has admitted this machine under a
/// name that was taken. If the context exists and its certificate has expired, it gets a new certificate.
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("source").required(true))]
pub(crate) struct Enroll {
    /// The token, or - to read it from standard input. Other users of this machine can see arguments
    #[arg(long, value_name = "TOKEN", group = "source")]
    token: Option<SecretArgument>,
    /// File with the token
    #[arg(long, value_name = "FILE", group = "source")]
    token_file: Option<PathBuf>,
    /// Name of the identity [default: the one that the token was made for, or else the host name]
    #[arg(long, value_parser = parse_identity)]
    name: Option<String>,
    /// Folder for the context file, certificates and key [default: the identity's name]
    #[arg(long, value_name = "FOLDER")]
    out: Option<PathBuf>,
}

impl Enroll {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let enrolment = match (
            &self.token_file,
            self.token.as_ref().map(SecretArgument::as_str),
        ) {
            (Some(file), _) => Enrolment::from_file(file)?,
            (_, Some("-")) => {
                Enrolment::new(&String::from_utf8_lossy(plaintext::read_input()?.expose()))?
            }
            (_, text) => Enrolment::new(text.unwrap_or_default())?,
        };
        let identity = parse_identity(self.name.as_deref().unwrap_or(enrolment.name()))
            .map_err(|why| CommandError::usage(format!("{why}; choose one with --name")))?;
        let name = identity.trim_start_matches("client/");
        let folder = self.out.unwrap_or_else(|| name.into());
        let (path, existed) = (folder.join(format!("{name}.toml")), folder.exists());
        let enrolment = enrolment
            .with_name(name)
            .with_timeout(session.common.timeout);
        let enrolled = match enrolment.renew_context(&path).await? {
            Some(renewed) => Ok(renewed),
            None => enrolment.write_context(&path).await,
        };
        let enrolled = enrolled.inspect_err(|_| {
            // Only if it is empty: the next attempt needs a key in it.
            if !existed {
                drop(guarded_fs::entry(&folder).and_then(fs::remove_dir));
            }
        })?;
        let identity = enrolled.identity;
        if session.is_json() {
            return session.output.json(&json!({
                "identity": identity,
                "context": path,
                "expires_at": enrolled.expires_at,
                "granted": enrolled.roles,
            }));
        }
        session.output.line(path.display())?;
        session.output.info(format_args!(
            "{identity} is valid until {} UTC, with the roles {}",
            time::short(enrolled.expires_at),
            enrolled.roles.join(", ")
        ));
        Ok(())
    }
}
