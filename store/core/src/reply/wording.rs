//! The texts of refusals as people read them.
//!
//! A stored message is part of the state hash, so every release must produce the same bytes. To improve a text, leave the
//! message as it is and add a row here.

use std::fmt;

use super::Refusal;

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = TEXTS
            .iter()
            .find_map(|(stored, shown)| reword(&self.message, stored, shown));
        f.write_str(text.as_deref().unwrap_or(&self.message))
    }
}

/// If `message` has the form `stored`, puts its arguments into `shown`.
fn reword(message: &str, stored: &str, shown: &str) -> Option<String> {
    let (mut stored, mut shown) = (stored.split("{}").peekable(), shown.split("{}"));
    let mut rest = message.strip_prefix(stored.next()?)?;
    let mut text = shown.next()?.to_owned();
    while let Some(literal) = stored.next() {
        let (argument, after) = match stored.peek() {
            Some(_) => rest.split_once(literal)?,
            None => (rest.strip_suffix(literal)?, ""),
        };
        text.extend([argument, shown.next()?]);
        rest = after;
    }
    rest.is_empty().then_some(text)
}

/// The stored and the shown form. Both have the same arguments in the same order.
const TEXTS: &[(&str, &str)] = &[
    (
        "{} is granted {}; nothing was changed; take it away first with {}",
        "{} has the role {}; nothing was changed; first remove the grant with {}",
    ),
    (
        "{} was revoked, and stays so; {}",
        "{} was revoked permanently; {}",
    ),
    (
        "{} is who calls from within a node, and has no certificate; {}",
        "{} is reserved for calls from within a node; {}",
    ),
    (
        "after this nobody who holds a certificate could change roles and grants any more; nothing was changed; \
         give somebody else a certificate and the role admin first: {}",
        "no identity with a certificate could change roles and grants afterwards; nothing was changed; first \
         create another administrator: {}",
    ),
    (
        "{} is built in and cannot be changed; make a role of your own",
        "{} is built in and cannot be changed; create another role",
    ),
    (
        "there are {} already, which is the most there can be",
        "the limit of {} is reached; remove one first",
    ),
    (
        "leases were to end in term {}, but the log is at term {}; nothing ended",
        "the expiry was proposed in term {}, but the current term is {}; no lease expired",
    ),
    (
        "the node that was asked has not taken the newest authority yet; nothing was changed: ask again in a \
         moment",
        "this node has not installed the newest CA yet; nothing was changed; try again",
    ),
    (
        "authority {} was made already; nothing was changed",
        "CA {} already exists; nothing was changed",
    ),
    (
        "there is no authority {} with that certificate; nothing was changed",
        "there is no CA {} with that certificate; nothing was changed",
    ),
    (
        "{} voters have taken authority {}; authority {} is trusted until most of them have",
        "{} voters have installed CA {}; CA {} stays trusted until a majority has",
    ),
    (
        "authority {} is not wanted; nothing was changed",
        "CA {} was not requested; nothing was changed",
    ),
    (
        "the authority is being replaced already{}, as {} asked with another key; whoever began it has to end it; \
         nothing was changed",
        "the cluster CA is already being replaced{}; {} started this with another key and must complete it; \
         nothing was changed",
    ),
    (
        "the store holds {} bytes and has no room for this; delete keys, or keep less history",
        "the store is full ({} bytes are used); delete keys, or keep less history",
    ),
    (
        "this cluster has no keyring yet, so it takes no secrets; make its recovery shares with {}",
        "this cluster has no keyring yet and cannot store secrets; create recovery shares with {}",
    ),
    (
        "no secret is taken until the recovery shares were shown to work; do that with {}",
        "secrets are refused until the recovery shares are verified; run {}",
    ),
    (
        "epoch {} cannot follow epoch {}; nothing was changed: make one that does",
        "epoch {} cannot follow epoch {}; nothing was changed; repeat the rotation",
    ),
    (
        "the epoch is wrapped for another recovery key than the cluster's; nothing was changed: make it anew",
        "the epoch is not wrapped for the current recovery key; nothing was changed; try again",
    ),
    (
        "each epoch but the first brings the key of the one before; nothing was changed",
        "every epoch except the first must contain the previous key; nothing was changed",
    ),
    (
        "the keyring has {} epochs, the most there can be; nothing was changed",
        "the keyring has reached its limit of {} epochs; nothing was changed",
    ),
    (
        "the members that hold keys are others than those that the epoch is wrapped for; nothing was changed: make \
         it anew for those that are there now",
        "the members have changed since the epoch was wrapped; nothing was changed; repeat it for the current \
         members",
    ),
    (
        "member {} holds no keys, or has another node key by now; nothing was changed",
        "member {} holds no keys, or its node key has changed; nothing was changed",
    ),
    (
        "there is no keyring yet; it begins with its recovery shares: {}",
        "there is no keyring yet; create it with {}",
    ),
    (
        "this command is not known here; update this node",
        "this node does not support the command; update it",
    ),
    (
        "{} has no secret of revision {} that could be opened; nothing was destroyed",
        "{} has no readable secret at revision {}; nothing was destroyed",
    ),
    (
        "{} has no secret that could be opened; nothing was destroyed",
        "{} has no readable secret; nothing was destroyed",
    ),
    (
        "there is a recovery key already; nothing was changed. To replace it, and make its shares worthless, name \
         its set {}",
        "a recovery key already exists; nothing was changed. To replace it and invalidate its shares, name its set \
         {}",
    ),
    (
        "the recovery key is of another set than the one to be replaced; nothing was changed: look at {}",
        "the named set is not that of the current recovery key; nothing was changed; see {}",
    ),
    (
        "these shares are not of the recovery key that the cluster has now",
        "these shares do not belong to the current recovery key",
    ),
    (
        "a sealed value comes with its seal",
        "a sealed value requires a seal",
    ),
    (
        "a lease lives {} ms, not {}",
        "the TTL of a lease must be {} ms, not {}",
    ),
    (
        "lease {} exists already; take another id",
        "lease {} already exists; choose another id",
    ),
    (
        "there are {} leases, the most there can be; revoke some",
        "the limit of {} leases is reached; revoke some",
    ),
    (
        "there is no lease {}: it ran out or was revoked; grant a new one",
        "there is no lease {}: it expired or was revoked; grant a new one",
    ),
    (
        "this cluster was founded as {} already; start a new one in an empty folder",
        "this cluster is already initialized as {}; start a new one in an empty folder",
    ),
    (
        "member {} is called {} already; take another name, or remove that member first",
        "member {} already has the name {}; choose another name, or remove that member first",
    ),
    (
        "the cluster has {} members, the most there can be; remove one first",
        "the cluster has reached its limit of {} members; remove one first",
    ),
    (
        "a member cannot become a witness, nor a witness anything else; remove {} and join it anew",
        "a role cannot change to or from witness; remove {} and join it again",
    ),
    (
        "witnesses alone would be left; let another node in first",
        "only witnesses would remain; add another node first",
    ),
    (
        "there is no member {}; list the members to see who there is",
        "there is no member {}; see `kvctl member list`",
    ),
    (
        "that revision is no longer known in whole; the oldest readable here is {}",
        "that revision was compacted; the oldest readable revision is {}",
    ),
    (
        "that revision is not there yet; the newest is {}",
        "that revision does not exist yet; the newest is {}",
    ),
    (
        "{} prefixes have a retention of their own; take one away first",
        "the limit of {} prefixes with their own retention is reached; remove one first",
    ),
    (
        "{} clients are writing, the most there can be; use fewer, or wait until some are idle",
        "the limit of {} writing clients is reached; use fewer, or wait until some are idle",
    ),
    (
        "request {} of this session is not applied again, and its answer is no longer kept; read the keys to see \
         what it did",
        "the response to request {} of this session is no longer stored, and the request is not applied again; \
         read the keys to check its outcome",
    ),
    (
        "a token must run out within {} ms from now, and not before now",
        "a token must expire within the next {} ms",
    ),
    (
        "there is such a token already; make a new one",
        "this token already exists; create a new one",
    ),
    (
        "{} tokens are unused; use one, or wait until one runs out",
        "the limit of {} unused tokens is reached; use one, or wait until one expires",
    ),
    (
        "the token is unknown, was used, or ran out; {}",
        "the token is unknown, was used, or has expired; {}",
    ),
    ("the token ran out; {}", "the token has expired; {}"),
    (
        "an expected revision goes with one key; delete a range without it",
        "an expected revision requires a single key; omit it to delete a range",
    ),
    (
        "{}; nothing was written: read it again, then decide",
        "{}; nothing was written; read it again before you retry",
    ),
    (
        "{} is a secret, and a plain value in its place is there for all to read; nothing was written: put it as a \
         secret, or say that the secret is to be replaced",
        "{} is a secret, and a plain value would not be encrypted; nothing was written; put it as a secret, or \
         replace the secret explicitly",
    ),
    (
        "{} is a secret, sealed for the version that it is; nothing was written: put the secret again",
        "{} is a secret, and its value cannot be kept for a new version; nothing was written; put the secret again",
    ),
    (
        "the answer would have more than {} bytes; read less at once",
        "the response would exceed {} bytes; read fewer keys at once",
    ),
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Reason;

    #[test]
    fn each_message_is_shown_with_its_arguments() {
        let fill = |form: &str| {
            (1..5).fold(form.to_owned(), |text, number| {
                text.replacen("{}", &format!("<{number}>"), 1)
            })
        };
        for (stored, shown) in TEXTS.iter().chain(&[("any other", "any other")]) {
            assert_eq!(
                Refusal::new(Reason::Invalid, fill(stored)).to_string(),
                fill(shown)
            );
        }
    }

    #[test]
    fn stored_messages_are_unchanged() {
        let source = [
            include_str!("../access.rs"),
            include_str!("../access/identity.rs"),
            include_str!("../apply.rs"),
            include_str!("../authority.rs"),
            include_str!("../commit.rs"),
            include_str!("../keyring.rs"),
            include_str!("../keyring/epoch.rs"),
            include_str!("../keyring/perform.rs"),
            include_str!("../keyring/recovery.rs"),
            include_str!("../keyring/secret.rs"),
            include_str!("../lease.rs"),
            include_str!("../member.rs"),
            include_str!("../retention.rs"),
            include_str!("../session.rs"),
            include_str!("../token.rs"),
            include_str!("../transaction.rs"),
        ]
        .concat();
        let source: String = source.split("\\\n").map(str::trim_start).collect();
        for literal in TEXTS.iter().flat_map(|(stored, _)| stored.split("{}")) {
            assert!(source.contains(literal.trim()), "{literal}");
        }
    }
}
