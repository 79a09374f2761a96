//! How long a signing request waits after an answer that has not ended it.
//!
//! Each answer is a certificate that counts against the limits of its CA, even if the cluster refuses it. Let's Encrypt issues
//! five for the same names, and then one in 34 hours. The wait follows from a stored [`IssuerAnswer`], so every leader keeps it.
//!
//! A wait belongs to the settings of a certificate, not to one request. Only `renew`, other settings or an accepted answer end it
//! and reset its count, so it outlasts a `cancel`, a rollback and a repeated request.

use std::time::{Duration, SystemTime};

use holdfast_core::State;
use holdfast_model::certificate::{CertificateName, CertificatePart as Part, IssuerAnswer};
use holdfast_pki::CertificateChain;
use holdfast_proto::Timestamp;

use super::stored;

/// The time in which the leader does nothing for a signing request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Wait {
    pub(super) cause: Cause,
    pub(super) end: Timestamp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// So many answers were refused. The issuer runs again after the wait.
    Refusals(u32),
    /// The kept answer is valid from this time on. It is examined again after the wait.
    ValidFrom(Timestamp),
}

impl Wait {
    /// The latest wait, which may have ended.
    pub(super) fn of(state: &State, name: &CertificateName) -> Option<Self> {
        let cause = Cause::of(&stored::issuer_answer(state, name)?)?;
        let written = &state.get(name.key(Part::IssuerAnswer).as_bytes())?.meta;
        let jumps = state.time_jumps().iter();
        let later = jumps.filter(|jump| jump.revision >= written.revision.get());
        let later = later.map(|jump| (jump.from, jump.to));
        Some(Self::new(cause, written.at, later))
    }

    /// `jumps` are those of cluster time since `start`, each from one time to another. A jump back does not prolong the wait.
    /// A jump ahead counts as time that has passed, because the cluster may have been switched off.
    fn new(
        cause: Cause,
        start: Timestamp,
        jumps: impl Iterator<Item = (Timestamp, Timestamp)>,
    ) -> Self {
        let set_back_ms: u64 = jumps.map(|(from, to)| from.millis_since(to)).sum();
        let after = |length: Duration| {
            let end_ms = start.as_millis() + length.as_secs() * 1_000;
            Timestamp::from_millis(end_ms.saturating_sub(set_back_ms))
        };
        let end = match cause {
            Cause::Refusals(count) => after(Duration::from_hours(hours_after(count))),
            Cause::ValidFrom(valid_from) => after(MAX_KEEPING).min(valid_from),
        };
        Self { cause, end }
    }
}

impl Cause {
    fn of(answer: &IssuerAnswer) -> Option<Self> {
        let Some(pem) = &answer.kept else {
            return Some(Self::Refusals(answer.refusals));
        };
        let chain = CertificateChain::first_in(pem.as_bytes()).ok()?;
        Some(Self::ValidFrom(valid_from(&chain).into()))
    }
}

/// The hours between a refusal and the next run of the issuer. `refusals` includes that one.
pub(super) fn hours_after(refusals: u32) -> u64 {
    match refusals {
        ..=1 => 1,
        2 => 6,
        _ => 36,
    }
}

/// When the last certificate of a chain becomes valid.
pub(super) fn valid_from(chain: &CertificateChain) -> SystemTime {
    let starts = chain.infos().map(|info| info.not_before);
    starts.fold(chain.info().not_before, Ord::max)
}

/// An answer that becomes valid later than this is refused.
pub(super) const MAX_KEEPING: Duration = Duration::from_hours(1);

#[cfg(test)]
mod tests {
    use std::iter;

    use proptest::{collection::vec, prelude::*};

    use super::*;

    const MINUTE: u64 = 60_000;
    const START: u64 = 30_000_000 * MINUTE;

    /// The minutes that really pass until the wait ends. A jump is its minute, and its size in minutes.
    fn minutes_of(cause: Cause, planned: &[(u64, i64)]) -> u64 {
        let at = Timestamp::from_millis;
        let (mut passed, mut now, mut jumps) = (0, START, Vec::new());
        loop {
            for (_, size) in planned.iter().filter(|(minute, _)| *minute == passed) {
                let to = now.strict_add_signed(size * MINUTE.cast_signed());
                jumps.push((at(now), at(to)));
                now = to;
            }
            if Wait::new(cause, at(START), jumps.iter().copied()).end <= at(now) {
                return passed;
            }
            passed += 1;
            now += MINUTE;
        }
    }

    fn size_of_jump() -> impl Strategy<Value = i64> {
        prop_oneof![5..200_i64, 5..600_000_i64]
    }

    fn jumps() -> impl Strategy<Value = Vec<(u64, i64)>> {
        let size = prop_oneof![size_of_jump(), size_of_jump().prop_map(|size| -size)];
        vec((prop_oneof![0..60_u64, 0..2_200_u64], size), 0..5)
    }

    #[test]
    fn refusals_wait_for_1_then_6_then_36_hours() {
        let minutes = [1, 2, 3, 4, u32::MAX].map(|count| minutes_of(Cause::Refusals(count), &[]));
        assert_eq!(minutes, [1, 6, 36, 36, 36].map(|hours| hours * 60));
    }

    proptest! {
        #[test]
        fn no_jump_of_the_clocks_prolongs_a_wait(count in 1..5_u32, jumps in jumps()) {
            prop_assert!(minutes_of(Cause::Refusals(count), &jumps) <= hours_after(count) * 60);
        }

        #[test]
        fn jumps_back_do_not_shorten_a_wait(count in 1..5_u32, mut jumps in jumps()) {
            jumps.retain(|(_, size)| *size < 0);
            prop_assert_eq!(minutes_of(Cause::Refusals(count), &jumps), hours_after(count) * 60);
        }

        #[test]
        fn a_kept_answer_waits_until_it_is_valid_and_at_most_an_hour(ahead in 1..=60_u64, jumps in jumps()) {
            let valid_from = Timestamp::from_millis(START + ahead * MINUTE);
            let cause = Cause::ValidFrom(valid_from);
            let start = Timestamp::from_millis(START);
            prop_assert_eq!(Wait::new(cause, start, iter::empty()).end, valid_from);
            prop_assert!(minutes_of(cause, &jumps) <= 60);
        }
    }
}
