//! The finding for secrets that expire.

use std::time::SystemTime;

use holdfast_core::State;
use holdfast_model::secret::final_key;
use holdfast_proto::Key;

use super::expiry::{NOTICE, since_1970, urgency};
use crate::context::findings::{Finding, Visibility, quoted};

/// One for each secret in use that is due. It lasts until the key gets another version or is deleted.
pub(super) fn findings(state: &State, now: SystemTime) -> impl Iterator<Item = Finding> {
    let (now_ms, until_ms) = (since_1970(now), since_1970(now + NOTICE));
    let all = state.expiring_secrets();
    all.take_while(move |(expires, _)| expires.as_millis() < until_ms)
        .filter(|(_, key)| final_key(key.as_bytes()) == key.as_bytes())
        .map(move |(expires, key)| finding(key, expires.as_millis(), now_ms))
}

fn finding(key: &Key, expires_ms: u64, now_ms: u64) -> Finding {
    let name = key.to_string();
    let (severity, when) = urgency(expires_ms, now_ms);
    let description = format!("the secret {name} {when}");
    let solution = format!(
        "kvctl secret put {} # with a new secret; --expires gives its expiry",
        quoted(&name)
    );
    Finding::new("secret-expiring", severity, name, description, solution)
        .visible_to(Visibility::Prefix(key.to_bytes()))
}
