//! A model follows generated histories of a secret and its override: when they expire, and whether Alice knows them.

use std::{collections::BTreeSet, slice};

use holdfast_client::{
    Client, Key, KeyRange, RevealOptions, Revision, SecretPutOptions, Timestamp, admin::Knowledge,
};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

use super::{client_of, start};

#[derive(Clone, Copy, Debug)]
struct Version {
    revision: Revision,
    value: u8,
    expires: Option<Timestamp>,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expiry_and_knowledge_follow_the_value() {
    let (_cluster, operator, admin) = start().await;
    operator
        .ok("role set folder --allow read,reveal,write,delete:s/")
        .await;
    let alice = client_of(&operator.create("identity issue alice --role folder").await).await;
    for seed in 0..12 {
        let mut random = StdRng::seed_from_u64(seed);
        let keys = ["", "@node:a"].map(|end| Key::new(format!("s/{seed}/pin{end}")).unwrap());
        let (mut histories, mut known) = ([Vec::new(), Vec::new()], BTreeSet::<u8>::new());
        for step in 0..10 {
            let place = usize::from(step == 1 || (step > 1 && random.random_bool(0.3)));
            let (key, history) = (&keys[place], &mut histories[place]);
            let is_alice = random.random_bool(0.3);
            let actor = if is_alice { &alice } else { &admin };
            let learned = act(actor, key, history, &mut random).await;
            known.extend(learned.filter(|_| is_alice));

            let answer = admin.audit().known_to("client/alice", &keys).await.unwrap();
            for (key, history) in keys.iter().zip(&histories) {
                let Some(present) = history.last() else {
                    continue;
                };
                let expected = known
                    .contains(&present.value)
                    .then_some(&Knowledge::Certain);
                let case =
                    format!("seed {seed}, step {step}: {key} has {history:?}, known: {known:?}");
                assert_eq!(answer.secrets.get(key), expected, "{case}");
                let entry = admin.get(key.clone()).await.unwrap().unwrap().entry;
                let expiries = admin.secrets().expiries(slice::from_ref(&entry)).await;
                assert_eq!(expiries.unwrap(), [present.expires], "{case}");
            }
        }
    }
}

/// Writes, reveals or rolls back. Returns the value that this has shown the actor.
async fn act(
    actor: &Client,
    key: &Key,
    history: &mut Vec<Version>,
    random: &mut StdRng,
) -> Option<u8> {
    let secrets = actor.secrets();
    if history.is_empty() || random.random_bool(0.4) {
        let value = random.random_range(0..4);
        let expires = Timestamp::from_millis(random.random_range(1..4));
        let expires = random.random_bool(0.5).then_some(expires);
        let (secret, options) = (format!("value {value}"), SecretPutOptions::default());
        let written = match expires {
            Some(at) => secrets.put_expiring(key.clone(), secret, at, options).await,
            None => secrets.put(key.clone(), secret).await,
        };
        let revision = written.unwrap().revision;
        history.push(Version {
            revision,
            value,
            expires,
        });
        return Some(value);
    }
    let earlier = history[random.random_range(0..history.len())];
    if random.random_bool(0.4) {
        let options = RevealOptions {
            revision: Some(earlier.revision),
            ..RevealOptions::default()
        };
        secrets.reveal_with(key.clone(), options).await.unwrap();
        return Some(earlier.value);
    }
    actor
        .rollback(KeyRange::single(key), earlier.revision, "")
        .await
        .unwrap();
    let revision = actor
        .get(key.clone())
        .await
        .unwrap()
        .unwrap()
        .entry
        .modified;
    history.push(Version {
        revision,
        ..earlier
    });
    None
}
