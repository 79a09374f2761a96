//! Faults to inject into consensus: they show that the cluster tests detect them. Present in debug
//! builds only, and enabled with `HOLDFAST_BREAK` and `HOLDFAST_CLOCK_AHEAD_S`.

use std::sync::LazyLock;

use bytes::Bytes;
use holdfast_core::{Body, Command};

static BREAK: LazyLock<String> =
    LazyLock::new(|| std::env::var("HOLDFAST_BREAK").unwrap_or_default());

/// Added to the wall clock: `HOLDFAST_CLOCK_AHEAD_S`, seconds.
pub(crate) fn clock_ahead_ms() -> i64 {
    static AHEAD_S: LazyLock<i64> = LazyLock::new(|| {
        let ahead = std::env::var("HOLDFAST_CLOCK_AHEAD_S");
        ahead.ok().and_then(|ahead| ahead.parse().ok()).unwrap_or(0)
    });
    AHEAD_S.saturating_mul(1_000)
}

/// `local-read`: linearizable reads do not ask the leader.
pub(crate) fn reads_locally() -> bool {
    *BREAK == "local-read"
}

/// `misapply`: this node applies puts under `misapply/` with another value.
pub(crate) fn misapply(command: Bytes) -> Bytes {
    if *BREAK != "misapply" {
        return command;
    }
    match Command::decode(command.clone()) {
        Ok(Command {
            request,
            author,
            note,
            guard,
            body: Body::Put(mut put),
        }) if put.put.key.as_bytes().starts_with(b"misapply/") => {
            put.put.value = Some("misapplied".into());
            let body = Body::Put(put);
            Command {
                request,
                author,
                note,
                guard,
                body,
            }
            .encode()
        }
        _ => command,
    }
}

/// `no-dedupe`: commands lose their request id, so repeats are not recognized.
pub(crate) fn forget_request(command: &Bytes) -> Bytes {
    if *BREAK != "no-dedupe" {
        return command.clone();
    }
    match Command::decode(command.clone()) {
        Ok(decoded) => Command {
            request: None,
            ..decoded
        }
        .encode(),
        Err(_) => command.clone(),
    }
}
