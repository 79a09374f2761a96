//! Decides whether a secret is replaced now.

use std::time::{Duration, SystemTime};

use holdfast_client::escrow::Deposit;

use super::{
    EscrowError,
    record::{Record, millis},
};
use crate::settings::EscrowSettings;

/// Why a new secret is needed, if it is. `deposits` are newest first. An error: it is needed, but has to wait.
pub(super) fn why(
    settings: &EscrowSettings,
    record: Option<&Record>,
    deposits: &[Deposit],
    now: SystemTime,
) -> Result<Option<&'static str>, EscrowError> {
    // Also into the future, so that a clock that was wrong does not postpone a replacement.
    let age = |at_ms: u64| Duration::from_millis(millis(now).abs_diff(at_ms));
    let Some(newest) = deposits.first() else {
        return Ok(Some("the cluster has none"));
    };
    let Some(record) = record.filter(|record| record.key == newest.key.to_string()) else {
        // Agents that crash again and again, or that share an identity, must not fill the store.
        let recent = deposits
            .iter()
            .filter(|one| newest.at.millis_since(one.at) < DAY.as_millis() as u64);
        let excess = recent.count().saturating_sub(FREE_PER_DAY).min(12);
        let pause = (Duration::from_secs(30) * ((1 << excess) - 1)).min(DAY);
        return match age(newest.at.as_millis()) < pause {
            true => Err(EscrowError::TooManyDeposits),
            false => Ok(Some(
                "the newest one in the cluster is not known to be in use here",
            )),
        };
    };
    // By this machine's clock on both sides, so that a wrong clock causes one replacement at most.
    Ok(match record.revealed_ms {
        // Until then, somebody may be about to type it.
        Some(at_ms) => (age(at_ms) >= settings.after_reveal.get()).then_some("it was revealed"),
        None => (age(record.at_ms) >= settings.max_age.get()).then_some("it is old"),
    })
}

const DAY: Duration = Duration::from_hours(24);
const FREE_PER_DAY: usize = 12;
