//! Jumps and corrections of cluster time.

use holdfast_core::{
    Body, Command, Role, State, TokenDigest,
    access::{IdentityChange, Origin, ShownCertificate},
};
use holdfast_proto::{Timestamp, v1};

use crate::{
    fleet::{all, sample},
    store::{DAY_MS, Store, grant, lease, put, request, with_request},
};

#[test]
fn a_time_deletes_history_and_reports_only_after_six_hours() {
    let mut store = with_data(3);
    // More jumps than the state remembers.
    for day in 400..440 {
        go_to(&mut store, day);
    }
    run_for(&mut store, 5 * 60 + 50);
    assert_eq!(kept(&store), (2, 1));
    run_for(&mut store, 20);
    assert_eq!(kept(&store), (0, 0));
}

#[test]
fn before_version_3_a_jump_counts_at_once_and_is_not_corrected() {
    let mut store = with_data(2);
    go_to(&mut store, 400);
    assert_eq!(kept(&store), (0, 0));
    store.refused(Body::TimeCorrect(day(0)));
    assert_eq!(store.state.time_jumps(), []);
}

#[test]
fn what_was_written_at_a_wrong_time_ages_from_its_end() {
    for wrong in [400, -400] {
        let mut store = with_data(3);
        go_to(&mut store, wrong);
        store.put("during", "1");
        store.delete("during");
        store.done(all([sample("during", "app/", 1)]));
        for (day, expected) in [(0, 2), (29, 2), (31, 0)] {
            go_to(&mut store, day);
            run_for(&mut store, 7 * 60);
            assert_eq!(kept(&store), (expected, expected), "{wrong}, {day}");
            assert_eq!(store.revisions("during").len(), expected, "{wrong}, {day}");
        }
    }
}

#[test]
fn a_correction_revives_and_prolongs_no_token() {
    let mut store = with_data(3);
    let digest = |name: &str| TokenDigest::of(name.as_bytes());
    let create = |store: &mut Store, name, last_day| {
        let token = v1::EnrolmentToken {
            created_at_ms: store.now,
            expires_at_ms: day(last_day).as_millis(),
            name: "*".to_owned(),
            uses: 1,
            ..Default::default()
        };
        change(store, IdentityChange::CreateToken(digest(name), token));
        store.run(Body::TokenCreate {
            digest: digest(name),
            role: Role::Voter,
            expires: day(last_day),
            name: None,
        });
    };
    create(&mut store, "ended", 1);
    create(&mut store, "long", 365);
    go_to(&mut store, 300);
    create(&mut store, "during", 302);
    go_to(&mut store, 0);
    let admits = |name, at| {
        store
            .state
            .access()
            .check_enrolment(digest(name), "client/pc", 1, day(at), 3)
            .is_ok()
    };
    assert!(!admits("ended", 0) && admits("long", 364));
    assert!(admits("during", 1) && !admits("during", 2));
    let join_tokens = store.state.tokens().map(|(_, token)| token.expires);
    assert_eq!(join_tokens.collect::<Vec<_>>(), [day(2)]);
}

#[test]
fn revocations_ended_leases_and_request_ids_outlast_a_wrong_time() {
    let mut store = with_data(3);
    let certify = |id| IdentityChange::Certify {
        identity: "client/pc".into(),
        certificate: v1::IdentityCertificate {
            id,
            expires_at_ms: day(30).as_millis(),
            ..Default::default()
        },
        origin: Origin::Administrator,
    };
    let revoke = |id| IdentityChange::RevokeCertificate {
        identity: "client/pc".into(),
        id,
    };
    let is_revoked = |store: &Store, id, issued| {
        let shown = ShownCertificate {
            id,
            issued: day(issued),
        };
        store
            .state
            .access()
            .rights_with("client/pc", shown)
            .is_revoked()
    };
    change(&mut store, certify(1));
    change(&mut store, revoke(Some(1)));
    store.done(grant(7));
    let write = with_request(request(1, 1, 1), put("once", "1"));
    store.apply(write.clone());
    go_to(&mut store, 300);
    change(&mut store, certify(2));
    assert!(is_revoked(&store, 1, 0));
    change(&mut store, revoke(None));
    store.done(Body::LeaseRevoke(lease(7)));
    go_to(&mut store, 0);
    change(&mut store, revoke(None));
    assert!(is_revoked(&store, 3, 300));
    assert!(store.state.lease(lease(7)).is_none());
    assert!(store.apply(write).change.is_none());
}

/// Has a deleted key and a report, both from day 0.
fn with_data(version: u32) -> Store {
    let mut store = Store::new();
    store.now = day(0).as_millis();
    store.done(Body::ClusterVersion {
        version,
        members: Vec::new(),
    });
    store.put("before", "1");
    store.delete("before");
    store.done(all([sample("before", "app/", 1)]));
    store
}

/// The versions of that key, and the number of reports.
fn kept(store: &Store) -> (usize, usize) {
    (store.revisions("before").len(), store.state.fleet().len())
}

/// Continues from a snapshot afterwards.
fn go_to(store: &mut Store, number: i64) {
    store.now = day(number).as_millis();
    let body = if day(number) < store.state.clock() {
        Body::TimeCorrect(day(number))
    } else {
        Body::Tick
    };
    store.apply(Command::decode(Command::internal("node/n1", body).encode()).unwrap());
    assert_eq!(store.state.clock(), day(number));
    let restored = State::from_rows(store.state.rows()).unwrap();
    assert_eq!(restored.hash(), store.state.hash());
    store.state = restored;
}

fn run_for(store: &mut Store, minutes: u64) {
    for _ in 0..minutes * 6 {
        store.now += 10_000;
        store.done(Body::Tick);
    }
}

fn change(store: &mut Store, change: IdentityChange) {
    store.done(Body::IdentityChange(Box::new(change)));
}

fn day(number: i64) -> Timestamp {
    Timestamp::from_millis((20_000 + number).cast_unsigned() * DAY_MS)
}
