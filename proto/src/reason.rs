//! Why a server refuses a request: a word for programs, and the gRPC code that comes with it.

use tonic::{Code, Status, metadata::MetadataValue};

use crate::log::v1::refusal;

/// Metadata that carries the [`Reason`].
pub const REASON: &str = "holdfast-reason";
/// Metadata that carries the revision that was found.
pub const FOUND: &str = "holdfast-found";
/// Metadata that carries the revision that was expected.
pub const EXPECTED: &str = "holdfast-expected";

/// The reason of a watch whose history the cluster no longer has. It is no [`Reason`], because programs match all of those.
pub const REVERTED: &str = "reverted";

macro_rules! reasons {
    ($($name:ident = $word:literal, $code:ident;)*) => {
        /// Why a request was refused, for programs.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[allow(missing_docs, reason = "the SDK documents those that its callers can act on")]
        pub enum Reason {
            $($name,)*
        }

        impl Reason {
            /// Returns the word that names the reason in a response's metadata, such as `lease_missing`.
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$name => $word,)*
                }
            }

            /// Returns the gRPC status code of a refusal with this reason.
            pub fn code(self) -> Code {
                match self {
                    $(Self::$name => Code::$code,)*
                }
            }
        }
    };
}

reasons! {
    Conflict = "conflict", FailedPrecondition;
    TooLarge = "too_large", InvalidArgument;
    StateFull = "state_full", ResourceExhausted;
    LeaseMissing = "lease_missing", NotFound;
    LeaseExists = "lease_exists", AlreadyExists;
    Compacted = "compacted", OutOfRange;
    FutureRevision = "future", OutOfRange;
    DuplicateKey = "duplicate_key", InvalidArgument;
    KeyMissing = "key_missing", FailedPrecondition;
    TokenInvalid = "token_invalid", PermissionDenied;
    NameTaken = "name_taken", AlreadyExists;
    MemberMissing = "member_missing", NotFound;
    RequestForgotten = "request_forgotten", FailedPrecondition;
    TooManySessions = "too_many_sessions", ResourceExhausted;
    StaleTerm = "stale_term", FailedPrecondition;
    Invalid = "invalid", InvalidArgument;
    TooMany = "too_many", ResourceExhausted;
    ClockOff = "clock_off", FailedPrecondition;
    WrongCluster = "wrong_cluster", FailedPrecondition;
    Unauthenticated = "unauthenticated", Unauthenticated;
    NotAllowed = "not_allowed", PermissionDenied;
    Removed = "removed", PermissionDenied;
    NotLeader = "not_leader", Unavailable;
    NotPossible = "not_possible", FailedPrecondition;
    UnknownOutcome = "unknown_outcome", Aborted;
    NoQuorum = "no_quorum", Unavailable;
    ShuttingDown = "shutting_down", Unavailable;
    Stopped = "stopped", Unavailable;
    Fenced = "fenced", Unavailable;
    PastRebuilding = "past_rebuilding", Unavailable;
    PastDamaged = "past_damaged", DataLoss;
    Deadline = "deadline", DeadlineExceeded;
    NoAuthority = "no_authority", Unavailable;
    Witness = "witness", Unavailable;
    Reseal = "reseal", Aborted;
    IsSecret = "is_secret", FailedPrecondition;
    NoKeyring = "no_keyring", FailedPrecondition;
    KeyringClosed = "keyring_closed", Unavailable;
    Destroyed = "destroyed", FailedPrecondition;
    SecretDamaged = "secret_damaged", DataLoss;
    NotRecorded = "not_recorded", ResourceExhausted;
    ReasonRequired = "reason_required", FailedPrecondition;
    LastAdmin = "last_admin", FailedPrecondition;
    Schema = "schema", FailedPrecondition;
    Internal = "internal", Internal;
}

impl Reason {
    /// A refusal for this reason. `message` says what happened and what to do.
    pub fn status(self, message: impl Into<String>) -> Status {
        let mut status = Status::new(self.code(), message);
        status
            .metadata_mut()
            .insert(REASON, MetadataValue::from_static(self.as_str()));
        status
    }

    /// Whether another node refused for this reason.
    #[doc(hidden)]
    pub fn is_of(self, status: &Status) -> bool {
        let reason = status.metadata().get(REASON);
        reason.is_some_and(|reason| reason.as_bytes() == self.as_str().as_bytes())
    }
}

impl From<refusal::Reason> for Reason {
    fn from(reason: refusal::Reason) -> Self {
        use refusal::Reason as Refused;
        match reason {
            Refused::Unspecified => Self::Internal,
            Refused::Conflict | Refused::Outdated => Self::Conflict,
            Refused::TooLarge => Self::TooLarge,
            Refused::StateFull => Self::StateFull,
            Refused::LeaseMissing => Self::LeaseMissing,
            Refused::LeaseExists => Self::LeaseExists,
            Refused::Compacted => Self::Compacted,
            Refused::FutureRevision => Self::FutureRevision,
            Refused::DuplicateKey => Self::DuplicateKey,
            Refused::KeyMissing => Self::KeyMissing,
            Refused::TokenInvalid => Self::TokenInvalid,
            Refused::NameTaken => Self::NameTaken,
            Refused::MemberMissing => Self::MemberMissing,
            Refused::RequestForgotten => Self::RequestForgotten,
            Refused::TooManySessions => Self::TooManySessions,
            Refused::StaleTerm => Self::StaleTerm,
            Refused::Invalid => Self::Invalid,
            Refused::TooMany => Self::TooMany,
            Refused::Reseal => Self::Reseal,
            Refused::NoKeyring => Self::NoKeyring,
            Refused::NotAllowed => Self::NotAllowed,
            Refused::IsSecret => Self::IsSecret,
            Refused::LastAdmin => Self::LastAdmin,
        }
    }
}
