//! The server's part of [named encryption keys](holdfast_model::transit): no write loses a version, and the leader activates
//! new ones.

mod fresh_version;
mod retirement;

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

use holdfast_core::State;
use holdfast_kernel::{
    admission::{
        Actor, Failure, Write, records,
        review::{Destruction, Review, broken},
    },
    context::{
        NodeContext,
        findings::{Finding, Visibility, invalid_record},
    },
    feature::Feature,
    health::Survey,
    keyring::envelopes,
    tasks::Rounds,
};
use holdfast_model::{
    finding::Severity,
    key_life::Version,
    lost_key::KeyId,
    record::{Record, Violation, require},
    transit::{FOLDER, KEY_BYTES, KeyVersions, TransitName},
};
use holdfast_proto::{KeyRange, Timestamp, ValueKind};
use tokio_util::task::TaskTracker;

pub(crate) use self::{fresh_version::FreshVersion, retirement::note_destruction};
use crate::features::holders;

/// Named keys.
pub(crate) struct Transit;

impl Feature for Transit {
    fn start(&self, context: &Arc<NodeContext>, tasks: &TaskTracker) {
        tasks.spawn(run(context.clone()));
    }

    fn review(&self, review: &mut Review<'_>) -> Result<(), Failure> {
        self::review(review)
    }

    fn review_destruction(
        &self,
        review: &mut Review<'_>,
        destruction: &Destruction<'_>,
    ) -> Result<(), Failure> {
        retirement::review_destruction(review, destruction)
    }

    fn findings(&self, survey: &Survey<'_>) -> Vec<Finding> {
        findings(survey.state, survey.now)
    }
}

fn review(review: &mut Review<'_>) -> Result<(), Failure> {
    let mut names = BTreeSet::new();
    for key in review.records(Record::Transit) {
        if KeyId::of_record(key).is_some() {
            continue;
        }
        if let Some((name, version)) = TransitName::of_retired_key(key) {
            retirement::check_record(review, &name, version)?;
            continue;
        }
        let part = TransitName::of_key(key);
        if review.after.get(key.as_bytes()).is_some() {
            let length =
                envelopes::open_current(review.keys, review.after, key)?.map(|secret| secret.len());
            let is_valid = part
                .as_ref()
                .is_some_and(|(_, version)| length == version.map(|_| KEY_BYTES));
            require(is_valid, || {
                "only `kvctl transit` writes named keys".to_owned()
            })
            .map_err(broken(key))?;
        }
        let Some((name, version)) = part else {
            continue;
        };
        if let Some(version) = version {
            retirement::check_number(review, &name, version)?;
        }
        // The leader activates a new version, which its author could not do with `create` alone.
        if let (Actor::Client(caller), Some(_)) = (review.actor, review.after.get(key.as_bytes())) {
            caller
                .permit(review.before)
                .write(name.active_key().as_bytes())?;
        }
        names.insert(name);
    }
    for name in names {
        review.rely_on(name.range());
        let key = name.active_key();
        let after = read(review.after, &name).map_err(broken(&key))?;
        // What an earlier release has stored there can be deleted.
        if let Ok(before) = read(review.before, &name) {
            before.check_change_to(&after).map_err(broken(&key))?;
        }
    }
    Ok(())
}

/// On the leader, replaces superseded versions, and activates each new version that all who decrypt have. Runs until the node stops.
async fn run(context: Arc<NodeContext>) {
    let mut rounds = Rounds::new(&context, POLL_INTERVAL);
    let activating = async {
        loop {
            rounds.next().await;
            if !context.leadership().is_self_ready {
                continue;
            }
            fresh_version::replace_superseded(&context).await;
            let now = Timestamp::from_millis(context.replica.now_ms());
            let due = |state: &State| {
                let is_due = |key: &KeyVersions| {
                    let pending = key.pending();
                    pending.is_some_and(|(_, since, _)| {
                        let waiting = Version {
                            since,
                            ..Version::default()
                        };
                        holders::find(state, &key.name.prefix(), now, |it| it.delays(waiting))
                            .is_none()
                    })
                };
                let all = all(state).filter_map(|(_, key)| key.ok().filter(is_due)?.activation());
                all.collect::<Vec<_>>()
            };
            for transaction in due(&context.replica.store().view()) {
                let write = Write::new(Actor::Node(context.author()), transaction);
                if let Err(failure) = context.write(write, Instant::now() + TIMEOUT).await {
                    let why = tonic::Status::from(failure);
                    tracing::debug!(
                        why = why.message(),
                        "a version of a named key is not active yet"
                    );
                }
            }
        }
    };
    context.closing.run_until_cancelled(activating).await;
}

/// Keys that cannot encrypt, and rotations that do not end.
fn findings(state: &State, now: Timestamp) -> Vec<Finding> {
    let of = |(name, key): (TransitName, Result<KeyVersions, Violation>)| {
        let key = match key {
            Ok(key) => key,
            Err(why) => return Some(invalid_record(&name.active_key(), &why)),
        };
        let finding = match key.pending() {
            Some((version, _, at)) if now.millis_since(state.corrected_time(at)) > WAITING_MS => {
                Finding::new(
                    "transit-waiting",
                    Severity::Warning,
                    name.as_str(),
                    format!(
                        "version {version} of the key {name} is not used, because not all who decrypt have it"
                    ),
                    format!("kvctl fleet {}", name.prefix()),
                )
            }
            _ if key.exists() && !key.versions.contains_key(&key.active) => Finding::new(
                "transit-unusable",
                Severity::Critical,
                name.as_str(),
                format!("the key {name} cannot encrypt, because its active version was destroyed"),
                format!(
                    "kvctl transit rotate {name} --now # what that version has encrypted needs `kvctl backup restore`"
                ),
            ),
            _ => return None,
        };
        Some(finding.visible_to(Visibility::Prefix(name.prefix().into())))
    };
    all(state).filter_map(of).collect()
}

/// The names of all keys.
pub(crate) fn names(state: &State) -> BTreeSet<TransitName> {
    let folder = KeyRange::prefix(FOLDER);
    let keys = state.range(&folder);
    keys.filter_map(|(key, _)| Some(TransitName::of_key(key)?.0))
        .collect()
}

fn all(state: &State) -> impl Iterator<Item = (TransitName, Result<KeyVersions, Violation>)> {
    names(state)
        .into_iter()
        .map(|name| (name.clone(), read(state, &name)))
}

/// A plain value in the place of a version is none.
pub(crate) fn read(state: &State, name: &TransitName) -> Result<KeyVersions, Violation> {
    let range = name.range();
    let is_version = |key| matches!(TransitName::of_key(key), Some((_, Some(_))));
    let is_secret = |key: &[u8]| {
        state
            .get(key)
            .is_some_and(|entry| entry.value.kind() == ValueKind::Sealed)
    };
    let keys = records::stored(state, &range)
        .filter(|stored| !is_version(stored.key) || is_secret(stored.key.as_bytes()));
    KeyVersions::read(name.clone(), keys)
}

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const TIMEOUT: Duration = Duration::from_secs(10);
const WAITING_MS: u64 = 10 * 60 * 1_000;
