//! Why a request is not forwarded, and the error that the caller receives.

use holdfast_proto::{Key, KeyRange, reason::Reason};
use tonic::Status;

use super::grants::AuthenticatedPeer;

/// Why a request is not forwarded.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::socket) enum Denial {
    /// No entry in the settings allows the access.
    NotAllowed { kind: AccessKind, range: KeyRange },
    /// Only operators may use the method; with a description of what it manages.
    OperatorsOnly(&'static str),
    /// The request is malformed.
    Invalid(&'static str),
    /// The request has fields that this agent cannot check.
    UnknownFields,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::socket) enum AccessKind {
    Read,
    Write,
    Reveal,
}

impl Denial {
    pub(in crate::socket) fn status(&self, caller: &AuthenticatedPeer) -> Status {
        let peer = &caller.peer;
        let denied = |message| Reason::NotAllowed.status(message);
        match self {
            Self::NotAllowed { kind, range } => {
                let (verb, advice) = match kind {
                    AccessKind::Read => ("read", "a prefix that contains it"),
                    _ if super::grants::is_named_key(range) => (
                        "use the named key",
                        "`all = true`, or give it a token in [vault]",
                    ),
                    AccessKind::Write => ("write", "a prefix that contains it and `write = true`"),
                    AccessKind::Reveal => {
                        ("reveal", "a prefix that contains it and `reveal = true`")
                    }
                };
                denied(format!(
                    "{peer} may not {verb} {} through the agent of this node; nothing was done. Add a \
                     [[socket.allow]] to the agent's settings for this user, with {advice}",
                    shown(range)
                ))
            }
            Self::OperatorsOnly(subject) => denied(format!(
                "{peer} may not use {subject} through the agent of this node; nothing was done. Add a \
                 [[socket.allow]] with `all = true` to the agent's settings, or use a context that connects to \
                 the servers directly"
            )),
            Self::Invalid(why) => Reason::Invalid.status(*why),
            Self::UnknownFields => Reason::Invalid.status(
                "the request has fields that the agent of this node does not know, so it cannot be authorized; \
                 update kvagent",
            ),
        }
    }
}

/// The error for a caller without any entry in the settings.
pub(in crate::socket) fn no_access(caller: &AuthenticatedPeer) -> Status {
    let message = format!(
        "{} has no access to the agent of this node; nothing was done. Add a [[socket.allow]] with {} and \
         prefixes to the agent's settings, and restart the agent",
        caller.peer,
        caller.peer.as_setting()
    );
    Reason::NotAllowed.status(message)
}

/// A range as text for messages.
pub(in crate::socket) fn shown(range: &KeyRange) -> String {
    let start = match Key::new(range.start().clone()) {
        Ok(key) => key.to_string(),
        Err(_) if range.start().is_empty() => String::new(),
        Err(_) => "an invalid key".to_owned(),
    };
    if range.as_single().is_some() {
        return start;
    }
    match *range == KeyRange::prefix(range.start().clone()) {
        true if start.is_empty() => "every key".to_owned(),
        true => format!("the keys with the prefix {start}"),
        false => format!("the range from {start}"),
    }
}
