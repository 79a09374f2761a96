//! Decides whether a secret is replaced now.

use std::time::{Duration, SystemTime};

use holdfast_client::escrow::Deposit;
use holdfast_proto::v1;

use super::{
    EscrowError,
    record::{Record, age},
};
use crate::settings::EscrowSettings;

pub(super) enum Due {
    No,
    /// The secret is old. Its successor may wait for a backup.
    Routine,
    Now(String),
}

/// `deposits` are newest first. An error: a new secret is needed, but has to wait.
pub(super) fn decide(
    settings: &EscrowSettings,
    record: &Record,
    response: &v1::EscrowCheckInResponse,
    deposits: &[Deposit],
    now: SystemTime,
) -> Result<Due, EscrowError> {
    if response.paced && is_paused(deposits, now) {
        return Err(EscrowError::TooManyDeposits);
    }
    // By this machine's clock on both sides, so that a wrong clock causes one replacement at most.
    Ok(match record.revealed_ms {
        _ if !response.replace.is_empty() => Due::Now(response.replace.clone()),
        // Until then, somebody may be about to type it.
        Some(at_ms) if age(at_ms, now) < settings.after_reveal.get() => Due::No,
        Some(_) => Due::Now("it was revealed".to_owned()),
        None if age(record.at_ms, now) >= settings.max_age.get() => Due::Routine,
        None => Due::No,
    })
}

/// An agent that crashes again and again must not use up the space of its machine.
fn is_paused(deposits: &[Deposit], now: SystemTime) -> bool {
    let Some(newest) = deposits.first() else {
        return false;
    };
    let recent = deposits
        .iter()
        .filter(|one| newest.at.millis_since(one.at) < DAY.as_millis() as u64);
    let excess = recent.count().saturating_sub(FREE_PER_DAY).min(12);
    let pause = (Duration::from_secs(30) * ((1 << excess) - 1)).min(DAY);
    age(newest.at.as_millis(), now) < pause
}

const DAY: Duration = Duration::from_hours(24);
const FREE_PER_DAY: usize = 12;
