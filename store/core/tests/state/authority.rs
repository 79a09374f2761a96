//! Rotation of the cluster CA.

use bytes::Bytes;
use holdfast_core::{
    AuthorityBegin, AuthorityTaken, AuthorityWanted, Body, Command, Reason, ReplyBody, Role, State,
    TokenDigest,
};
use holdfast_proto::{NodeId, Timestamp};

use crate::{
    members::cluster_init,
    store::{Store, assert_reason},
};

fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

fn token(store: &Store, word: u8) -> Body {
    Body::TokenCreate {
        digest: TokenDigest::from_bytes([word; 32]),
        role: Role::Voter,
        expires: Timestamp::from_millis(store.now + 60_000),
        name: None,
    }
}

/// Members 1 to 3 exist; member 4 was removed.
fn store_with_removed_member() -> Store {
    let mut store = Store::new();
    store.done(cluster_init());
    for word in 2..=4 {
        let made = token(&store, word);
        store.done(made);
        let admitted = store.done(Body::MemberAdmit {
            token: TokenDigest::from_bytes([word; 32]),
            name: format!("n{word}").parse().unwrap(),
            address: "h:1".into(),
            public_key: bytes("key"),
        });
        assert!(matches!(admitted.reply.body, ReplyBody::Admitted { .. }));
    }
    store.done(remove(4));
    store
}

fn remove(id: u64) -> Body {
    Body::MemberRemove {
        id: NodeId(id),
        last_heard: None,
    }
}

fn wanted(member: u64, replaces: &str, key: &str) -> Body {
    Body::AuthorityWanted(AuthorityWanted {
        member: Some(NodeId(member)),
        replaces: bytes(replaces),
        public_key: bytes(key),
    })
}

fn planned(replaces: &str, key: &str) -> Body {
    Body::AuthorityWanted(AuthorityWanted {
        member: None,
        replaces: bytes(replaces),
        public_key: bytes(key),
    })
}

fn begin(generation: u64, certificate: &str, replaces: &str) -> Body {
    Body::AuthorityBegin(AuthorityBegin {
        generation,
        certificate: bytes(certificate),
        replaces: bytes(replaces),
    })
}

fn taken(generation: u64, certificate: &str, member: u64) -> Body {
    Body::AuthorityTaken(AuthorityTaken {
        generation,
        certificate: bytes(certificate),
        member: NodeId(member),
    })
}

fn restored(state: &State) -> State {
    let again = State::from_rows(state.rows()).unwrap();
    assert_eq!(again.hash(), state.hash());
    assert!(again.authorities().eq(state.authorities()));
    again
}

#[test]
fn rotation_completes_and_is_part_of_snapshots() {
    let mut store = store_with_removed_member();
    let before = store.state.hash();
    store.done(wanted(4, "old", "admin's key"));
    assert_ne!(store.state.hash(), before);
    let next = restored(&store.state).next_authority().cloned().unwrap();
    assert_eq!((next.generation, next.certificate.len()), (2, 0));
    assert_eq!(next.cause.as_ref().unwrap().public_key, "admin's key");
    store.done(begin(2, "new", ""));
    store.done(taken(2, "new", 1));
    store.done(taken(2, "new", 3));
    store.done(Body::AuthorityRetire(1));
    let after = restored(&store.state);
    assert!(after.next_authority().is_none());
    let old = after.authorities().next().unwrap();
    assert_eq!(
        (&old.certificate[..], old.retired.is_some()),
        (&b"old"[..], true)
    );
    assert_eq!(after.authority_after(NodeId(4)).unwrap().taken.len(), 2);
}

#[test]
fn repeated_request_is_ignored_and_conflicting_one_is_refused() {
    let mut store = store_with_removed_member();
    store.done(wanted(4, "old", "admin's key"));
    let hash = store.state.authorities().cloned().collect::<Vec<_>>();
    store.done(wanted(4, "old", "admin's key"));
    let same = |store: &Store| store.state.authorities().cloned().collect::<Vec<_>>() == hash;
    assert!(same(&store));
    let other_key = store.refused(wanted(4, "old", "somebody's key"));
    assert_reason(&other_key, Reason::Conflict, "because of member 4");
    store.done(remove(3));
    let other_member = store.refused(wanted(3, "old", "admin's key"));
    assert_reason(&other_member, Reason::Conflict, "being replaced already");
    let present = store.refused(wanted(2, "old", "admin's key"));
    assert_reason(&present, Reason::MemberMissing, "remove it first");
    assert!(same(&store));
}

#[test]
fn next_ca_can_be_replaced_until_a_member_has_adopted_it() {
    let mut store = store_with_removed_member();
    assert_reason(
        &store.refused(begin(2, "new", "")),
        Reason::Conflict,
        "not wanted",
    );
    store.done(wanted(4, "old", "k"));
    store.done(begin(2, "lost", ""));
    assert_reason(
        &store.refused(begin(2, "other", "")),
        Reason::Conflict,
        "made already",
    );
    store.done(begin(2, "new", "lost"));
    let gone = store.refused(taken(2, "lost", 1));
    assert_reason(&gone, Reason::Conflict, "no authority 2 with that");
    store.done(taken(2, "new", 1));
    assert_reason(
        &store.refused(begin(2, "third", "new")),
        Reason::Conflict,
        "made already",
    );
    assert_eq!(
        store.refused(taken(2, "new", 4)).reason,
        Reason::MemberMissing
    );
}

