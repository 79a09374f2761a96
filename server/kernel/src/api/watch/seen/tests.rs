use holdfast_core::{Context, apply};
use holdfast_proto::{
    Timestamp, Value,
    log::v1::{self as log, command::Body},
    v1,
};

use super::{History::*, *};

/// Applies steps at one time: `+KEY` puts, `-KEY` deletes, `c` compacts, and `r` keeps no older versions from then on.
fn after(state: &State, at_ms: u64, steps: &str) -> State {
    let mut state = state.clone();
    for step in steps.split_whitespace() {
        let key = bytes::Bytes::from(step[1..].to_owned());
        let body = match &step[..1] {
            "+" => Body::Put(log::Put {
                put: Some(v1::PutOperation {
                    key,
                    value: Some(Value::Integer(1).into()),
                    ..Default::default()
                }),
                expected: None,
            }),
            "-" => Body::Delete(log::Delete {
                delete: Some(v1::DeleteOperation {
                    range: Some(KeyRange::prefix(key).into()),
                    previous: false,
                }),
                expected: None,
            }),
            "c" => Body::Compact(log::Compact {
                revision: state.revision(),
                only_for_etcd: false,
            }),
            _ => Body::SetRetention(log::SetRetention {
                prefix: key,
                retention: Some(v1::Retention::default()),
            }),
        };
        let command = log::Command {
            author: "test".to_owned(),
            body: Some(body),
            ..Default::default()
        };
        let context = Context {
            index: 1,
            term: 1,
            at: Timestamp::from_millis(at_ms),
        };
        apply(&mut state, context, command.try_into().unwrap());
    }
    state
}

/// What a mirror and a plain watch know after they have followed the range up to this state.
fn seen(state: &State) -> [WatchSeen; 2] {
    let mut watch = WatchSeen {
        revision: state.revision(),
        ..Default::default()
    };
    for change in state.recent_changes(1, usize::MAX).unwrap_or_default() {
        if let Some(event) = change
            .events
            .iter()
            .find(|event| range().contains(event.key.as_bytes()))
        {
            (watch.key, watch.at_ms) = (event.key.to_bytes(), change.at.as_millis());
            watch.modified = change.revision.get();
            watch.unchanged_since = watch.modified;
        }
    }
    let digests = state.range(&range()).map(|(key, entry)| {
        version_digest(
            key.as_bytes(),
            entry.meta.revision.get(),
            entry.meta.at.as_millis(),
        )
    });
    let digest = Some(digests.fold(0, u64::wrapping_add));
    [
        WatchSeen {
            digest,
            ..watch.clone()
        },
        watch,
    ]
}

fn range() -> KeyRange {
    KeyRange::prefix("a")
}

#[test]
fn another_history_is_noticed_in_the_same_term() {
    let snapshot = after(&State::new(), 1, "+a1 +a2");
    for (lost, present, expected) in [
        ("+x", "", Different),
        ("+a1", "+a1", Different),
        ("+a1", "+x +x +a1", Different),
        ("+a3", "+x +x", Different),
        ("-a1", "+x +x", Different),
        ("-a1", "-a2", Different),
        ("+x", "+a1 +x", Different),
        ("+x", "-a1 +x", Different),
        ("+a1", "+x +x c", Different),
        ("+x", "+a1 +x c", Different),
        ("+a3", "+x +x c", Different),
        ("+x", "+y +a1", Same),
    ] {
        let state = after(&snapshot, 3, present);
        for seen in seen(&after(&snapshot, 2, lost)) {
            assert_eq!(
                compare(&state, &range(), &seen),
                expected,
                "{lost} | {present} | {seen:?}"
            );
        }
    }
}

#[test]
fn no_continuation_of_a_history_contradicts_it() {
    fn explore(state: &State, earlier: &[WatchSeen], path: &str, depth: u64) {
        let all = [earlier, &seen(state)].concat();
        for seen in &all {
            assert_ne!(
                compare(state, &range(), seen),
                Different,
                "{path} | {seen:?}"
            );
        }
        if depth < 4 {
            for step in ["+a1", "+a2", "-a1", "+x", "c", "r"] {
                explore(
                    &after(state, depth + 2, step),
                    &all,
                    &format!("{path} {step}"),
                    depth + 1,
                );
            }
        }
    }
    explore(&after(&State::new(), 1, "+a1"), &[], "", 0);
}
