//! Access policy.

use std::sync::Arc;

use bytes::Bytes;
use holdfast_core::{
    Body, Reason, RestoredCluster, State,
    access::{Capabilities, Capability, DEFAULT_GRANTS, GrantChange, Rights, Role, Rule, Target},
};
use holdfast_proto::{KeyRange, Timestamp, access::RuleError, limits};
use proptest::prelude::*;

use crate::store::{DAY_MS, Store, assert_reason};

fn rules(rules: &[&str]) -> Vec<Rule> {
    rules.iter().map(|rule| rule.parse().unwrap()).collect()
}

fn role(name: &str, texts: &[&str]) -> Body {
    Body::RoleSet(Role::new(name, rules(texts)).unwrap())
}

fn change(identity: &str, add: &[&str], remove: &[&str]) -> Body {
    let shared = |roles: &[&str]| roles.iter().map(|&role| Arc::from(role)).collect();
    Body::GrantChange(GrantChange {
        identity: identity.into(),
        add: shared(add),
        remove: shared(remove),
    })
}

fn grant(identity: &str, roles: &[&str]) -> Body {
    change(identity, roles, &[])
}

fn withdraw(identity: &str, roles: &[&str]) -> Body {
    change(identity, &[], roles)
}

fn revoke(identity: &str) -> Body {
    Body::IdentityRevoke(identity.into())
}

impl Store {
    fn issue(&mut self, identity: &str) -> Body {
        Body::IdentityIssued {
            identity: identity.into(),
            expires: Timestamp::from_millis(self.now + 365 * DAY_MS),
        }
    }
}

fn may(state: &State, who: &str, what: Capability, key: &str) -> bool {
    let rights = state.access().rights(who);
    rights.allow(what, Target::Key(key.as_bytes()))
}

fn rights(texts: &[&str]) -> Rights {
    Rights::of("me", [&Role::new("app", rules(texts)).unwrap()])
}

#[test]
fn default_grants_cover_local_identities_only() {
    let state = Store::new().state;
    for (identity, _) in DEFAULT_GRANTS {
        assert!(may(&state, identity, Capability::Write, "a"));
        assert!(!may(&state, identity, Capability::Reveal, "a"));
        let rights = state.access().rights(identity);
        assert!(rights.allow(Capability::AdminPolicy, Target::Cluster));
    }
    for stranger in ["client/bob", "node/n1", "nobody", ""] {
        let rights = state.access().rights(stranger);
        for capability in Capability::ALL {
            assert!(!rights.allow(capability, Target::Key(b"a")), "{stranger}");
            assert!(!rights.allow(capability, Target::Cluster), "{stranger}");
        }
    }
}

#[test]
fn first_grant_change_keeps_the_default_grants() {
    let mut store = Store::new();
    store.done(grant("client/bob", &["reader"]));
    for (identity, _) in DEFAULT_GRANTS {
        assert!(may(&store.state, identity, Capability::Write, "a"));
    }
    assert_eq!(
        store.state.access().grants().len(),
        DEFAULT_GRANTS.len() + 1
    );
}

#[test]
fn deny_overrides_allow() {
    let mut store = Store::new();
    store.done(role("app", &["allow read:app/", "deny read:app/keys/"]));
    store.done(grant("client/bob", &["app", "reader"]));
    let may = |key| may(&store.state, "client/bob", Capability::Read, key);
    assert!(may("app/a") && may("elsewhere"));
    assert!(!may("app/keys/a"));
}

#[test]
fn range_requires_one_allowing_rule_and_no_overlapping_deny() {
    let rights = rights(&["allow read:app/", "deny read:app/keys/"]);
    let range = |start: &str, end: &str| {
        KeyRange::from(holdfast_proto::v1::KeyRange {
            key: Bytes::copy_from_slice(start.as_bytes()),
            end: Bytes::copy_from_slice(end.as_bytes()),
        })
    };
    let may = |range: &KeyRange| rights.allow(Capability::Read, Target::Range(range));
    assert!(may(&range("app/a", "app/k")));
    assert!(may(&range("app/keys0", "app0")));
    for over in [
        range("app/", "app0"),
        range("app/a", "app/keys/\0"),
        range("app/keys/x", ""),
        range("app/keys/x", "app/keys/z"),
        range("a", "app/b"),
        range("app/l", "b"),
        KeyRange::all(),
    ] {
        assert!(!may(&over), "{over:?}");
    }
}

