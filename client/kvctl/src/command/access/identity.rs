//! `identity`: certificates of services and people.

mod certificates;
mod issue;
mod revoke;
mod token;
mod waiting;

use clap::Subcommand;
use holdfast_client::{AccessIdentity, Client, Timestamp};
use serde_json::{Value as Json, json};

use crate::{
    convert::{
        arguments::{only_named, parse_identity},
        time,
    },
    error::CommandError,
    session::Session,
};

/// Issue, list and revoke client certificates, create tokens, and admit machines
#[derive(Debug, clap::Args)]
#[command(arg_required_else_help = true)]
pub(crate) struct Identity {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Show all identities and when their certificates were issued, expire or were revoked
    #[command(visible_alias = "show")]
    List {
        /// Only this identity [default: all]
        #[arg(value_parser = parse_identity)]
        identity: Option<String>,
    },
    Issue(issue::Issue),
    Token(token::Token),
    /// Show the machines that wait for their admission, because their name is taken or their certificate is too old
    Waiting,
    /// Give a waiting machine the name that it asks for, with the roles of that name
    ///
    /// A machine with a new key replaces the earlier machine: all other certificates of the name are revoked, and the name
    /// can no longer reveal secrets below escrow/NAME/. A machine whose certificate has expired just continues.
    Admit(waiting::Selection),
    /// Refuse a waiting machine. It stops asking, and is no longer reported
    Reject(waiting::Selection),
    /// Show the certificates of an identity, with their ids
    Certificates {
        /// Name of the identity
        #[arg(value_parser = parse_identity)]
        identity: String,
    },
    /// Revoke an identity permanently: its certificates are rejected and its roles removed
    ///
    /// It then counts the secrets that the identity knows, and names the certificates that it has issued or enrolled for others.
    ///
    /// With --certificate, the identity keeps its name and roles, and can get a new certificate.
    Revoke {
        /// Name of the identity
        #[arg(value_parser = parse_identity)]
        identity: String,
        /// Revoke only the certificate with this id (`kvctl identity certificates`), or `all` that it has now
        #[arg(long, value_name = "ID", value_parser = certificates::Selected::parse)]
        certificate: Option<certificates::Selected>,
        /// Do not ask for confirmation
        #[arg(long)]
        yes: bool,
    },
}

impl Identity {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        match self.action {
            Action::List { identity } => {
                list(session, &session.connect().await?, identity.as_deref()).await
            }
            Action::Issue(command) => command.run(session).await,
            Action::Token(command) => command.run(session).await,
            Action::Waiting => waiting::list(session).await,
            Action::Admit(selection) => selection.decide(session, true).await,
            Action::Reject(selection) => selection.decide(session, false).await,
            Action::Certificates { identity } => certificates::list(session, &identity).await,
            Action::Revoke {
                identity,
                certificate,
                yes,
            } => match certificate {
                Some(selected) => certificates::revoke(session, &identity, selected, yes).await,
                None => revoke::run(session, &identity, yes).await,
            },
        }
    }
}

/// Parses the id of a token or certificate.
fn parse_id(text: &str) -> Result<u64, String> {
    let id = u64::from_str_radix(text, 16)
        .ok()
        .filter(|_| text.len() == 16);
    id.ok_or_else(|| "an id has 16 hexadecimal digits".to_owned())
}

async fn list(session: &Session, client: &Client, name: Option<&str>) -> Result<(), CommandError> {
    let identities = client.access().identities().await?;
    let identities = only_named("identity", identities, name, |one| &one.identity)?;
    if session.is_json() {
        let identities: Vec<Json> = identities.iter().map(identity_json).collect();
        return session.output.json(&json!({ "identities": identities }));
    }
    let shown = |at: Option<Timestamp>| at.map_or_else(String::new, time::short);
    let rows = identities.iter().map(|known| {
        [
            known.identity.clone(),
            shown(known.issued_at),
            shown(known.expires_at),
            shown(known.revoked_at),
        ]
    });
    let headings = ["IDENTITY", "ISSUED (UTC)", "EXPIRES (UTC)", "REVOKED (UTC)"];
    session.output.rows(headings, rows.collect())
}

fn identity_json(known: &AccessIdentity) -> Json {
    json!({
        "identity": known.identity,
        "issued_at": known.issued_at,
        "expires_at": known.expires_at,
        "revoked_at": known.revoked_at,
    })
}
