//! `grant`: the roles of identities.

use clap::Subcommand;
use holdfast_client::Client;
use serde_json::json;

use crate::{
    convert::arguments::{only_named, parse_identity},
    error::CommandError,
    session::Session,
};

/// Show or change the roles of identities
#[derive(Debug, clap::Args)]
#[command(arg_required_else_help = true)]
pub(crate) struct Grant {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Show all identities with their roles
    #[command(visible_alias = "show")]
    List {
        /// Only this identity [default: all]
        #[arg(value_parser = parse_identity)]
        identity: Option<String>,
    },
    /// Add roles to an identity
    Add(Change),
    /// Remove roles from an identity; open connections lose them immediately
    Remove(Change),
}

#[derive(Debug, clap::Args)]
struct Change {
    /// Name of the identity, as shown by `kvctl identity list`
    #[arg(value_parser = parse_identity)]
    identity: String,
    /// Names of the roles
    #[arg(required = true)]
    roles: Vec<String>,
}

impl Grant {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let client = session.connect().await?;
        match self.action {
            Action::List { identity } => list(session, &client, identity.as_deref()).await,
            Action::Add(change) => apply(session, &client, &change, true).await,
            Action::Remove(change) => apply(session, &client, &change, false).await,
        }
    }
}

async fn list(session: &Session, client: &Client, name: Option<&str>) -> Result<(), CommandError> {
    let grants = client.access().grants().await?;
    let grants = only_named("grant", grants, name, |one| &one.identity)?;
    if session.is_json() {
        let grants = grants
            .iter()
            .map(|grant| json!({ "identity": grant.identity, "roles": grant.roles }));
        let grants: Vec<_> = grants.collect();
        return session.output.json(&json!({ "grants": grants }));
    }
    let rows = grants
        .iter()
        .map(|grant| [grant.identity.clone(), grant.roles.join(", ")]);
    session.output.rows(["IDENTITY", "ROLES"], rows.collect())?;
    for (identity, explanation) in BUILT_IN {
        if grants.iter().any(|grant| grant.identity == *identity) {
            session
                .output
                .info(format_args!("{identity} is {explanation}"));
        }
    }
    Ok(())
}

/// Identities that exist in each new cluster and have no certificate.
const BUILT_IN: &[(&str, &str)] = &[
    (
        "client/embedded",
        "a program that runs a node in its own process; nobody can connect as it",
    ),
    (
        "client/etcd-plaintext",
        "every local user of an etcd port without TLS; off unless a node sets etcd_plaintext",
    ),
];

async fn apply(
    session: &Session,
    client: &Client,
    change: &Change,
    add: bool,
) -> Result<(), CommandError> {
    let named: Vec<&str> = change.roles.iter().map(String::as_str).collect();
    let (add, remove) = match add {
        true => (&named[..], &[][..]),
        false => (&[][..], &named[..]),
    };
    let access = client.access();
    let identity = change.identity.as_str();
    access.change_grant(identity, add, remove).await?;
    let grants = access.grants().await?;
    let now = grants.into_iter().find(|grant| grant.identity == identity);
    let roles = now.map(|grant| grant.roles).unwrap_or_default();
    if session.is_json() {
        let json = json!({ "identity": identity, "roles": roles });
        return session.output.json(&json);
    }
    session.output.info(match &roles[..] {
        [] => format!("{identity} has no roles"),
        roles => format!("{identity} has the roles {}", roles.join(", ")),
    });
    Ok(())
}
