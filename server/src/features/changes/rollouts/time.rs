//! A jump of cluster time neither reverts a rollout, nor shortens or prolongs its steps.

use holdfast_core::State;
use holdfast_model::rollout::Rollout;
use holdfast_proto::limits::{CLOCK_APART_MS, FLEET_REPEAT_MS};

/// The rollout with waiting times that begin at the latest jump. `None`: the ages of reports are unknown, because
/// the time is about to jump, or the instances have had no time to report since.
pub(super) fn since_jump(state: &State, rollout: &Rollout, now_ms: u64) -> Option<Rollout> {
    let is_jumping = now_ms.abs_diff(state.clock().as_millis()) > CLOCK_APART_MS;
    if is_jumping {
        return None;
    }
    let mut rollout = rollout.clone();
    let Some(jumped_ms) = state.time_jumps().last().map(|jump| jump.to.as_millis()) else {
        return Some(rollout);
    };
    for since_ms in [&mut rollout.step_began_ms, &mut rollout.working_since_ms] {
        if *since_ms != 0 && !(jumped_ms..now_ms + CLOCK_APART_MS).contains(since_ms) {
            *since_ms = jumped_ms;
        }
    }
    (now_ms > jumped_ms + FLEET_REPEAT_MS * 3 / 2).then_some(rollout)
}

#[cfg(test)]
mod tests {
    use holdfast_core::{Body, COMMANDS_VERSION, Command, Context, apply};
    use holdfast_proto::Timestamp;

    use super::*;

    #[test]
    fn a_step_waits_for_reports_and_begins_again_after_a_jump() {
        const BEGAN: u64 = 1_800_000_000_000;
        let rollout: Rollout = serde_json::from_value(serde_json::json!({
            "prefix": "shop/", "steps": ["1"], "wait_ms": 1000, "state": "running", "step": 1, "keys": {},
            "step_began_ms": BEGAN, "working_since_ms": BEGAN,
        }))
        .unwrap();
        let run = |state: &mut State, at_ms, body| {
            let context = Context {
                index: 1,
                term: 1,
                at: Timestamp::from_millis(at_ms),
            };
            apply(state, context, Command::internal("node/n1", body));
        };
        let since =
            |state: &State, now_ms| Some(since_jump(state, &rollout, now_ms)?.working_since_ms);
        for to in [BEGAN * 2, BEGAN / 2] {
            let mut state = State::new();
            run(
                &mut state,
                BEGAN,
                Body::ClusterVersion {
                    version: COMMANDS_VERSION,
                    members: Vec::new(),
                },
            );
            assert_eq!(
                (since(&state, BEGAN), since(&state, to)),
                (Some(BEGAN), None)
            );
            run(
                &mut state,
                to,
                Body::TimeCorrect(Timestamp::from_millis(to)),
            );
            assert_eq!(since(&state, to + FLEET_REPEAT_MS), None);
            assert_eq!(since(&state, to + 2 * FLEET_REPEAT_MS), Some(to));
        }
    }
}
