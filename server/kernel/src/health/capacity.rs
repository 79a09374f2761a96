//! Findings about the limits at which the store refuses the writes of services. Older versions and reports of clients
//! make room by themselves.

use holdfast_core::State;
use holdfast_model::finding::Severity::{Critical, Warning};
use holdfast_proto::limits;

use crate::context::findings::Finding;

struct Limit {
    /// As in the status.
    name: &'static str,
    unit: &'static str,
    max: u64,
    /// With less room than this, requests are refused.
    needed: u64,
    advice: &'static str,
}

pub(super) fn findings(state: &State) -> impl Iterator<Item = Finding> {
    let usage = state.usage();
    let all = [
        STATE.finding(usage.state_bytes.div_ceil(MIB)),
        LEASES.finding(usage.leases),
        SESSIONS.finding(usage.sessions),
    ];
    all.into_iter().flatten()
}

impl Limit {
    fn finding(&self, used: u64) -> Option<Finding> {
        let Self {
            name,
            unit,
            max,
            needed,
            advice,
        } = *self;
        let (severity, condition) = if used + needed > max {
            (Critical, "full")
        } else if used * 100 >= max * WARNING_PERCENT {
            (Warning, "nearly full")
        } else {
            return None;
        };
        let description =
            format!("the store is {condition}, with {used} of {max} {unit}; {advice}");
        Some(Finding::new(
            "store-nearly-full",
            severity,
            name,
            description,
            "kvctl status",
        ))
    }
}

const STATE: Limit = Limit {
    name: "state",
    unit: "MiB",
    max: limits::STATE_BYTES / MIB,
    needed: limits::REQUEST_BYTES as u64 / MIB,
    advice: "delete keys, or keep less history",
};
const LEASES: Limit = Limit {
    name: "leases",
    unit: "leases",
    max: limits::LEASES as u64,
    needed: 1,
    advice: "revoke leases, or grant shorter ones",
};
const SESSIONS: Limit = Limit {
    name: "sessions",
    unit: "sessions",
    max: limits::SESSIONS as u64,
    needed: 1,
    advice: "reuse clients instead of creating one for each write",
};
const WARNING_PERCENT: u64 = 80;
const MIB: u64 = 1 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_is_a_warning_when_near_and_critical_when_requests_do_not_fit() {
        for (limit, uses) in [
            (STATE, [819, 820, 1_020, 1_021]),
            (LEASES, [79_999, 80_000, 99_999, 100_000]),
        ] {
            let found = uses.map(|used| Some(limit.finding(used)?.severity));
            assert_eq!(found, [None, Some(Warning), Some(Warning), Some(Critical)]);
        }
    }
}
