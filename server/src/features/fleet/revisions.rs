//! The revisions by which people know the files of an app.
//!
//! A report says how far its sender has read the store. That is usually beyond the push, because further writes delete the
//! replaced contents or end the trial. So whatever names the files of an app uses the revision that wrote their manifest.

use holdfast_core::{State, VersionMeta};
use holdfast_kernel::admission::records;
use holdfast_model::{
    app::AppName,
    rollout::{Rollout, record_key},
};
use holdfast_proto::{Key, KeyRange, v1};

/// The app whose files a report is about.
pub(super) fn app_of(report: &v1::FleetReport) -> Option<AppName> {
    AppName::of_prefix(str::from_utf8(&report.prefix).ok()?)
}

/// Names what the sender of a report gets at a revision. A push on trial has the revision under which a revert is listed.
pub(super) fn named(state: &State, report: &v1::FleetReport, revision: u64) -> u64 {
    let Some(app) = app_of(report) else {
        return revision;
    };
    let stored = listed(state, &app, revision);
    match written_at(state, &app.staged_key(), revision) {
        Some(staged) if is_on_trial(state, &app, &report.instance) => staged.max(stored),
        _ => stored,
    }
}

/// The revision under which the history of the app lists the files that it had at another one.
pub(super) fn listed(state: &State, app: &AppName, revision: u64) -> u64 {
    written_at(state, &app.manifest_key(), revision).unwrap_or(revision)
}

/// The key of the record that says which instances try a push.
pub(super) fn trial_key(app: &AppName) -> Key {
    record_key(&app.prefix()).expect("the name of an app is short")
}

fn is_on_trial(state: &State, app: &AppName, instance: &str) -> bool {
    let range = KeyRange::single(&trial_key(app));
    let record = records::stored(state, &range).next();
    let trial = record.and_then(|it| Rollout::from_json(it.text).ok());
    trial.is_some_and(|trial| trial.instances.iter().any(|it| it == instance))
}

/// The write of the value that a key had at a revision.
fn written_at(state: &State, key: &Key, revision: u64) -> Option<u64> {
    let versions = state.history(key.as_bytes());
    let is_known = |version: &&VersionMeta| version.revision.get() <= revision;
    let version = versions.iter().find(is_known)?;
    (!version.is_deletion()).then(|| version.revision.get())
}

#[cfg(test)]
mod tests {
    use holdfast_core::{
        Body, Command, Context, Delete, DeleteOperation, Put, PutOperation, apply,
    };
    use holdfast_proto::{Timestamp, Value};

    use super::*;

    /// Returns its revision.
    fn run(state: &mut State, body: Body) -> u64 {
        let context = Context {
            index: 1,
            term: 1,
            at: Timestamp::from_millis(1),
        };
        apply(state, context, Command::internal("node/n1", body));
        state.revision()
    }

    fn put(state: &mut State, key: Key, json: &str) -> u64 {
        let put = PutOperation::new(key, Value::Json(json.to_owned()));
        let expected = None;
        run(state, Body::Put(Put { put, expected }))
    }

    #[test]
    fn files_are_named_by_the_write_of_their_manifest() {
        let app: AppName = "shop".parse().unwrap();
        let report = |prefix: String, instance: &str| v1::FleetReport {
            prefix: prefix.into(),
            instance: instance.to_owned(),
            ..v1::FleetReport::default()
        };
        let on = |state: &State, revision| {
            ["n1", "n2"].map(|node| named(state, &report(app.prefix(), node), revision))
        };
        let state = &mut State::new();
        let pushed = put(state, app.manifest_key(), "1");
        let uploaded = put(state, app.content_key("a"), "1");
        assert_eq!(on(state, uploaded), [pushed, pushed]);
        let other = report("shop/".to_owned(), "n1");
        assert_eq!(named(state, &other, uploaded), uploaded);

        let tried = put(state, app.staged_key(), "2");
        let selected = put(state, trial_key(&app), TRIAL);
        assert_eq!(on(state, selected), [tried, pushed]);

        let finished = put(state, app.manifest_key(), "2");
        assert_eq!(on(state, finished), [finished, finished]);
        assert_eq!(on(state, uploaded), [pushed, pushed]);

        put(state, app.staged_key(), "3");
        let delete = DeleteOperation {
            range: KeyRange::single(&app.staged_key()),
            previous: false,
        };
        let expected = None;
        let reverted = run(state, Body::Delete(Delete { delete, expected }));
        assert_eq!(on(state, reverted), [finished, finished]);
    }

    const TRIAL: &str = r#"{"prefix": "holdfast/apps/shop/", "steps": [], "wait_ms": 0, "state": "running", "step": 1,
        "instances": ["n1"], "keys": {}}"#;
}
