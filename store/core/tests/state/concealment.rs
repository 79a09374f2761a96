//! A plain version that a secret has followed is served as a secret.

use holdfast_core::{Body, Retention, State};
use holdfast_proto::{KeyRange, Revision, ValueKind};
use proptest::{collection::vec, prelude::*};

use crate::{
    keyring::{open_store, plain, seal},
    store::key,
};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Step {
    Plain,
    Secret,
    Delete,
}

proptest! {
    #[test]
    fn exactly_the_versions_up_to_the_last_secret_are_secrets(
        steps in vec(proptest::sample::select(&[Step::Plain, Step::Secret, Step::Delete][..]), 1..10),
        versions in 0..10_u64,
    ) {
        let mut store = open_store();
        let retention = Retention { versions, age_ms: 0, bytes: u64::MAX };
        store.done(Body::SetRetention { prefix: "a".into(), retention: Some(retention) });
        let mut last_secret = 0;
        for step in steps {
            let version = store.state.get(b"a").map_or(1, |entry| entry.meta.version + 1);
            match step {
                Step::Plain => store.done(plain("a", true)),
                Step::Secret => store.done(seal("a", version, 1)),
                Step::Delete => store.delete("a"),
            };
            if step == Step::Secret {
                last_secret = store.state.revision();
            }
        }
        for state in [&store.state, &State::from_rows(store.state.rows()).unwrap()] {
            for meta in state.history(b"a").iter().filter(|meta| !meta.is_deletion()) {
                let is_secret = state.serves_as_secret(&key("a"), meta);
                prop_assert_eq!(is_secret, meta.revision.get() <= last_secret);
            }
        }
        // The window of watchers also has the versions that were pruned.
        for change in store.state.recent_changes(1, usize::MAX).unwrap() {
            for entry in change.events.iter().flat_map(|it| it.now.iter().chain(&it.before)) {
                let is_secret = entry.value.kind() == ValueKind::Sealed;
                prop_assert_eq!(is_secret, entry.meta.revision.get() <= last_secret);
            }
        }
    }
}

#[test]
fn a_comparison_does_not_confirm_a_guess() {
    let mut store = open_store();
    for body in [plain("a", true), seal("a", 2, 1), plain("a", true)] {
        store.done(body);
    }
    let [first, guess] = [1, 3].map(|number| Revision::new(number).unwrap());
    let (state, all) = (&store.state, KeyRange::all());
    assert_eq!(state.diff(&all, first, guess).unwrap().len(), 1);
    assert_eq!(state.diff(&all, first, first).unwrap().len(), 0);
    let known = state.known_differences(&all, first).unwrap();
    assert_eq!(known.differences.len(), 1);
}
