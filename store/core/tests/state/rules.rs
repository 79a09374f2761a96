//! The keys that a rule covers, before and after cluster version 5.

use holdfast_core::{
    Body, RestoredCluster, State,
    access::{Capability, GrantChange, Role, Rule, Target},
};
use holdfast_proto::Timestamp;
use proptest::{collection::vec, prelude::*};

use crate::{members::cluster_init, store::Store};

/// Whether it denies, and its text after the colon.
type Text = (bool, String);

fn store_with(version: u32, texts: &[Text]) -> Store {
    let rule = |(deny, text): &Text| Rule::parse(*deny, &format!("read:{text}")).unwrap();
    let mut store = Store::new();
    store.raise_to(version);
    let role = Role::new("role", texts.iter().map(rule).collect()).unwrap();
    store.done(Body::RoleSet(role));
    store.done(Body::GrantChange(GrantChange {
        identity: "client/a".into(),
        add: vec!["role".into()],
        remove: Vec::new(),
    }));
    store
}

/// Also checks that the ranges for listings say the same, each key at most once.
fn may_read(state: &State, key: &str) -> bool {
    let rights = state.rights("client/a");
    let is_allowed = rights.allow(Capability::Read, Target::Key(key.as_bytes()));
    let ranges = rights.ranges(Capability::Read);
    let containing = ranges.iter().filter(|it| it.contains(key.as_bytes()));
    assert_eq!(containing.count(), usize::from(is_allowed), "{key}");
    for range in &ranges {
        assert!(rights.allow(Capability::Read, Target::Range(range)));
    }
    is_allowed
}

fn decide(texts: &[Text], covers: impl Fn(&Text) -> bool) -> bool {
    let any = |deny| texts.iter().any(|text| text.0 == deny && covers(text));
    any(false) && !any(true)
}

fn texts(pattern: &'static str) -> impl Strategy<Value = Vec<Text>> {
    vec((proptest::bool::weighted(0.25), pattern), 1..4)
}

proptest! {
    #[test]
    fn a_new_rule_covers_what_it_says(
        texts in texts("[a/-]{0,3}[*]?"),
        keys in vec("[a/@*-]{1,4}", 48),
    ) {
        let state = State::from_rows(store_with(5, &texts).state.rows()).unwrap();
        for key in keys {
            let expected = decide(&texts, |(deny, text)| {
                let is_prefix = *deny || text.is_empty() || text.ends_with(['/', '*']);
                key.strip_prefix(text.trim_end_matches('*'))
                    .is_some_and(|rest| is_prefix || rest.is_empty() || rest.starts_with(['/', '@']))
            });
            prop_assert_eq!(may_read(&state, &key), expected, "{}", key);
        }
    }

    #[test]
    fn a_stored_rule_remains_a_prefix(
        texts in texts("[a/*]{0,3}"),
        keys in vec("[a/@*]{1,4}", 48),
    ) {
        let mut store = store_with(4, &texts);
        let mut states = vec![store.state.clone()];
        for _ in 0..2 {
            store.raise_to(5);
            states.push(store.state.clone());
            states.push(State::from_rows(store.state.rows()).unwrap());
        }
        let mut backed_up = store_with(4, &texts);
        backed_up.done(cluster_init());
        states.extend(backed_up.state.restored(RestoredCluster {
            cluster_id: "restored".into(),
            name: "n1".parse().unwrap(),
            address: "n1:1".into(),
            public_key: "key".into(),
            at: Timestamp::from_millis(backed_up.now),
        }));
        for key in keys {
            let expected = decide(&texts, |(_, text)| key.starts_with(text));
            for state in &states {
                prop_assert_eq!(may_read(state, &key), expected, "{}", key);
            }
        }
    }
}

#[test]
fn a_rule_for_a_certificate_includes_its_revocations_and_no_other_certificate() {
    for text in ["certificates/web", "certificates/web/certificate"] {
        let state = store_with(5, &[(false, text.to_owned())]).state;
        assert!(may_read(&state, "certificates/web/certificate-revocations"));
        assert!(!may_read(&state, "certificates/webmail/certificate"));
    }
}

#[test]
fn a_final_identity_names_one_key_and_a_stored_one_still_matches_nothing() {
    let texts = [(false, "hosts/{identity}".to_owned())];
    let (new, mut stored) = (store_with(5, &texts), store_with(4, &texts));
    stored.raise_to(5);
    for (key, is_covered) in [("hosts/a", true), ("hosts/a/b", true), ("hosts/ab", false)] {
        assert_eq!(may_read(&new.state, key), is_covered, "{key}");
        assert!(!may_read(&stored.state, key), "{key}");
    }
    assert_ne!(
        new.state.access().version(),
        store_with(4, &texts).state.access().version(),
        "cached rights would keep the earlier reading"
    );
}
