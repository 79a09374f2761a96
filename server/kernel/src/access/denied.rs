//! Errors of requests that the policy denies.

use std::fmt;

use bytes::Bytes;
use holdfast_core::access::{Capability, Decision, Rights, Target};
use holdfast_model::{advice::rule_prefix, service::ServiceName};
use holdfast_proto::{Key, KeyRange, limits};
use tonic::Status;

use crate::{audit, context::findings::quoted, status::Reason};

/// A denied request. Nothing was changed.
#[derive(Debug, PartialEq, Eq)]
pub struct Denied {
    message: String,
    /// The key or the start of the range, for the audit log.
    target: Bytes,
}

impl Denied {
    fn new(target: &[u8], message: String) -> Self {
        let target = Bytes::copy_from_slice(&target[..target.len().min(limits::KEY_BYTES)]);
        Self { message, target }
    }

    /// Adds what the audit log needs to the error of an API.
    pub fn annotate(&self, status: Status) -> Status {
        audit::with_target(status, &self.target)
    }

    /// Creates the error from a decision of the policy.
    pub(super) fn by(
        author: &str,
        capability: Capability,
        target: Target<'_>,
        decision: &Decision<'_>,
    ) -> Self {
        let what = Action(capability, target);
        let key = match target {
            Target::Cluster => &[],
            Target::Key(key) => key,
            Target::Range(range) => range.start(),
        };
        Self::new(
            key,
            match decision.by {
                // Deny overrides allow.
                Some(rule) => format!(
                    "{author} may not {what}: {rule} denies it; nothing was changed, and no other role overrides it"
                ),
                None => format!(
                    "{author} may not {what}: no rule allows it; nothing was changed. An administrator can allow it with {}",
                    grant(author, &what.rule())
                ),
            },
        )
    }

    /// Creates the error for a method that the caller has no right to use on any key.
    pub(super) fn anywhere(author: &str, capabilities: &[&str]) -> Self {
        // The request has not been read. A rule for every key would be easy to paste, and grant too much. So would the right to
        // delete, where most requests only write.
        let advised = match capabilities {
            [.., "write", "delete"] => "write",
            _ => capabilities.last().copied().unwrap_or_default(),
        };
        let rule = format!("{advised}:PREFIX/");
        Self::new(
            b"",
            format!(
                "{author} may not {} anything: no rule allows it; nothing was changed. An administrator can allow it with {}",
                capabilities.join(" or "),
                grant(author, &rule)
            ),
        )
    }

    /// Creates the error for a revoked identity.
    pub fn revoked(author: &str, rights: &Rights) -> Self {
        Self::new(
            b"",
            if rights.is_only_certificate_revoked() {
                format!(
                    "this certificate of {author} was revoked; ask an administrator for a new one, or for a token"
                )
            } else {
                format!(
                    "{author} was revoked; ask an administrator for a certificate with another name"
                )
            },
        )
    }

    /// Creates the error for a put of an existing key by a caller who may only create it.
    pub(crate) fn replacing(author: &str, key: &[u8]) -> Self {
        Self::new(
            key,
            format!(
                "{author} may not replace {}: its rules allow only new keys; nothing was changed, use another key",
                DisplayKey(key)
            ),
        )
    }

    /// Creates the error for ending the lease under which a service runs.
    pub(super) fn holding(service: &ServiceName) -> Self {
        Self::new(
            service.holder_key().as_bytes(),
            format!(
                "the service {service} runs under this lease; nothing was changed, use `kvctl service move {service}`"
            ),
        )
    }

    /// What happened and how to solve it.
    pub fn message(&self) -> &str {
        &self.message
    }
}

impl From<Denied> for Status {
    fn from(denied: Denied) -> Self {
        denied.annotate(Reason::NotAllowed.status(denied.message()))
    }
}

/// A capability and its target, like `read app/db`.
struct Action<'a>(Capability, Target<'a>);

impl Action<'_> {
    /// The narrowest rule that allows it.
    fn rule(&self) -> String {
        let Self(capability, target) = self;
        let prefix: &[u8] = match target {
            _ if capability.is_admin() => return capability.to_string(),
            Target::Cluster => b"",
            Target::Key(key) if !key.contains(&b'*') => {
                return format!("{capability}:{}", String::from_utf8_lossy(key));
            }
            Target::Key(key) => key,
            Target::Range(range) => {
                let start = range.start();
                let covers =
                    |length: &usize| range.is_within(&KeyRange::prefix(start.slice(..*length)));
                &start[..(0..=start.len()).rev().find(covers).unwrap_or(0)]
            }
        };
        let prefix = rule_prefix(&String::from_utf8_lossy(prefix));
        format!("{capability}:{prefix}")
    }
}

/// The command that gives a rule to an identity.
fn grant(author: &str, rule: &str) -> String {
    let identity = author.strip_prefix("client/").unwrap_or(author);
    if identity.starts_with(holdfast_core::access::SIGN_IN_PREFIX) {
        let rule = quoted(rule);
        return format!(
            "`kvctl role change ROLE --allow {rule}`, for a role of this person's groups"
        );
    }
    format!(
        "`kvctl grant add {} --allow {}`",
        quoted(identity),
        quoted(rule)
    )
}

impl fmt::Display for Action<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(capability, target) = self;
        match target {
            Target::Cluster => {
                if capability.is_admin() {
                    write!(f, "act as {capability}")
                } else {
                    write!(f, "{capability} every key")
                }
            }
            Target::Key(key) => write!(f, "{capability} {}", DisplayKey(key)),
            Target::Range(range) => write!(f, "{capability} {}", format_range(range)),
        }
    }
}

/// Formats a range.
pub(super) fn format_range(range: &KeyRange) -> String {
    if let Some(key) = range.as_single() {
        return DisplayKey(key).to_string();
    }
    if *range == KeyRange::all() {
        return "every key".to_owned();
    }
    let start = range.start();
    if *range == KeyRange::prefix(start) {
        format!("the keys under {}", DisplayKey(start))
    } else {
        format!("the range from {}", DisplayKey(start))
    }
}

/// Formats a key that may be invalid.
struct DisplayKey<'a>(&'a [u8]);

impl fmt::Display for DisplayKey<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match Key::new(self.0) {
            Ok(key) => write!(f, "{key}"),
            Err(_) => f.write_str("an invalid key"),
        }
    }
}
