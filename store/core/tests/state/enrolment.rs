//! Enrolments under names that exist.

use holdfast_core::{
    Body, Command, State, TokenDigest,
    access::{Claim, IdentityChange, Origin},
};
use holdfast_proto::{Timestamp, v1};

use crate::store::{DAY_MS, Store};

#[test]
fn names_that_differ_in_case_are_created_only_before_version_3_and_keep_working() {
    let mut store = Store::new();
    store.raise_to(2);
    create_token(&mut store, "*");
    store.done(enroll("*", "pc", 1));
    store.done(enroll("*", "PC", 2));
    store.raise_to(3);
    assert!(
        store
            .refused(enroll("*", "Pc", 3))
            .message
            .contains("exists already")
    );
    for name in ["client/pc", "client/PC"] {
        assert_eq!(store.state.access().spelling(name), Some(name));
    }
}

#[test]
fn a_token_for_one_name_keeps_the_earlier_machine_but_hides_its_keys() {
    let mut store = Store::new();
    store.raise_to(3);
    create_token(&mut store, "pc");
    store.done(enroll("pc", "pc", 1));
    assert!(known(&store).replaced.is_none());
    store.done(enroll("pc", "pc", 2));
    assert!(known(&store).replaced.is_some());
    assert_eq!(
        known(&store)
            .certificates
            .iter()
            .map(|one| one.revoked_at_ms)
            .max(),
        Some(0)
    );
}

#[test]
fn a_machine_with_its_old_key_replaces_nobody() {
    let mut store = Store::new();
    store.raise_to(3);
    create_token(&mut store, "*");
    store.done(enroll("*", "pc", 1));
    store.now += 500 * DAY_MS;
    create_token(&mut store, "p*");
    let now = Timestamp::from_millis(store.now);
    let claim = |key| {
        store
            .state
            .access()
            .check_enrolment(digest("p*"), "client/pc", key, now, 3)
    };
    assert_eq!(
        [1, 2].map(|key| claim(key).unwrap().1),
        [Claim::Own, Claim::Waits]
    );

    store.done(body(IdentityChange::Wait(v1::WaitingMachine {
        identity: "client/pc".to_owned(),
        key: 1,
        validity_ms: DAY_MS,
        ..Default::default()
    })));
    let restored = State::from_rows(store.state.rows()).unwrap();
    assert_eq!(
        (restored.hash(), restored.access().waiting().count()),
        (store.state.hash(), 1)
    );
    store.done(body(IdentityChange::Admit("client/pc".into(), 1)));
    let known = known(&store);
    assert!(known.has_valid_certificate(now) && known.waiting.is_empty());
    assert_eq!((known.replaced, known.unlisted_revoked), (None, None));
}

fn known(store: &Store) -> &holdfast_core::access::IdentityInfo {
    store.state.access().identity("client/pc").unwrap()
}

fn digest(pattern: &str) -> TokenDigest {
    TokenDigest::of(pattern.as_bytes())
}

fn create_token(store: &mut Store, pattern: &str) {
    let token = v1::EnrolmentToken {
        id: digest(pattern).id(),
        name: pattern.to_owned(),
        uses: 9,
        expires_at_ms: store.now + DAY_MS,
        ..Default::default()
    };
    store.done(body(IdentityChange::CreateToken(digest(pattern), token)));
}

fn enroll(pattern: &str, name: &str, key: u64) -> Body {
    body(IdentityChange::Certify {
        identity: format!("client/{name}").into(),
        certificate: v1::IdentityCertificate {
            id: key,
            token: digest(pattern).id(),
            issued_at_ms: 1,
            expires_at_ms: Store::new().now + DAY_MS,
            ..Default::default()
        },
        origin: Origin::Token(digest(pattern)),
    })
}

/// As it comes out of the log.
fn body(change: IdentityChange) -> Body {
    let command = Command::internal("node/n1", Body::IdentityChange(Box::new(change)));
    Command::decode(command.encode()).unwrap().body
}