#[test]
fn denied_write_also_denies_delete() {
    let may = |texts: &[&str], key| rights(texts).allow(Capability::Delete, Target::Key(key));
    let protected = ["allow write,delete:", "deny write:app/fixed/"];
    assert!(may(&protected, b"app/a"));
    assert!(!may(&protected, b"app/fixed/a"));
}

#[test]
fn read_implies_list() {
    let may = |texts: &[&str], what| rights(texts).allow(what, Target::Key(b"app/a"));
    assert!(may(&["allow read:"], Capability::List));
    assert!(may(&["allow read:app/"], Capability::List));
    assert!(!may(&["allow read:", "deny list:app/"], Capability::List));
    assert!(!may(&["allow list:"], Capability::Read));
    assert!(!may(&["allow reveal:"], Capability::Read));
    assert!(!may(&["allow write:"], Capability::Read));
}

#[test]
fn admin_and_key_capabilities_do_not_imply_each_other() {
    let may = |texts: &[&str], what, target| rights(texts).allow(what, target);
    for what in Capability::ALL.into_iter().filter(|one| !one.is_admin()) {
        assert!(!may(&["allow admin:*"], what, Target::Key(b"a")), "{what}");
    }
    let all = &["allow list,read,reveal,write,delete,lock:"];
    for what in Capability::ALL.into_iter().filter(|one| one.is_admin()) {
        assert!(!may(all, what, Target::Cluster), "{what}");
        assert!(may(&["allow admin:*"], what, Target::Cluster), "{what}");
    }
}

#[test]
fn reason_is_required_if_any_matching_rule_requires_one() {
    let rights = rights(&["allow reveal:", "allow reveal+reason:app/"]);
    let decide = |key: &'static [u8]| rights.decide(Capability::Reveal, Target::Key(key));
    assert!(decide(b"app/a").allowed && decide(b"app/a").reason_required);
    assert!(decide(b"b").allowed && !decide(b"b").reason_required);
}

#[test]
fn decision_names_the_deciding_rule() {
    let rights = rights(&["allow write:app/", "deny write:app/keys/"]);
    let by = |key: &'static [u8]| {
        let decision = rights.decide(Capability::Write, Target::Key(key));
        decision.by.map(ToString::to_string)
    };
    let deny = by(b"app/keys/x");
    assert_eq!(deny.unwrap(), "rule 2 of role app (deny write:app/keys/)");
    assert_eq!(
        by(b"app/x").unwrap(),
        "rule 1 of role app (allow write:app/)"
    );
    assert_eq!(by(b"x"), None);
}

#[test]
fn last_administrator_cannot_be_removed() {
    let mut store = Store::new();
    let last = |store: &mut Store, body| {
        let refused = store.refused(body);
        assert_reason(&refused, Reason::LastAdmin, "nothing was changed");
    };
    last(&mut store, revoke("client/admin"));
    last(&mut store, withdraw("client/admin", &["admin"]));
    // An identity without a certificate does not count as an administrator.
    store.done(role("boss", &["allow admin:policy"]));
    store.done(grant("client/bob", &["boss"]));
    last(&mut store, revoke("client/admin"));
    let issued = store.issue("client/bob");
    store.done(issued);
    store.done(revoke("client/admin"));
    last(&mut store, role("boss", &["allow admin:audit"]));
    last(&mut store, withdraw("client/bob", &["boss"]));
    last(&mut store, revoke("client/bob"));
    assert!(!may(&store.state, "client/admin", Capability::Read, "a"));
}

