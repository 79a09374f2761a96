//! `role`: named sets of access rules.

use clap::Subcommand;
use holdfast_client::{AccessRole, Client, Rule};
use serde_json::{Value as Json, json};

use crate::{
    convert::{arguments::only_named, text::count},
    error::CommandError,
    session::Session,
};

/// Show and change roles: sets of access rules that `kvctl grant` gives to identities
///
/// A rule is CAPABILITIES:PREFIX, such as read,write:app/ for all keys that begin with app/, or read: for
/// every key. Capabilities for keys are list, read (includes list), reveal (open secrets; reveal+reason
/// requires a reason), write, create (new keys only), delete and lock. In a prefix, {identity} stands for the
/// name of the caller, as in create:escrow/{identity}/. Capabilities without a prefix are admin:members,
/// admin:policy, admin:keyring, admin:backup, admin:audit, admin:history, and admin:* for all of them.
/// Access is denied by default, and deny rules override allow rules.
#[derive(Debug, clap::Args)]
#[command(arg_required_else_help = true)]
pub(crate) struct Role {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Show all roles and their rules, built-in roles first
    #[command(visible_alias = "show")]
    List {
        /// Only this role [default: all]
        name: Option<String>,
    },
    /// Create a role, or replace its rules; takes effect immediately
    #[command(
        after_help = "kvctl role set app --allow read,write,delete:app/ --deny read:app/keys/"
    )]
    Set {
        /// Name of the role: 1 to 63 characters of a-z, 0-9, '.', '_' and '-'
        name: String,
        /// Rule that allows access; repeat the option for several
        #[arg(long, value_name = "RULE", value_parser = allow)]
        allow: Vec<Rule>,
        /// Rule that denies access even if another rule allows it; repeat the option for several
        #[arg(long, value_name = "RULE", value_parser = deny)]
        deny: Vec<Rule>,
    },
    /// Delete a role that no identity has
    Remove {
        /// Name of the role
        name: String,
    },
}

impl Role {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let client = session.connect().await?;
        match self.action {
            Action::List { name } => list(session, &client, name.as_deref()).await,
            Action::Set { name, allow, deny } => {
                if allow.is_empty() && deny.is_empty() {
                    return Err(CommandError::usage(
                        "a role needs at least one rule, such as --allow read:app/",
                    ));
                }
                let rules: Vec<Rule> = allow.into_iter().chain(deny).collect();
                let number = rules.len() as u64;
                client.access().set_role(name.as_str(), rules).await?;
                let message = format!("{name} now has {}", count(number, "rule"));
                changed(session, &name, message)
            }
            Action::Remove { name } => {
                client.access().remove_role(name.as_str()).await?;
                changed(session, &name, format!("{name} was deleted"))
            }
        }
    }
}

async fn list(session: &Session, client: &Client, name: Option<&str>) -> Result<(), CommandError> {
    let roles = client.access().roles().await?;
    let roles = only_named("role", roles, name, |one| &one.name)?;
    if session.is_json() {
        let roles: Vec<Json> = roles.iter().map(role_json).collect();
        return session.output.json(&json!({ "roles": roles }));
    }
    // One row per rule; the role's name is in its first row.
    let rows = roles.iter().flat_map(|role| {
        let rules = role.rules.iter().enumerate();
        rules.map(|(place, rule)| {
            let first = place == 0;
            let name = if first { role.name.as_str() } else { "" };
            let from = match first && role.built_in {
                true => "built in",
                false => "",
            };
            [name.to_owned(), rule.to_string(), from.to_owned()]
        })
    });
    session.output.rows(["ROLE", "RULES", ""], rows.collect())
}

fn role_json(role: &AccessRole) -> Json {
    json!({
        "role": role.name,
        "built_in": role.built_in,
        "rules": role.rules.iter().map(ToString::to_string).collect::<Vec<_>>(),
    })
}

fn changed(session: &Session, name: &str, message: String) -> Result<(), CommandError> {
    if session.is_json() {
        return session.output.json(&json!({ "role": name }));
    }
    session.output.info(message);
    Ok(())
}

fn allow(text: &str) -> Result<Rule, String> {
    Rule::parse(false, text).map_err(|error| error.to_string())
}

fn deny(text: &str) -> Result<Rule, String> {
    Rule::parse(true, text).map_err(|error| error.to_string())
}
