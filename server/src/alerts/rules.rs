//! Refuses writes of invalid receivers, rules and silences. Only nodes write ledgers.

use holdfast_client::{AlertError, ReceiverName};
use holdfast_model::record::{ALERTS, Record, Violation, require};
use holdfast_proto::Key;

use super::stored;
use crate::{
    admission::{
        Actor, Failure,
        review::{Review, broken},
    },
    certificates::stored::secret,
};

pub(crate) fn review(review: &Review<'_>) -> Result<(), Failure> {
    let mut written = review
        .records(Record::Alert)
        .filter(|key| review.after.get(key.as_bytes()).is_some());
    written.try_for_each(|key| {
        // A node that cannot decrypt yet asks to try again.
        secret(review.keys, review.after, key)?;
        check(review, key).map_err(broken(key))
    })
}

fn check(review: &Review<'_>, key: &Key) -> Result<(), Violation> {
    let state = review.after;
    let path = key
        .as_str()
        .and_then(|key| key.strip_prefix(ALERTS)?.split_once('/'));
    let (folder, name) = path.unwrap_or_default();
    let violation = |error: AlertError| Violation(error.to_string());
    let name: ReceiverName = name.parse().map_err(violation)?;
    match folder {
        "receivers" => stored::receiver(review.keys, state, &name)
            .map(drop)
            .map_err(Violation),
        "rules" if stored::text(state, key).is_some() => {
            stored::rule(state, &name).map(drop).map_err(violation)
        }
        "silences" => {
            let length_ms = state
                .get(key.as_bytes())
                .and_then(|entry| entry.value.as_i64());
            require(length_ms.is_some(), || {
                "a silence is a number of milliseconds; use `kvctl alert silence`".to_owned()
            })
        }
        _ => require(matches!(review.actor, Actor::Node(_)), || {
            "this is no setting of alerts; use `kvctl alert`".to_owned()
        }),
    }
}
