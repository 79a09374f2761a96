//! How a seed chooses the steps of a history.
//!
//! Independent steps would seldom get as far as a retirement, so a history consists of episodes. A round of [`ROUND`] consecutive
//! seeds shares out one of each episode.

use rand::{
    RngExt as _, SeedableRng as _,
    rngs::StdRng,
    seq::{IndexedRandom as _, SliceRandom as _},
};

use super::history::{
    EMBEDDED, History,
    Kind::{self, ImportedCertificate, IssuedCertificate, NamedKey},
    SERVICES,
    Step::{
        self, Archive, BackUp, Close, Deny, Discard, Encrypt, FallSilent, FollowAdvice, Forget,
        Import, ImportAgain, Job, Outage, PassDays, Remove, Restore, RestoreVersions, Resume,
        Retire, RetireAll, Revoke, Rewrap, RollBack, Rotate, RotateNow, Seal, Settle, Stall, Start,
        Stop,
    },
    WITHOUT_CACHE,
};

/// Steps that belong together, and the kinds of key for which they do.
type Episode = (&'static [Kind], Vec<Step>);

pub(super) fn generate(seed: u64) -> History {
    let (round, place) = (seed / ROUND, (seed % ROUND) as usize);
    let kind = KINDS[place];
    let mut random = StdRng::seed_from_u64(seed);
    // Every fourth round leaves its episodes whole, so that each of them reaches its end.
    let disorder = if round.is_multiple_of(4) { 0.0 } else { 0.15 };
    let mut steps = vec![Rotate];
    steps.extend((0..SERVICES).filter(|_| random.random_bool(0.6)).map(Start));
    steps.extend(random.random_bool(0.7).then_some(BackUp));
    for &step in &share_out(round)[place] {
        if random.random_bool(disorder) {
            steps.push(single(&mut random, kind));
        }
        steps.extend((!random.random_bool(disorder / 2.0)).then_some(step));
        steps.extend(random.random_bool(0.1).then_some(Settle));
    }
    steps.push(FollowAdvice);
    let seed = Some(seed);
    History { seed, kind, steps }
}

/// Each episode goes to the shortest history that it fits.
fn share_out(round: u64) -> [Vec<Step>; KINDS.len()] {
    let random = &mut StdRng::seed_from_u64(!round);
    let mut episodes = [holders(random), retirements(random), losses(random)].concat();
    episodes.shuffle(random);
    let mut histories = KINDS.map(|_| Vec::new());
    for (kinds, steps) in episodes {
        let fitting = (0..KINDS.len()).filter(|it| kinds.contains(&KINDS[*it]));
        let shortest = fitting.min_by_key(|it| histories[*it].len()).unwrap();
        histories[shortest].extend(steps);
    }
    histories
}

/// For whom a new version waits.
fn holders(random: &mut StdRng) -> Vec<Episode> {
    let (one, other) = pair(random);
    let (replica, version) = (embedded(random), random.random_range(0..3));
    let silent = |it| {
        let waiting = [Stop(it), FallSilent, Rotate, Settle];
        [&green(it)[..], &waiting, &BLACKOUT, &[Start(it), Resume]].concat()
    };
    let closed = [Close(replica), Rotate, Settle, Stop(replica)];
    let closed = [&green(replica)[..], &closed, &[Outage, Encrypt(replica)]];
    let removed = [Remove(replica), Rotate, Settle, RetireAll];
    let denied = [Deny(0), Revoke(1), Settle, Outage, Encrypt(other)];
    let rolled_back = [Stop(one), Rotate, Rotate, RollBack(version), Encrypt(other)];
    let imported = [Import, Settle, ImportAgain(1), Settle, RollBack(0)];
    vec![
        (NAMED, silent(0)),
        (NAMED, silent(replica)),
        (CERTIFICATES, silent(one)),
        (ANY, closed.concat()),
        (ANY, [&green(replica)[..], &removed].concat()),
        (ANY, vec![Encrypt(one), PassDays(70), Encrypt(other)]),
        (ANY, [&green(1)[..], &denied].concat()),
        (CERTIFICATES, [&green(one)[..], &rolled_back].concat()),
        (
            &[ImportedCertificate],
            [&green(one)[..], &imported].concat(),
        ),
    ]
}

/// What a retirement may destroy.
fn retirements(random: &mut StdRng) -> Vec<Episode> {
    let (one, other) = pair(random);
    let replica = embedded(random);
    let stalled = |it| {
        let waiting = [Encrypt(it), Stall(it), Rotate, Rewrap(it), Settle];
        let forced = [Stall(it), RotateNow, Rewrap(it), RetireAll];
        [&green(it)[..], &waiting, &forced].concat()
    };
    let forgotten = |it| {
        let retired = [Forget(it), Rotate, Settle, RetireAll];
        [&green(it)[..], &retired, &BLACKOUT, &[Job(it), Resume]].concat()
    };
    let behind = |it| {
        let refused = [Encrypt(it), Stop(it), RotateNow, Retire(0)];
        [&green(it)[..], &refused, &[Outage, Rewrap(it)]].concat()
    };
    let passed_over = [Stop(WITHOUT_CACHE), FallSilent, Rotate, Settle, Retire(0)];
    let passed_over = [&green(WITHOUT_CACHE)[..], &passed_over];
    let rewrapped = [Encrypt(one), Rotate, Rewrap(other), Settle, Retire(0)];
    let sealed = [Resume, Seal, Archive, Rotate, Settle, RetireAll];
    let sealed = [&sealed[..], &BLACKOUT, &[Seal, Resume, Seal]];
    vec![
        (NAMED, stalled(0)),
        (NAMED, stalled(replica)),
        (ANY, forgotten(0)),
        (ANY, forgotten(replica)),
        (NAMED, behind(replica)),
        (NAMED, behind(one)),
        (CERTIFICATES, passed_over.concat()),
        (CERTIFICATES, [&green(other)[..], &rewrapped].concat()),
        (CERTIFICATES, sealed.concat()),
    ]
}

/// What a restore takes back.
fn losses(random: &mut StdRng) -> Vec<Episode> {
    let (one, other) = pair(random);
    let used = [BackUp, Rotate, Settle, Encrypt(one), Restore];
    let returned = [FollowAdvice, RollBack(random.random_range(0..3))];
    let stopped = [Encrypt(one), Stop(one), Restore, Rotate, Encrypt(other)];
    let forgotten = [Forget(other), Restore, Rotate, Outage, Job(other)];
    let archived = [BackUp, Rotate, Archive, Stop(other), Restore];
    let discarded = [BackUp, Rotate, Settle, Stop(1), Restore, Discard];
    let sealed = [BackUp, Rotate, Settle, Seal, Restore, Seal, Discard];
    vec![
        (ANY, [&used[..], &returned].concat()),
        (ANY, stopped.into()),
        (ANY, forgotten.into()),
        (ANY, [&green(0)[..], &archived, &[RestoreVersions]].concat()),
        (ANY, [&green(0)[..], &discarded, &[Outage, Job(1)]].concat()),
        (CERTIFICATES, sealed.into()),
    ]
}

/// Leads to a green status, with this service running.
fn green(service: usize) -> [Step; 3] {
    [Resume, Start(service), FollowAdvice]
}

fn pair(random: &mut StdRng) -> (usize, usize) {
    let one = random.random_range(0..SERVICES);
    (one, (one + random.random_range(1..SERVICES)) % SERVICES)
}

fn embedded(random: &mut StdRng) -> usize {
    *EMBEDDED.choose(random).unwrap()
}

fn single(random: &mut StdRng, kind: Kind) -> Step {
    let service = random.random_range(0..SERVICES);
    let version = random.random_range(0..3);
    match random.random_range(0..28) {
        0 => Start(service),
        1 => Stop(service),
        2 => Encrypt(service),
        3 => Job(service),
        4 => Rewrap(service),
        5 => RotateNow,
        6 if kind != NamedKey => Import,
        7 if kind == ImportedCertificate => ImportAgain(version),
        8 => RollBack(version),
        9 => Retire(version),
        10 => Forget(service),
        // The replicas share the operator's identity.
        11 => Deny(random.random_range(0..=WITHOUT_CACHE)),
        // Service 0 remains to decrypt.
        12 => Revoke(random.random_range(1..=WITHOUT_CACHE)),
        13 => BackUp,
        14 => Restore,
        15 => Outage,
        16 => Resume,
        17 => PassDays(35),
        18 => FallSilent,
        19 => FollowAdvice,
        20 => Seal,
        21 => Discard,
        22 => RestoreVersions,
        23 => Stall(service),
        24 => Close(embedded(random)),
        25 => Remove(embedded(random)),
        _ => Rotate,
    }
}

/// The number of histories in a round.
pub(super) const ROUND: u64 = KINDS.len() as u64;
const KINDS: [Kind; 4] = [NamedKey, IssuedCertificate, ImportedCertificate, NamedKey];
/// An outage in which no replica answers either.
const BLACKOUT: [Step; 3] = [Stop(EMBEDDED[0]), Stop(EMBEDDED[1]), Outage];
const ANY: &[Kind] = &Kind::ALL;
const NAMED: &[Kind] = &[NamedKey];
const CERTIFICATES: &[Kind] = &[IssuedCertificate, ImportedCertificate];
