//! Rules in text form: `CAPABILITY[,CAPABILITY…][+reason]:PREFIX` for keys, or `admin:…` names without a prefix
//! (`admin:*` for all of them). `read,write:app/` applies to keys that begin with `app/`, and `read:` to all keys.
//! `read:app` allows the key `app`, its overrides and `app/`, and `read:app*` all keys that begin with `app`. A denial always
//! applies to all keys that begin with its prefix. In a prefix, `{identity}` stands for the name of the caller.

mod scope;

use std::{fmt, str::FromStr};

use bytes::Bytes;

use super::{Capabilities, Capability};
use crate::{limits, v1};

/// A rule of a role, which allows or denies capabilities on the keys with a prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rule {
    deny: bool,
    capabilities: Capabilities,
    prefix: Bytes,
    reason_required: bool,
}

/// Why a rule is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RuleError {
    /// The rule names an unknown capability.
    #[error(
        "{0:?} is not a capability; use list, read, reveal, write, create, delete, lock, admin:members, \
         admin:policy, admin:keyring, admin:backup, admin:audit or admin:history"
    )]
    Capability(String),
    /// The rule has no capability.
    #[error("a rule needs a capability, as in read:app/")]
    NoCapability,
    /// A rule for keys has no prefix.
    #[error("a rule about keys needs a prefix, as in read:app/ (or read: for every key)")]
    NoPrefix,
    /// The rule combines admin capabilities with others, or with a prefix.
    #[error("admin capabilities have no prefix and need a rule of their own")]
    AdminWithKeys,
    /// The prefix is longer than any key.
    #[error("the prefix of the rule is longer than the maximum key length")]
    PrefixTooLong,
    /// The rule has `+reason` without `reveal`, or is a deny rule with `+reason`.
    #[error("+reason is only valid in rules that allow reveal")]
    ReasonWithoutReveal,
    /// The rule begins with neither `allow` nor `deny`.
    #[error("a rule begins with allow or deny, as in allow read:app/")]
    Effect,
    /// `create` is denied, but not `write`, which would still allow it.
    #[error("create cannot be denied alone, because write includes it; deny write")]
    DeniedCreate,
}

impl Rule {
    /// Creates a valid rule. Admin capabilities cannot be combined with others and have no prefix.
    pub fn new(
        deny: bool,
        capabilities: Capabilities,
        prefix: Bytes,
        reason_required: bool,
    ) -> Result<Self, RuleError> {
        let admin = capabilities.iter().filter(|one| one.is_admin()).count();
        if capabilities.is_empty() {
            return Err(RuleError::NoCapability);
        }
        if admin > 0 && (admin < capabilities.iter().count() || !prefix.is_empty()) {
            return Err(RuleError::AdminWithKeys);
        }
        if prefix.len() > limits::KEY_BYTES {
            return Err(RuleError::PrefixTooLong);
        }
        if reason_required && (deny || !capabilities.contains(Capability::Reveal)) {
            return Err(RuleError::ReasonWithoutReveal);
        }
        if deny
            && capabilities.contains(Capability::Create)
            && !capabilities.contains(Capability::Write)
        {
            return Err(RuleError::DeniedCreate);
        }
        Ok(Self {
            deny,
            capabilities,
            prefix,
            reason_required,
        })
    }

    /// Parses the text of a rule after `allow` or `deny`, such as `read,write:app/`.
    pub fn parse(deny: bool, text: &str) -> Result<Self, RuleError> {
        if text.starts_with(ADMIN) {
            let capabilities = match text {
                ADMIN_ALL => Capabilities::admin(),
                _ => parse_capabilities(text)?,
            };
            return Self::new(deny, capabilities, Bytes::new(), false);
        }
        let (capabilities, prefix) = text.split_once(':').ok_or(RuleError::NoPrefix)?;
        let (capabilities, reason_required) = match capabilities.strip_suffix(REASON) {
            Some(capabilities) => (capabilities, true),
            None => (capabilities, false),
        };
        let prefix = Bytes::copy_from_slice(prefix.as_bytes());
        Self::new(
            deny,
            parse_capabilities(capabilities)?,
            prefix,
            reason_required,
        )
    }

