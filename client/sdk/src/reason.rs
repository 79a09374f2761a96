//! The machine-readable reason of a rejected request, and the classification of failures.

use std::{error::Error as _, fmt};

pub(crate) use holdfast_proto::reason::{REASON, Reason as Sent};
use holdfast_proto::{
    Revision,
    reason::{EXPECTED, FOUND, REVERTED},
};
use tonic::{Code, Status, metadata::MetadataValue};

const LEADER: &str = "holdfast-leader";

/// Names those reasons of the servers that callers can act on. Released programs match the others as [`Reason::Other`], so
/// they must stay there.
macro_rules! reasons {
    ($($(#[$doc:meta])* $name:ident = $word:expr,)*) => {
        /// Why a server rejected a request (`holdfast-reason` in the trailers).
        #[derive(Clone, Debug, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum Reason {
            $($(#[$doc])* $name,)*
            /// A reason without a variant of its own, or the name of the gRPC code if the server sent no reason.
            /// Compare it with [`Reason::as_str`].
            ///
            /// For example, `reason.as_str() == "stopped"` holds for the reads, writes and watches of an embedded
            /// replica's client after `Node::shutdown`. Start the replica again, and use its new client.
            Other(String),
        }

        impl Reason {
            /// The reason as the word that servers send, such as `lease_missing`.
            pub fn as_str(&self) -> &str {
                match self {
                    $(Self::$name => $word,)*
                    Self::Other(word) => word,
                }
            }
        }

        impl From<&str> for Reason {
            fn from(word: &str) -> Self {
                match word {
                    $(_ if word == $word => Self::$name,)*
                    other => Self::Other(other.to_owned()),
                }
            }
        }
    };
}

reasons! {
    /// The key is not at the expected revision.
    Conflict = Sent::Conflict.as_str(),
    /// A limit was exceeded: key, value, note, operations or request size.
    TooLarge = Sent::TooLarge.as_str(),
    /// The store or its disk is full. Deletes still work.
    StateFull = Sent::StateFull.as_str(),
    /// The request is invalid.
    Invalid = Sent::Invalid.as_str(),
    /// A transaction writes the same key twice.
    DuplicateKey = Sent::DuplicateKey.as_str(),
    /// The key does not exist.
    KeyMissing = Sent::KeyMissing.as_str(),
    /// The requested revision was compacted.
    Compacted = Sent::Compacted.as_str(),
    /// The requested revision does not exist yet.
    Future = Sent::FutureRevision.as_str(),
    /// The cluster no longer has the history that a watch has seen; see [`crate::FleetClient::accept_revert`].
    Reverted = REVERTED,
    /// The lease does not exist. It may have expired.
    LeaseMissing = Sent::LeaseMissing.as_str(),
    /// A lease with the requested id already exists.
    LeaseExists = Sent::LeaseExists.as_str(),
    /// The join token is unknown, used, expired or for another node.
    TokenInvalid = Sent::TokenInvalid.as_str(),
    /// A member with the requested name already exists.
    NameTaken = Sent::NameTaken.as_str(),
    /// The member does not exist.
    MemberMissing = Sent::MemberMissing.as_str(),
    /// The store has dropped the session of a repeated request.
    RequestForgotten = Sent::RequestForgotten.as_str(),
    /// A limit on the number of items was reached.
    TooMany = Sent::TooMany.as_str(),
    /// The server belongs to another cluster.
    WrongCluster = Sent::WrongCluster.as_str(),
    /// The key holds a secret, and the new value is not a secret; see
    /// [`crate::PutOptions::replace_secret`].
    IsSecret = Sent::IsSecret.as_str(),
    /// There is no keyring yet, or its recovery shares were not verified, so secrets cannot be
    /// written.
    NoKeyring = Sent::NoKeyring.as_str(),
    /// The server cannot decrypt the keyring, or not yet. Another one may.
    KeyringClosed = Sent::KeyringClosed.as_str(),
    /// The version of the secret was destroyed and cannot be revealed.
    Destroyed = Sent::Destroyed.as_str(),
    /// The stored secret cannot be decrypted.
    SecretDamaged = Sent::SecretDamaged.as_str(),
    /// The access policy requires a reason for revealing this secret.
    ReasonRequired = Sent::ReasonRequired.as_str(),
    /// A service that is in use does not accept a value; see [`crate::Client::ignoring_schemas`].
    Schema = Sent::Schema.as_str(),
    /// The access policy denies the request.
    NotAllowed = Sent::NotAllowed.as_str(),
    /// The change would leave no administrator. Nothing was changed.
    LastAdmin = Sent::LastAdmin.as_str(),
    /// The node could not write its audit log, so the request was not executed.
    NotRecorded = Sent::NotRecorded.as_str(),
    /// The server is a witness, which serves no clients. Nothing was changed.
    Witness = Sent::Witness.as_str(),
    /// Only the leader can serve the request. Nothing was changed.
    NotLeader = Sent::NotLeader.as_str(),
    /// The request is not possible in the cluster's current state.
    NotPossible = Sent::NotPossible.as_str(),
    /// The change may or may not have been applied. Repeat the request with the same id to find
    /// out.
    UnknownOutcome = Sent::UnknownOutcome.as_str(),
    /// No majority of the members is reachable. Nothing was changed.
    NoQuorum = Sent::NoQuorum.as_str(),
    /// The deadline passed while the server was waiting on purpose.
    Deadline = Sent::Deadline.as_str(),
    /// The node is rebuilding its version history.
    PastRebuilding = Sent::PastRebuilding.as_str(),
    /// The node's version history is damaged.
    PastDamaged = Sent::PastDamaged.as_str(),
}

impl Reason {
    /// The reason of a status.
    pub(crate) fn of(status: &Status) -> Self {
        match text(status, REASON) {
            Some(word) => Self::from(word),
            None => Self::Other(format!("{:?}", status.code()).to_lowercase()),
        }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// What a failed attempt means for its call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FailureClass {
    /// A definite response. Other nodes would give the same.
    Final,
    /// Not applied. Another attempt may succeed.
    RetryNotApplied,
    /// May have been applied. Retry with the same request id.
    RetryUnknown,
    /// TLS or authentication failed. Not applied.
    Untrusted,
}

/// Classifies a failed attempt.
pub(crate) fn classify(status: &Status) -> FailureClass {
    if status.metadata().contains_key(REASON) {
        return match Reason::of(status) {
            Reason::UnknownOutcome => FailureClass::RetryUnknown,
            Reason::NoQuorum | Reason::NotLeader | Reason::Deadline => {
                FailureClass::RetryNotApplied
            }
            _ if status.code() == Code::Unavailable => FailureClass::RetryNotApplied,
            _ => FailureClass::Final,
        };
    }
    if let Some(failed) = connection_failure(status) {
        return failed;
    }
    match status.code() {
        // Without a reason, these come from the transport or from a server that is shutting down.
        Code::Unavailable
        | Code::Cancelled
        | Code::DeadlineExceeded
        | Code::Unknown
        | Code::Internal
        | Code::Aborted => FailureClass::RetryUnknown,
        Code::Unauthenticated => FailureClass::Untrusted,
        _ => FailureClass::Final,
    }
}

/// For requests that a server records first and then waits for: they continue after the deadline.
pub(crate) fn deadline_as_unknown(mut status: Status) -> Status {
    if Reason::of(&status) == Reason::Deadline {
        let unknown = MetadataValue::from_static(Sent::UnknownOutcome.as_str());
        status.metadata_mut().insert(REASON, unknown);
    }
    status
}

/// Classifies a failure to connect. `None`: the connection was established.
fn connection_failure(status: &Status) -> Option<FailureClass> {
    let mut never_connected = false;
    let mut source = status.source();
    while let Some(error) = source {
        if error.is::<tonic::ConnectError>() {
            never_connected = true;
        }
        if tls_failure(error) {
            return Some(FailureClass::Untrusted);
        }
        source = error.source();
    }
    never_connected.then_some(FailureClass::RetryNotApplied)
}

/// The TLS error in an error, if there is one.
fn tls_error<'a>(error: &'a (dyn std::error::Error + 'static)) -> Option<&'a rustls::Error> {
    error
        .downcast_ref::<std::io::Error>()
        .and_then(|error| error.get_ref())
        .and_then(|inner| inner.downcast_ref::<rustls::Error>())
        .or_else(|| error.downcast_ref::<rustls::Error>())
}

/// Whether this client has rejected the server's certificate, so that the failure is no word of its cluster.
pub(crate) fn is_from_stranger(status: &Status) -> bool {
    let mut sources = std::iter::successors(status.source(), |&error| error.source());
    sources.any(|error| matches!(tls_error(error), Some(rustls::Error::InvalidCertificate(_))))
}

/// Whether the server's certificate is from another CA than the context's.
fn is_from_other_ca(error: &(dyn std::error::Error + 'static)) -> bool {
    use rustls::{CertificateError, Error};
    matches!(
        tls_error(error),
        Some(Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature
        ))
    )
}

/// Whether TLS failed, because of the server's certificate or ours.
fn tls_failure(error: &(dyn std::error::Error + 'static)) -> bool {
    use rustls::Error;
    matches!(
        tls_error(error),
        Some(
            Error::InvalidCertificate(_)
                | Error::AlertReceived(_)
                | Error::NoCertificatesPresented
                | Error::PeerIncompatible(_)
        )
    )
}

/// Whether the node itself works, and only the cluster could not serve the request.
pub(crate) fn node_is_healthy(status: &Status) -> bool {
    matches!(
        Reason::of(status),
        Reason::NoQuorum | Reason::NotLeader | Reason::Deadline | Reason::UnknownOutcome
    )
}

/// The message of a status with the causes reported by the transport.
pub(crate) fn describe(status: &Status) -> String {
    let mut text = status.message().to_owned();
    let mut source = status.source();
    while let Some(error) = source {
        let cause = error.to_string();
        if !cause.is_empty() && !text.contains(&cause) {
            text.push_str(": ");
            text.push_str(&cause);
        }
        if is_from_other_ca(error) && !text.ends_with(OTHER_CA_ADVICE) {
            text.push_str(OTHER_CA_ADVICE);
        }
        source = error.source();
    }
    text
}

/// The advice for a server with a certificate from another CA.
const OTHER_CA_ADVICE: &str = "; the server belongs to another cluster than the context: if the \
     cluster was restored from a backup, use the context that `kvd restore` wrote; if its CA was \
     replaced or it was founded anew, ask an operator for a new certificate (`kvctl identity issue`)";

/// The revision that the server found.
pub(crate) fn found(status: &Status) -> Option<Revision> {
    number(status, FOUND).and_then(Revision::new)
}

/// The revision that the server expected, or the oldest one it has.
pub(crate) fn expected(status: &Status) -> Option<Revision> {
    number(status, EXPECTED).and_then(Revision::new)
}

/// The leader's member id from the response metadata.
pub(crate) fn leader_hint(metadata: &tonic::metadata::MetadataMap) -> Option<u64> {
    metadata.get(LEADER)?.to_str().ok()?.parse().ok()
}

fn number(status: &Status, key: &str) -> Option<u64> {
    text(status, key)?.parse().ok()
}

fn text<'a>(status: &'a Status, key: &str) -> Option<&'a str> {
    status.metadata().get(key)?.to_str().ok()
}

#[cfg(test)]
pub(crate) fn refusal(code: Code, reason: &'static str, message: &str) -> Status {
    let mut status = Status::new(code, message);
    status
        .metadata_mut()
        .insert(REASON, tonic::metadata::MetadataValue::from_static(reason));
    status
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broken_connection_leaves_the_outcome_unknown() {
        let broken = Status::unavailable("connection reset");
        assert_eq!(classify(&broken), FailureClass::RetryUnknown);
        let no_quorum = refusal(Code::Unavailable, "no_quorum", "no leader");
        assert_eq!(classify(&no_quorum), FailureClass::RetryNotApplied);
        let unknown = refusal(Code::Aborted, "unknown_outcome", "deposed");
        assert_eq!(classify(&unknown), FailureClass::RetryUnknown);
    }

    #[test]
    fn a_rejection_with_a_reason_is_final() {
        for (code, reason) in [
            (Code::FailedPrecondition, "conflict"),
            (Code::InvalidArgument, "too_large"),
            (Code::OutOfRange, "compacted"),
            (Code::PermissionDenied, "not_allowed"),
        ] {
            assert_eq!(classify(&refusal(code, reason, "no")), FailureClass::Final);
        }
    }

    #[test]
    fn reasons_survive_conversion_to_text() {
        for word in ["conflict", "lease_missing", "no_quorum", "brand_new"] {
            assert_eq!(Reason::from(word).as_str(), word);
        }
    }

    #[test]
    fn reasons_that_released_programs_match_as_words_stay_words() {
        let words = "too_many_sessions stale_term clock_off unauthenticated removed shutting_down stopped fenced \
            no_authority reseal internal";
        for word in words.split(' ') {
            assert_eq!(Reason::from(word), Reason::Other(word.to_owned()));
        }
    }
}
