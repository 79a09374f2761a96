//! `alert set`: adds or replaces a receiver.

use std::path::PathBuf;

use holdfast_client::{AlertError, AlertReceiver, ReceiverKind, ReceiverName, WriteError};

use super::{done, one_of};
use crate::{error::CommandError, plaintext, session::Session};

/// Add or replace a receiver; one with credentials is stored as a secret
#[derive(Debug, clap::Args)]
pub(crate) struct Set {
    /// Name of the receiver
    name: ReceiverName,

    /// Protocol and format
    #[arg(value_parser = one_of(ReceiverKind::ALL, ReceiverKind::as_str))]
    kind: ReceiverKind,

    /// URL, or the name of a command in alert-commands.toml of the nodes. For e-mail: smtp://HOST (STARTTLS),
    /// smtps://HOST (TLS) or smtp+plain://HOST
    #[arg(required_unless_present = "url_file")]
    target: Option<String>,

    /// File with a URL that must stay secret, as those of Slack and Teams
    #[arg(long, value_name = "FILE", conflicts_with = "target")]
    url_file: Option<PathBuf>,

    /// User for SMTP, or for HTTP basic authentication
    #[arg(long, requires = "password_file")]
    user: Option<String>,

    /// File with the user's password; without --user, with an HTTP bearer token
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,

    /// CAs, or the receiver's own certificate (PEM), to trust instead of the CAs of the nodes' systems
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,

    /// Sender of e-mails
    #[arg(long, value_name = "ADDRESS", required_if_eq("kind", "email"))]
    from: Option<String>,

    /// Recipients of e-mails
    #[arg(
        long,
        value_name = "ADDRESS",
        value_delimiter = ',',
        required_if_eq("kind", "email")
    )]
    to: Vec<String>,
}

impl Set {
    pub(super) async fn create(self, session: &Session) -> Result<(), CommandError> {
        let (name, receiver) = self.receiver(session)?;
        let alerts = session.connect().await?.alerts();
        match alerts.create_receiver(&name, &receiver).await {
            Err(AlertError::Write(WriteError::Conflict { .. })) => {
                return Err(CommandError::exists("alert", &name, "set"));
            }
            created => created?,
        }
        report(session, &name, &receiver)
    }

    pub(super) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let (name, receiver) = self.receiver(session)?;
        let alerts = session.connect().await?.alerts();
        alerts.set_receiver(&name, &receiver).await?;
        report(session, &name, &receiver)
    }

    fn receiver(self, session: &Session) -> Result<(ReceiverName, AlertReceiver), CommandError> {
        let mut receiver = AlertReceiver::new(self.kind, self.target.unwrap_or_default());
        if let Some(path) = &self.url_file {
            receiver.target = plaintext::read_password(path)?.trim().to_owned();
            receiver.secret_url = true;
        } else if receiver.is_secret() {
            session.output.warn("this URL may be a credential, and is now in the shell's history; prefer --url-file");
        }
        if let Some(path) = &self.password_file {
            receiver.password = Some(plaintext::read_password(path)?.to_string());
        }
        if let Some(path) = &self.ca_file {
            let pem = plaintext::read_file(path)?;
            receiver.ca = Some(String::from_utf8_lossy(pem.expose()).replace('\u{feff}', ""));
        }
        (receiver.user, receiver.from, receiver.to) = (self.user, self.from, self.to);
        Ok((self.name, receiver))
    }
}

fn report(
    session: &Session,
    name: &ReceiverName,
    receiver: &AlertReceiver,
) -> Result<(), CommandError> {
    let what = format!("is set: {receiver}; try it with `kvctl alert test {name}`");
    done(session, name, &what)
}
