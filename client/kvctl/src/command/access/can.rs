//! `can` and `whoami`: what the access policy says about one identity.

use std::process::ExitCode;

use holdfast_client::{AccessDecision, Capability, Key, KeyRange};
use serde_json::json;

use crate::{
    convert::{arguments::parse_identity, text::escape},
    error::CommandError,
    session::Session,
};

/// Show whether an identity is allowed to do something, and which rule decides
///
/// Exits with 0 if it is allowed and with 1 if not. Everyone may ask about their own identity;
/// administrators may ask about any.
#[derive(Debug, clap::Args)]
pub(crate) struct Can {
    /// Name of the identity, or `me` for your own
    #[arg(value_parser = parse_who)]
    who: String,
    /// Capability: list, read, reveal, write, create, delete, lock or admin:NAME
    #[arg(value_name = "DO")]
    capability: Capability,
    /// Key, or PREFIX/ for all keys with that prefix [default: every key]
    #[arg(value_name = "WHAT")]
    what: Option<String>,
}

impl Can {
    pub(crate) async fn run(self, session: &Session) -> Result<ExitCode, CommandError> {
        let range = range(self.capability, self.what.as_deref())?;
        let client = session.connect().await?;
        let access = client.access();
        let decision = access
            .can(self.who.as_str(), self.capability, range)
            .await?;
        self.print(session, &decision)?;
        Ok(if decision.allowed {
            ExitCode::SUCCESS
        } else {
            ExitCode::from(1)
        })
    }

    fn print(&self, session: &Session, decision: &AccessDecision) -> Result<(), CommandError> {
        if session.is_json() {
            let by = decision.by.as_ref();
            return session.output.json(&json!({
                "identity": decision.identity,
                "capability": self.capability.as_str(),
                "what": self.what,
                "allowed": decision.allowed,
                "by": by.map(|by| json!({
                    "role": by.role, "place": u64::from(by.place) + 1, "rule": by.text,
                })),
                "reason_required": decision.reason_required,
                "revoked": decision.revoked,
            }));
        }
        let capability = self.capability;
        let action = match &self.what {
            _ if capability.is_admin() => format!("use {capability}"),
            None => format!("{capability} every key"),
            Some(what) if what.ends_with('/') => format!("{capability} all of {what}"),
            Some(what) => format!("{capability} {what}"),
        };
        let (answer, may) = if decision.allowed {
            ("yes", "is allowed to")
        } else {
            ("no", "is not allowed to")
        };
        let why = match &decision.by {
            _ if decision.revoked => "the identity is revoked".to_owned(),
            Some(by) => escape(&by.to_string()),
            None => "no rule allows it".to_owned(),
        };
        let reason = if decision.reason_required {
            ", if a reason is given"
        } else {
            ""
        };
        session.output.line(format_args!(
            "{answer}: {} {may} {action}{reason}: {why}",
            decision.identity
        ))
    }
}

pub(crate) async fn whoami(session: &Session) -> Result<(), CommandError> {
    let client = session.connect().await?;
    let identity = client
        .access()
        .can("", Capability::List, Some(KeyRange::all()))
        .await?
        .identity;
    let cluster = client.cluster_name();
    if session.is_json() {
        return session
            .output
            .json(&json!({ "identity": identity, "cluster": cluster }));
    }
    session.output.line(identity)?;
    session
        .output
        .info("`kvctl can me read KEY` shows whether you may read a key");
    Ok(())
}

/// The keys that a question is about: a key, a prefix that ends with `/`, or all of them.
pub(crate) fn range(
    capability: Capability,
    what: Option<&str>,
) -> Result<Option<KeyRange>, CommandError> {
    match (what, capability.is_admin()) {
        (None, true) => Ok(None),
        (Some(_), true) => Err(CommandError::usage(format!(
            "{capability} does not apply to keys; leave out the key"
        ))),
        (None, false) => Ok(Some(KeyRange::all())),
        (Some(prefix), false) if prefix.ends_with('/') => Ok(Some(KeyRange::prefix(prefix))),
        (Some(key), false) => {
            let key = Key::try_from(key);
            let key = key.map_err(|error| CommandError::usage(error.to_string()))?;
            Ok(Some(KeyRange::single(&key)))
        }
    }
}

/// The name of the identity; empty for the caller's own.
fn parse_who(text: &str) -> Result<String, String> {
    match text {
        "me" => Ok(String::new()),
        name => parse_identity(name),
    }
}