#[test]
fn identity_with_expired_certificate_is_not_an_administrator() {
    let mut store = Store::new();
    let issued = store.issue("client/bob");
    store.done(issued);
    store.done(grant("client/bob", &["admin"]));
    store.now += 366 * DAY_MS;
    let refused = store.refused(revoke("client/admin"));
    assert_reason(&refused, Reason::LastAdmin, "nothing was changed");
}

#[test]
fn revoked_identity_cannot_get_roles_or_certificates() {
    let mut store = Store::new();
    store.done(grant("client/bob", &["operator"]));
    store.done(revoke("client/bob"));
    assert!(store.state.access().rights("client/bob").is_revoked());
    assert!(!may(&store.state, "client/bob", Capability::Read, "a"));
    let refused = store.refused(grant("client/bob", &["reader"]));
    assert_reason(&refused, Reason::Invalid, "stays so");
    let issue = store.issue("client/bob");
    let refused = store.refused(issue);
    assert_reason(&refused, Reason::Invalid, "stays so");
}

#[test]
fn granted_and_built_in_roles_cannot_be_removed_or_changed() {
    let mut store = Store::new();
    store.done(role("app", &["allow read:app/"]));
    store.done(grant("client/bob", &["app"]));
    let refused = store.refused(Body::RoleRemove("app".into()));
    assert_reason(&refused, Reason::Invalid, "kvctl grant remove bob app");
    store.done(withdraw("client/bob", &["app"]));
    store.done(Body::RoleRemove("app".into()));
    for name in ["admin", "operator", "reader", "revealer"] {
        let refused = store.refused(role(name, &["allow read:"]));
        assert_reason(&refused, Reason::Invalid, "built in");
    }
    let refused = store.refused(grant("client/bob", &["app"]));
    assert_reason(&refused, Reason::Invalid, "there is no role app");
}

#[test]
fn certificates_are_not_issued_for_local_identities() {
    let mut store = Store::new();
    for local in ["client/embedded", "client/etcd-plaintext"] {
        let issue = store.issue(local);
        assert_reason(&store.refused(issue), Reason::Invalid, "another name");
    }
}

#[test]
fn policy_is_part_of_snapshots_and_of_the_hash() {
    let mut store = Store::new();
    let mut hashes = vec![store.state.hash()];
    let issue = store.issue("client/bob");
    for body in [
        role("app", &["allow read,reveal+reason:app/"]),
        role("app", &["allow read,reveal:app/"]),
        role("app", &["deny read,write:app/"]),
        role("app", &["allow read,reveal+reason:app/"]),
        grant("client/bob", &["app"]),
        grant("client/bob", &["app", "reader"]),
        issue,
        revoke("client/eve"),
    ] {
        store.done(body);
        hashes.push(store.state.hash());
        let back = State::from_rows(store.state.rows()).unwrap();
        assert_eq!(back.hash(), store.state.hash());
        assert_eq!(back.access().version(), store.state.access().version());
    }
    let back = State::from_rows(store.state.rows()).unwrap();
    assert!(back.access().is_revoked("client/eve"));
    assert!(may(&back, "client/bob", Capability::Reveal, "app/a"));
    // The fourth policy equals the first one; all others differ.
    assert_eq!(hashes.remove(4), hashes[1]);
    let different: std::collections::BTreeSet<_> =
        hashes.iter().map(|hash| *hash.as_bytes()).collect();
    assert_eq!(different.len(), hashes.len());
}

#[test]
fn restored_cluster_has_its_first_administrator_and_keeps_other_grants() {
    let mut store = Store::new();
    store.done(Body::ClusterInit(Box::new(holdfast_core::ClusterInit {
        cluster_id: "c-1".into(),
        cluster_name: "shop".into(),
        founder: holdfast_proto::NodeId(1),
        name: "n1".parse().unwrap(),
        address: "127.0.0.1:7101".into(),
        public_key: Bytes::from_static(b"key"),
    })));
    let issue = store.issue("client/bob");
    store.done(issue);
    store.done(grant("client/bob", &["admin"]));
    store.done(grant("client/eve", &["reader"]));
    store.done(revoke("client/admin"));
    store.done(revoke("client/mallory"));
    let restored = store.state.clone().restored(RestoredCluster {
        at: holdfast_proto::Timestamp::default(),
        cluster_id: "c-2".into(),
        name: "n1".parse().unwrap(),
        address: "127.0.0.1:7201".into(),
        public_key: Bytes::from_static(b"new key"),
    });
    let state = restored.unwrap();
    assert!(may(&state, "client/admin", Capability::Write, "a"));
    assert!(may(&state, "client/eve", Capability::Read, "a"));
    assert!(state.access().is_revoked("client/mallory"));
}

