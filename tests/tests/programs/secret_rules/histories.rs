//! Random histories of a key and its overrides, in which up to three calls of the SDK race.
//!
//! The store's own history is replayed afterwards. The note of each version tells which step has written it.

use std::{collections::BTreeMap, ops::RangeInclusive};

use futures::future::join_all;
use holdfast_client::{
    Client, DeleteOptions, DestroyOptions, HistoryOptions, Key, KeyRange, Operation, PutOptions,
    RangeOptions, Reason, Revision, Transaction, Version, WriteError,
};
use holdfast_tests::{
    harness::{Cluster, wait},
    nightly, recovery, scenario,
};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};

use super::{OVERRIDE, SETTING, key};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_unconfirmed_write_leaves_plaintext_beside_a_secret() {
    let cluster = Cluster::of(1).await.unwrap();
    wait::until_upgraded(&cluster).await.unwrap();
    let shares = cluster.folder().join("shares");
    let set_up = recovery::set_up(&cluster.context_file(), &shares).await;
    set_up.unwrap();
    let client = cluster.client().await.unwrap();
    let first = scenario::seed();
    let mut refusals = 0;
    for seeds in Vec::from_iter(first..first + nightly::or(16, 400)).chunks(8) {
        for history in join_all(seeds.iter().map(|seed| History::run(&client, *seed))).await {
            history.check();
            refusals += history.refusals.len();
        }
    }
    assert!(refusals > 0, "seed {first} (HOLDFAST_SEED) tested no rule");
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Plain(&'static str),
    Confirmed(&'static str),
    Secret(&'static str),
    /// One transaction makes the setting a secret, and gives this key plaintext.
    Mixed(&'static str),
    Delete(&'static str),
    Destroy(&'static str),
    /// Of one key, or of all.
    Rollback(Option<&'static str>, Revision),
}

impl Step {
    fn random(random: &mut StdRng, revisions: &[u64]) -> Self {
        let name = *[SETTING, SETTING, OVERRIDE, ROLE_OVERRIDE, STRAY]
            .choose(random)
            .unwrap();
        let earlier = Revision::new(*revisions.choose(random).unwrap()).unwrap();
        match random.random_range(0..14) {
            0..5 => Self::Plain(name),
            5 => Self::Confirmed(name),
            6..8 => Self::Secret(name),
            8 if name != SETTING => Self::Mixed(name),
            8..11 => Self::Delete(name),
            11 => Self::Destroy(name),
            12 => Self::Rollback(Some(name), earlier),
            _ => Self::Rollback(None, earlier),
        }
    }

    async fn run(self, client: &Client, prefix: &str, value: String) -> Result<(), WriteError> {
        let (note, key) = (format!("{self:?}"), |name| key(prefix, name));
        match self {
            Self::Plain(name) | Self::Confirmed(name) => {
                let options = PutOptions {
                    replace_secret: matches!(self, Self::Confirmed(_)),
                    note,
                    ..PutOptions::default()
                };
                client.put_with(key(name), value, options).await.map(drop)
            }
            Self::Secret(name) => client.secrets().put(key(name), value).await.map(drop),
            Self::Mixed(name) => {
                let both = Transaction::new()
                    .then(Operation::put(&key(name), value.clone()))
                    .then(Operation::put_secret(&key(SETTING), value));
                client.transact(both, note).await.map(drop)
            }
            Self::Delete(name) => {
                let range = KeyRange::single(&key(name));
                let deleted = client.delete_range(range, DeleteOptions::default());
                deleted.await.map(drop)
            }
            Self::Destroy(name) => {
                let options = DestroyOptions {
                    note,
                    ..DestroyOptions::default()
                };
                client.secrets().destroy(key(name), options).await.map(drop)
            }
            Self::Rollback(name, to) => {
                let single = name.map(|name| KeyRange::single(&key(name)));
                let range = single.unwrap_or_else(|| KeyRange::prefix(prefix));
                client.rollback(range, to, note).await.map(drop)
            }
        }
    }
}

struct History {
    seed: u64,
    prefix: String,
    rounds: Vec<Vec<Step>>,
    /// The keys for which a put was refused, with the revisions during which it ran.
    refusals: Vec<(&'static str, RangeInclusive<u64>)>,
    /// Oldest first.
    versions: BTreeMap<Key, Vec<Version>>,
}

impl History {
    async fn run(client: &Client, seed: u64) -> Self {
        let (mut random, prefix) = (StdRng::seed_from_u64(seed), format!("histories/{seed}/"));
        let (mut rounds, mut refusals) = (Vec::new(), Vec::new());
        let first = client.put(key(&prefix, SETTING), "first").await.unwrap();
        let mut revisions = vec![first.revision.get()];
        for round in 0..ROUNDS {
            let steps =
                (0..random.random_range(1..=3)).map(|_| Step::random(&mut random, &revisions));
            let steps = Vec::from_iter(steps);
            let calls = (steps.iter().enumerate())
                .map(|(index, step)| step.run(client, &prefix, format!("{round}.{index}")));
            let replies = join_all(calls).await;
            let now = client.range(KeyRange::prefix(&prefix), RangeOptions::default());
            let during = revisions[round]..=now.await.unwrap().revision;
            for (step, reply) in steps.iter().zip(replies) {
                let is_refused = matches!(
                    reply,
                    Err(WriteError::Refused {
                        reason: Reason::IsSecret,
                        ..
                    })
                );
                match (step, reply) {
                    (_, Ok(())) => {}
                    (Step::Plain(name), _) if is_refused => refusals.push((*name, during.clone())),
                    (Step::Mixed(_), _) if is_refused => {}
                    // There may be no secret to destroy, and a destroyed one cannot return.
                    (Step::Destroy(_) | Step::Rollback(..), Err(_)) if !is_refused => {}
                    (_, Err(error)) => panic!("seed {seed} (HOLDFAST_SEED): {step:?}: {error:?}"),
                }
            }
            revisions.push(*during.end());
            rounds.push(steps);
        }
        let mut versions = BTreeMap::new();
        for key in [SETTING, OVERRIDE, ROLE_OVERRIDE, STRAY].map(|name| key(&prefix, name)) {
            // Only a history with values tells what was destroyed.
            let options = HistoryOptions {
                values: true,
                ..HistoryOptions::default()
            };
            let history = client.key_history(key.clone(), options);
            let newest_first = history.await.unwrap().versions;
            versions.insert(key, newest_first.into_iter().rev().collect());
        }
        Self {
            seed,
            prefix,
            rounds,
            refusals,
            versions,
        }
    }

    fn check(&self) {
        let context = format!("seed {} (HOLDFAST_SEED): {:?}", self.seed, self.rounds);
        for name in [SETTING, OVERRIDE, ROLE_OVERRIDE, STRAY] {
            for version in self.versions_of(name).iter().filter(|it| is_plain(it)) {
                let (revision, step) = (version.entry.modified.get(), &version.entry.note);
                let is_protected = self.is_secret(name, revision - 1)
                    || self.was_just_destroyed(name, revision - 1)
                    || (is_override(name) && self.is_secret(SETTING, revision));
                assert!(
                    !is_protected || step.starts_with("Confirmed"),
                    "{step} has written plaintext to {name} at revision {revision}; {context}"
                );
            }
        }
        for (name, during) in &self.refusals {
            let guards = |name, revision| {
                self.is_secret(name, revision) || self.is_destroyed(name, revision)
            };
            let has_cause = |revision| {
                guards(name, revision) || (is_override(name) && guards(SETTING, revision))
            };
            assert!(
                during.clone().any(has_cause),
                "{name} was refused without a cause in {during:?}; {context}"
            );
        }
    }

    fn versions_of(&self, name: &str) -> &[Version] {
        &self.versions[&key(&self.prefix, name)]
    }

    /// The versions up to a revision.
    fn until(&self, name: &str, revision: u64) -> &[Version] {
        let versions = self.versions_of(name);
        &versions[..versions.partition_point(|it| it.entry.modified.get() <= revision)]
    }

    fn is_secret(&self, name: &str, revision: u64) -> bool {
        let current = self.until(name, revision).last();
        current.is_some_and(|it| !it.deleted && !is_plain(it))
    }

    /// Whether a destruction has removed the key.
    fn was_just_destroyed(&self, name: &str, revision: u64) -> bool {
        matches!(self.until(name, revision), [.., secret, end] if secret.destroyed && end.deleted && end.entry.note.starts_with("Destroy"))
    }

    /// Whether the newest value at a revision was destroyed, then or later.
    fn is_destroyed(&self, name: &str, revision: u64) -> bool {
        let newest = self.until(name, revision).iter().rfind(|it| !it.deleted);
        newest.is_some_and(|it| it.destroyed)
    }
}

/// A plain version that a secret has followed is served as a secret without a digest.
fn is_plain(version: &Version) -> bool {
    let has_value = !version.deleted && !version.destroyed;
    has_value && (version.digest.is_empty() || !version.entry.is_secret())
}

fn is_override(name: &str) -> bool {
    [OVERRIDE, ROLE_OVERRIDE].contains(&name)
}

const ROLE_OVERRIDE: &str = "word@role:web";
/// No override, so no secret but its own protects it.
const STRAY: &str = "word@web1";
const ROUNDS: usize = 25;