#[test]
fn old_ca_is_retired_only_after_a_majority_has_adopted_the_next() {
    let mut store = store_with_removed_member();
    store.done(wanted(4, "old", "k"));
    store.done(begin(2, "new", ""));
    store.done(taken(2, "new", 1));
    let refusal = store.refused(Body::AuthorityRetire(1));
    assert_reason(&refusal, Reason::Conflict, "1 of 3 voters");
    store.done(taken(2, "new", 2));
    assert_eq!(
        store.refused(Body::AuthorityRetire(2)).reason,
        Reason::Conflict
    );
    store.done(Body::AuthorityRetire(1));
    let when = store.state.authorities().next().unwrap().retired;
    store.done(Body::AuthorityRetire(1));
    assert_eq!(store.state.authorities().next().unwrap().retired, when);
    // The remaining voter can still adopt it.
    store.done(taken(2, "new", 3));
}

#[test]
fn rotation_request_removes_all_join_tokens() {
    let mut store = store_with_removed_member();
    let made = token(&store, 9);
    store.done(made);
    store.done(wanted(4, "old", "k"));
    assert_eq!(store.state.tokens().count(), 0);
}

#[test]
fn second_rotation_must_name_the_ca_that_it_replaces() {
    let mut store = store_with_removed_member();
    store.done(wanted(4, "old", "k"));
    store.done(begin(2, "new", ""));
    for member in 1..=3 {
        store.done(taken(2, "new", member));
    }
    store.done(Body::AuthorityRetire(1));
    store.done(remove(3));
    let lagging = store.refused(wanted(3, "old", "k"));
    assert_reason(&lagging, Reason::Conflict, "ask again in a moment");
    store.done(wanted(3, "new", "k"));
    assert_eq!(store.state.next_authority().unwrap().generation, 3);
    restored(&store.state);
}

#[test]
fn planned_rotation_needs_no_removed_member() {
    let mut store = store_with_removed_member();
    assert_eq!(store.state.cluster_version(), 0);
    let made = token(&store, 9);
    store.done(made);
    store.done(planned("old", "admin's key"));
    assert_eq!(store.state.tokens().count(), 0);
    assert_eq!(store.state.cluster_version(), 1);
    let next = restored(&store.state).next_authority().cloned().unwrap();
    assert_eq!(next.generation, 2);
    assert_eq!(next.cause.as_ref().unwrap().member, None);
    store.done(begin(2, "new", ""));
    store.done(taken(2, "new", 1));
    store.done(taken(2, "new", 2));
    store.done(Body::AuthorityRetire(1));
    // A request from before the end does not start another one.
    let late = store.refused(planned("old", "admin's key"));
    assert_reason(&late, Reason::Conflict, "ask again in a moment");
    store.done(planned("new", "admin's key"));
    assert_eq!(store.state.next_authority().unwrap().generation, 3);
}

#[test]
fn planned_rotation_continues_the_current_one() {
    let key = "admin's key";
    for first in [planned("old", key), wanted(4, "old", key)] {
        let mut store = store_with_removed_member();
        store.done(first);
        let started = store.state.next_authority().cloned();
        store.done(planned("old", key));
        assert_eq!(store.state.next_authority().cloned(), started);
        let other_key = store.refused(planned("old", "somebody's key"));
        assert_reason(&other_key, Reason::Conflict, "being replaced already");
    }
}

#[test]
fn removed_member_waits_for_the_end_of_a_planned_rotation() {
    let mut store = store_with_removed_member();
    store.done(planned("old", "k"));
    let refusal = store.refused(wanted(4, "old", "k"));
    assert_reason(&refusal, Reason::Conflict, "replaced already, as node/n1");
}

#[test]
fn planned_rotation_survives_the_log() {
    let command = Command::internal("client/admin", planned("old", "admin's key"));
    assert_eq!(Command::decode(command.encode()).unwrap(), command);
}

#[test]
fn a_sign_in_token_outlasts_only_a_planned_rotation() {
    for (request, is_revoked) in [(planned("old", "k"), false), (wanted(4, "old", "k"), true)] {
        let mut store = store_with_removed_member();
        let token = holdfast_proto::v1::EnrolmentToken {
            id: 7,
            sign_in: true,
            name: "sso.*".to_owned(),
            expires_at_ms: u64::MAX,
            ..Default::default()
        };
        let create =
            holdfast_core::access::IdentityChange::CreateToken(TokenDigest::of(b"secret"), token);
        store.done(Body::IdentityChange(Box::new(create)));
        store.done(request);
        store.done(begin(2, "new", ""));
        store.done(taken(2, "new", 1));
        store.done(taken(2, "new", 2));
        store.done(Body::AuthorityRetire(1));
        assert_eq!(store.state.access().is_token_revoked(7), is_revoked);
    }
}

#[test]
fn a_replacement_bars_every_secret_until_a_digest_is_stored_and_then_that_one_for_good() {
    let raise = || Body::ClusterVersion {
        version: 5,
        members: [1, 2, 3].map(NodeId).into(),
    };
    let barred = |state: &State| [b"old", b"new"].map(|it| state.is_secret_barred(it));
    for steps in [
        [raise(), planned("ca", "key")],
        [planned("ca", "key"), raise()],
    ] {
        let mut store = store_with_removed_member();
        assert_eq!(barred(&store.state), [false, false]);
        let [first, second] = steps;
        store.done(first);
        store.done(second);
        assert!(store.state.awaits_secret_digest());
        assert_eq!(barred(&store.state), [true, true]);

        store.done(Body::SecretBar(bytes("old")));
        let reloaded = State::from_rows(store.state.rows()).unwrap();
        assert_eq!(reloaded.hash(), store.state.hash());
        let restored = reloaded.restored(crate::restore::restored_cluster("c-2"));
        assert_eq!(barred(&restored.unwrap()), [true, false]);
    }
}