#[test]
fn rules_round_trip_and_invalid_rules_are_refused() {
    for text in [
        "allow read:app/",
        "allow list,read,write,delete:",
        "deny reveal:app/keys/",
        "allow read,reveal+reason:app/",
        "allow admin:members",
        "allow admin:policy,admin:audit",
        "allow admin:*",
        "allow read:a:b",
    ] {
        assert_eq!(text.parse::<Rule>().unwrap().to_string(), text);
    }
    for (text, why) in [
        ("read:app/", RuleError::Effect),
        ("allow read", RuleError::NoPrefix),
        ("allow admin:members,read", RuleError::AdminWithKeys),
        ("deny reveal+reason:a", RuleError::ReasonWithoutReveal),
        ("allow read+reason:a", RuleError::ReasonWithoutReveal),
    ] {
        assert_eq!(text.parse::<Rule>(), Err(why), "{text}");
    }
    assert!(matches!(
        "allow reed:app/".parse::<Rule>(),
        Err(RuleError::Capability(_))
    ));
    let long = format!("allow read:{}", "x".repeat(limits::KEY_BYTES + 1));
    assert_eq!(long.parse::<Rule>(), Err(RuleError::PrefixTooLong));
    assert!(Role::new("App", Vec::new()).is_err());
}

fn any_rule() -> impl Strategy<Value = Rule> {
    let keys = proptest::sample::subsequence(&Capability::ALL[..6], 1..=6);
    (any::<bool>(), keys, "[ab/]{0,3}").prop_map(|(deny, capabilities, prefix)| {
        let capabilities: Capabilities = capabilities.into_iter().collect();
        Rule::new(deny, capabilities, prefix.into_bytes().into(), false).unwrap()
    })
}

proptest! {
    /// Otherwise a range read could return keys that cannot be read individually.
    #[test]
fn allowed_range_contains_only_allowed_keys(
        texts in proptest::collection::vec(any_rule(), 0..6),
        (start, end) in ("[ab/]{0,4}", "[ab/]{0,4}"),
        keys in proptest::collection::vec("[ab/]{1,4}", 32),
        what in proptest::sample::select(&Capability::ALL[..6]),
    ) {
        let rights = Rights::of("me", [&Role::new("r", texts).unwrap()]);
        let range = KeyRange::from(holdfast_proto::v1::KeyRange {
            key: start.into_bytes().into(),
            end: end.into_bytes().into(),
        });
        if rights.allow(what, Target::Range(&range)) {
            for key in keys.iter().filter(|key| range.contains(key.as_bytes())) {
                prop_assert!(rights.allow(what, Target::Key(key.as_bytes())), "{key}");
            }
        }
    }

    #[test]
fn allow_and_decide_agree(
        texts in proptest::collection::vec(any_rule(), 0..6),
        key in "[ab/]{1,4}",
        what in proptest::sample::select(&Capability::ALL[..]),
    ) {
        let rights = Rights::of("me", [&Role::new("r", texts).unwrap()]);
        let target = Target::Key(key.as_bytes());
        prop_assert_eq!(rights.allow(what, target), rights.decide(what, target).allowed);
        if rights.allow(what, target) {
            prop_assert!(rights.has_any([what].into_iter().collect()));
        }
    }

    #[test]
fn parsed_rules_round_trip(text in "\\PC{0,40}") {
        for text in [text.clone(), format!("allow {text}"), format!("deny read:{text}")] {
            if let Ok(rule) = text.parse::<Rule>() {
                prop_assert_eq!(rule.to_string().parse::<Rule>(), Ok(rule));
            }
        }
    }
}
