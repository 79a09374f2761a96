//! Enrolment tokens that expire soon or have expired, although machines still use them.

use std::collections::HashSet;

use holdfast_core::State;
use holdfast_model::finding::Severity;
use holdfast_proto::{Timestamp, v1};

use super::{DAY_MS, expiry::days};
use crate::context::findings::{Finding, Visibility};

/// A token is in use while it has uses left and a certificate from it is valid: the successor of that machine needs it.
pub(super) fn findings(state: &State, now: Timestamp) -> Vec<Finding> {
    let (access, now_ms) = (state.access(), now.as_millis());
    let mut due = Vec::from_iter(access.tokens().filter(|token| is_due(token, now_ms)));
    if due.is_empty() {
        return Vec::new();
    }
    let identities = access.identities().map(|(_, known)| known);
    let used: HashSet<u64> = identities
        .filter(|known| known.revoked.is_none())
        .flat_map(|known| &known.certificates)
        .filter(|it| it.revoked_at_ms == 0 && it.expires_at_ms > now_ms)
        .map(|it| it.token)
        .collect();
    due.retain(|token| used.contains(&token.id));
    due.iter().map(|token| finding(token, now_ms)).collect()
}

/// Whether only its time limits it, and that is over or in its last third, with at most [`MAX_NOTICE_MS`] left.
fn is_due(token: &v1::EnrolmentToken, now_ms: u64) -> bool {
    let has_uses = token.revoked_at_ms == 0 && token.used < token.uses && !token.sign_in;
    let lifetime_ms = token.expires_at_ms.saturating_sub(token.created_at_ms);
    let left_ms = token.expires_at_ms.saturating_sub(now_ms);
    has_uses && left_ms < MAX_NOTICE_MS.min(lifetime_ms / 3)
}

fn finding(token: &v1::EnrolmentToken, now_ms: u64) -> Finding {
    let id = format!("{:016x}", token.id);
    let (end, when) = match token.expires_at_ms.saturating_sub(now_ms) {
        0 => ("has expired".to_owned(), "now"),
        left_ms => (format!("expires in {}", days(left_ms)), "then"),
    };
    let description = format!(
        "the enrolment token {id} for the roles {} {end}, and machines still use it; {when} no new one can enrol",
        token.roles.join(", "),
    );
    let solution =
        format!("kvctl identity token revoke {id} # after new machines have got another token");
    Finding::new(
        "token-expiring",
        Severity::Warning,
        id,
        description,
        solution,
    )
    .visible_to(Visibility::Administrators)
}

const MAX_NOTICE_MS: u64 = 30 * DAY_MS;
