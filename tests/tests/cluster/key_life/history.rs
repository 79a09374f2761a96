//! The steps of a history, and how a seed chooses them.

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use serde::{Deserialize, Serialize};

use self::Step::{
    Archive, BackUp, Deny, Discard, Encrypt, FollowAdvice, Forget, Import, ImportAgain, Job,
    Outage, PassDays, Restore, RestoreVersions, Resume, Retire, Revoke, Rewrap, RollBack, Rotate,
    RotateNow, Seal, Start, Stop,
};

/// At its beginning, there is a backup, but no key, and no service runs.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct History {
    /// `None`: a script, in which every step must be possible.
    pub(super) seed: Option<u64>,
    pub(super) kind: Kind,
    pub(super) steps: Vec<Step>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Kind {
    NamedKey,
    IssuedCertificate,
    ImportedCertificate,
}

/// A number is the index of a service, unless the step says otherwise. Steps of the operator first end an outage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Step {
    Start(usize),
    Stop(usize),
    Encrypt(usize),
    /// Starts, encrypts, and ends at once.
    Job(usize),
    /// The same for the job that has no private key.
    Seal,
    /// Encrypts the data of other versions again.
    Rewrap(usize),
    /// Adds a version, or creates the key if it is missing.
    Rotate,
    /// Waits for nobody: `--now` for a named key, and a revocation for a certificate.
    RotateNow,
    /// Imports a new version, also over an issued certificate.
    Import,
    /// Repeats the import with this index.
    ImportAgain(usize),
    /// Returns to a version that only decrypts; 0 is the oldest.
    RollBack(usize),
    /// Retires a version that only decrypts; 0 is the oldest.
    Retire(usize),
    /// Stops a service, and deletes its reports.
    Forget(usize),
    /// Takes its role away.
    Deny(usize),
    /// Revokes its identity.
    Revoke(usize),
    BackUp,
    /// Replaces the node with the last backup.
    Restore,
    /// Makes a backup that only `RestoreVersions` uses.
    Archive,
    /// Brings the archived versions back into the running cluster.
    RestoreVersions,
    /// Gives up all versions that findings name as lost.
    Discard,
    Outage,
    Resume,
    PassDays(u32),
    FollowAdvice,
}

impl Kind {
    pub(super) const ALL: [Self; 3] = [
        Self::NamedKey,
        Self::IssuedCertificate,
        Self::ImportedCertificate,
    ];
}

impl History {
    pub(super) fn generate(seed: u64) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let kind = Kind::ALL[(seed % 3) as usize];
        let mut steps = vec![Rotate];
        steps.extend((0..SERVICES).filter(|_| random.random_bool(0.8)).map(Start));
        steps.extend(random.random_bool(0.7).then_some(BackUp));
        while steps.len() < MIN_STEPS {
            for step in episode(&mut random, kind) {
                if random.random_bool(0.15) {
                    steps.push(single(&mut random, kind));
                }
                steps.extend(random.random_bool(0.92).then_some(step));
            }
        }
        steps.push(FollowAdvice);
        let seed = Some(seed);
        Self { seed, kind, steps }
    }
}

/// Steps that belong together. Independent steps would seldom get as far as a retirement.
fn episode(random: &mut StdRng, kind: Kind) -> Vec<Step> {
    let one = random.random_range(0..SERVICES);
    let other = (one + random.random_range(1..SERVICES)) % SERVICES;
    let version = random.random_range(0..3);
    match random.random_range(0..17) {
        0 => vec![Encrypt(one), Rotate, Rewrap(other), Retire(version)],
        1 => vec![Stop(one), Rotate, Encrypt(other), Outage, Start(one)],
        2 => vec![Forget(one), Rotate, Retire(0), Outage, Job(one), Resume],
        3 => vec![BackUp, Rotate, Encrypt(one), Restore],
        4 => vec![Encrypt(one), Stop(one), Restore, Rotate, Encrypt(other)],
        5 => vec![Stop(one), Rotate, Rotate, RollBack(version), Encrypt(other)],
        6 => vec![Encrypt(one), PassDays(70), Encrypt(other)],
        7 => vec![Job(one), RotateNow, Retire(version), Outage, Encrypt(one)],
        8 => vec![Restore, FollowAdvice, RollBack(version), Encrypt(one)],
        9 => vec![Forget(one), Restore, Rotate, Outage, Job(one)],
        10 => vec![FollowAdvice, Retire(version), BackUp],
        11 => vec![BackUp, Rotate, Seal, Restore, Seal, Discard],
        12 => vec![BackUp, Rotate, Archive, Stop(one), Restore, RestoreVersions],
        13 => vec![Seal, Archive, Rotate, Retire(0), Outage, Seal, Resume, Seal],
        14 => vec![Rotate, Stop(one), Restore, Discard, Outage, Job(one)],
        _ => vec![single(random, kind), single(random, kind), Encrypt(one)],
    }
}

fn single(random: &mut StdRng, kind: Kind) -> Step {
    let service = random.random_range(0..SERVICES);
    let version = random.random_range(0..3);
    match random.random_range(0..24) {
        0 => Start(service),
        1 => Stop(service),
        2 => Encrypt(service),
        3 => Job(service),
        4 => Rewrap(service),
        5 => RotateNow,
        6 if kind != Kind::NamedKey => Import,
        7 if kind == Kind::ImportedCertificate => ImportAgain(version),
        8 => RollBack(version),
        9 => Retire(version),
        10 => Forget(service),
        11 => Deny(service),
        // One service remains to decrypt.
        12 => Revoke(service.max(1)),
        13 => BackUp,
        14 => Restore,
        15 => Outage,
        16 => Resume,
        17 => PassDays(35),
        18 | 19 => FollowAdvice,
        20 => Seal,
        21 => Discard,
        22 => RestoreVersions,
        _ => Rotate,
    }
}

pub(super) const SERVICES: usize = 3;
/// The only service that has no cache.
pub(super) const WITHOUT_CACHE: usize = 2;
const MIN_STEPS: usize = 24;
