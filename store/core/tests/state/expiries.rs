//! The index of expiries has exactly the present secrets that expire, also after a snapshot.

use std::collections::BTreeMap;

use holdfast_core::{Body, State};
use holdfast_proto::Timestamp;
use proptest::{collection::vec, prelude::*, sample::select};

use crate::{
    keyring::{plain, seal},
    secrecy::upgraded_store,
    store::key,
};

#[derive(Clone, Copy, Debug)]
enum Step {
    Secret(Option<u64>),
    Plain,
    Delete,
    Destroy,
}

const STEPS: [Step; 6] = [
    Step::Secret(Some(1)),
    Step::Secret(Some(2)),
    Step::Secret(None),
    Step::Plain,
    Step::Delete,
    Step::Destroy,
];

proptest! {
    #[test]
    fn an_expiry_ends_with_its_version(
        steps in vec((select(&["a", "b", "c"][..]), select(&STEPS[..])), 1..16),
    ) {
        let (mut store, mut model) = (upgraded_store(), BTreeMap::new());
        for (name, step) in steps {
            model.remove(name);
            match step {
                Step::Secret(expires) => {
                    let expires = expires.map(Timestamp::from_millis);
                    store.done(expiring(&store.state, name, expires));
                    model.extend(expires.map(|at| (name, at)));
                }
                Step::Plain => drop(store.done(plain(name, true))),
                Step::Delete => drop(store.delete(name)),
                Step::Destroy => drop(store.run(Body::SecretDestroy { key: key(name), revision: None })),
            }
            let mut expected = Vec::from_iter(model.iter().map(|(name, at)| (*at, key(name))));
            expected.sort();
            let restored = State::from_rows(store.state.rows()).unwrap();
            prop_assert_eq!(restored.hash(), store.state.hash());
            for state in [&store.state, &restored] {
                let found = state.expiring_secrets().map(|(at, key)| (at, key.clone()));
                prop_assert_eq!(&Vec::from_iter(found), &expected);
            }
        }
    }
}

#[test]
fn nodes_that_disagree_about_an_expiry_have_different_hashes() {
    let hashes = [None, Some(1), Some(2)].map(|expires| {
        let mut store = upgraded_store();
        store.done(expiring(
            &store.state,
            "a",
            expires.map(Timestamp::from_millis),
        ));
        store.state.hash()
    });
    assert!(hashes[0] != hashes[1] && hashes[1] != hashes[2]);
}

fn expiring(state: &State, name: &str, expires: Option<Timestamp>) -> Body {
    let version = state.get(name.as_bytes()).map_or(0, |it| it.meta.version);
    let mut body = seal(name, version + 1, 1);
    if let Body::Put(put) = &mut body {
        put.put.seal.as_mut().unwrap().meta.expires = expires;
    }
    body
}