    /// Whether the rule denies access.
    pub fn is_deny(&self) -> bool {
        self.deny
    }

    /// The capabilities that the rule allows or denies.
    pub fn capabilities(&self) -> Capabilities {
        self.capabilities
    }

    /// The text after the colon, with its final `*` if it has one. An empty prefix selects all keys.
    pub fn prefix(&self) -> &Bytes {
        &self.prefix
    }

    /// The prefix for the identity with this name.
    pub fn prefix_for(&self, name: &str) -> Bytes {
        with_name(&self.prefix, name)
    }

    /// Whether the prefix contains `{identity}`.
    #[doc(hidden)]
    pub fn has_identity(&self) -> bool {
        std::str::from_utf8(&self.prefix).is_ok_and(|prefix| prefix.contains(IDENTITY))
    }

    /// Whether `reveal` requires a reason.
    pub fn is_reason_required(&self) -> bool {
        self.reason_required
    }

    /// Converts to the wire format.
    pub fn to_wire(&self) -> v1::AccessRule {
        let capabilities = self.capabilities.iter().map(|one| one.to_wire().into());
        v1::AccessRule {
            deny: self.deny,
            capabilities: capabilities.collect(),
            prefix: self.prefix.clone(),
            reason_required: self.reason_required,
        }
    }
}

impl TryFrom<v1::AccessRule> for Rule {
    type Error = RuleError;

    fn try_from(wire: v1::AccessRule) -> Result<Self, RuleError> {
        let capabilities = wire.capabilities.iter().map(|&number| {
            v1::Capability::try_from(number)
                .ok()
                .and_then(Capability::from_wire)
                .ok_or_else(|| RuleError::Capability(format!("number {number}")))
        });
        let capabilities = capabilities.collect::<Result<_, _>>()?;
        // Copied, because the message may share a larger buffer.
        let prefix = Bytes::copy_from_slice(&wire.prefix);
        Self::new(wire.deny, capabilities, prefix, wire.reason_required)
    }
}

/// Formats the rule as text, such as `allow read,list:app/`.
impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.deny { "deny " } else { "allow " })?;
        if self.capabilities == Capabilities::admin() {
            return f.write_str(ADMIN_ALL);
        }
        for (place, capability) in self.capabilities.iter().enumerate() {
            let separator = if place == 0 { "" } else { "," };
            write!(f, "{separator}{capability}")?;
        }
        if self.capabilities.iter().any(Capability::is_admin) {
            return Ok(());
        }
        if self.reason_required {
            f.write_str(REASON)?;
        }
        write!(f, ":{}", String::from_utf8_lossy(&self.prefix))
    }
}

/// Parses the text of a rule, such as `allow read,list:app/`.
impl FromStr for Rule {
    type Err = RuleError;

    fn from_str(text: &str) -> Result<Self, RuleError> {
        match text.split_once(' ') {
            Some(("allow", rest)) => Self::parse(false, rest),
            Some(("deny", rest)) => Self::parse(true, rest),
            _ => Err(RuleError::Effect),
        }
    }
}

/// An `{identity}` that would also match longer names stays as it is: earlier releases have accepted such rules, which matched
/// nothing.
fn with_name(prefix: &[u8], name: &str) -> Bytes {
    let ends_name = |c: char| !c.is_ascii_alphanumeric() && !"._-{".contains(c);
    let text = std::str::from_utf8(prefix).unwrap_or_default();
    let mut rests = text.split(IDENTITY).skip(1);
    if text.contains(IDENTITY) && rests.all(|rest| rest.starts_with(ends_name)) {
        text.replace(IDENTITY, name).into()
    } else {
        Bytes::copy_from_slice(prefix)
    }
}

fn parse_capabilities(text: &str) -> Result<Capabilities, RuleError> {
    text.split(',').map(Capability::from_str).collect()
}

const ADMIN: &str = "admin:";
const ADMIN_ALL: &str = "admin:*";
const IDENTITY: &str = "{identity}";
const REASON: &str = "+reason";
