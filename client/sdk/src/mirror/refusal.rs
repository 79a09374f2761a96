//! The secrets that a mirror does without, with [`crate::Client::skipping_refused_secrets`].

use std::sync::Arc;

use holdfast_proto::Key;
use imbl::OrdMap;

use super::Mirror;
use crate::{Entry, ReadError, Reason};

/// Why a mirror does without a version of a secret.
#[derive(Clone, Debug)]
pub(crate) struct Refusal {
    pub(super) entry: Arc<Entry>,
    pub(super) cause: Cause,
    message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    Destroyed,
    /// Until the policy changes.
    Denied,
    /// One node denies it, or the cache lacks it. Only a quorum can deny access.
    Unconfirmed,
}

pub(crate) type Refusals = OrdMap<Key, Refusal>;

impl Refusal {
    /// `None` if the error may pass by itself.
    pub(super) fn of(entry: Arc<Entry>, error: &ReadError, has_quorum: bool) -> Option<Self> {
        let (cause, message) = match error {
            ReadError::Denied { message } if has_quorum => (Cause::Denied, message),
            ReadError::Denied { message } => (Cause::Unconfirmed, message),
            ReadError::Refused {
                reason: Reason::Destroyed,
                message,
            } => (Cause::Destroyed, message),
            _ => return None,
        };
        Some(Self {
            entry,
            cause,
            message: message.clone(),
        })
    }

    pub(super) fn not_cached(entry: Arc<Entry>) -> Self {
        Self {
            message: format!(
                "the cache lacks {}, which was denied, destroyed or not in use",
                entry.key
            ),
            cause: Cause::Unconfirmed,
            entry,
        }
    }

    pub(crate) fn error(&self) -> ReadError {
        let message = self.message.clone();
        match self.cause {
            Cause::Destroyed => ReadError::Refused {
                reason: Reason::Destroyed,
                message,
            },
            Cause::Denied => ReadError::Denied { message },
            Cause::Unconfirmed => ReadError::Refused {
                reason: Reason::NoQuorum,
                message: format!("{message} (no quorum responds to confirm that)"),
            },
        }
    }
}

impl Mirror {
    /// Returns why the mirror lacks a secret. Only the mirror of a client from
    /// [`crate::Client::skipping_refused_secrets`] does without secrets.
    pub fn refusal(&self) -> Option<ReadError> {
        let refused = self.shared.refused.load();
        let confirmed = refused.values().find(|it| it.cause != Cause::Unconfirmed);
        confirmed.map(Refusal::error)
    }

    /// Why it does without this version of a secret. For the agent.
    #[doc(hidden)]
    pub fn refusal_of(&self, entry: &Entry) -> Option<ReadError> {
        self.snapshot().secrets.refusal(entry).map(Refusal::error)
    }

    /// Whether a quorum has denied a secret.
    pub(crate) fn is_secret_denied(&self, key: &Key) -> bool {
        let refused = self.shared.refused.load();
        refused.get(key).is_some_and(|it| it.cause == Cause::Denied)
    }

    /// Why it lacks one of these secrets, although no quorum has denied it.
    pub(crate) fn unconfirmed_refusal(&self, keys: &[Key]) -> Option<ReadError> {
        let refused = self.shared.refused.load();
        let mut refusals = keys.iter().filter_map(|key| refused.get(key));
        refusals
            .find(|it| it.cause == Cause::Unconfirmed)
            .map(Refusal::error)
    }
}
