//! Data folders of earlier versions can be opened.
//!
//! The data is in `tests/releases/prerelease`; `tests/releases/README.md` describes its files.

use std::{
    collections::BTreeMap,
    fs,
    path::Path,
    process::Command,
    time::{Duration, SystemTime},
};

use holdfast_client::{Client, Context, HistoryOptions, KeyRange, RangeOptions, Revision, Value};
use holdfast_tests::{
    harness::{Folder, Process, binaries, cluster::succeed, ports, wait},
    releases,
};
use serde::Deserialize;

/// The content of the node.
#[derive(Debug, PartialEq, Deserialize)]
struct Expected {
    /// The newest revision.
    revision: u64,
    /// Each key with its value's kind and canonical bytes in hex, and its revision.
    keys: BTreeMap<String, (String, String, u64)>,
    /// Every version of one key: revision, value and note, oldest first.
    history: Vec<(u64, String, String)>,
}

/// A file with the seconds since 1970.
const WRITTEN_AT: &str = "written_at";

fn now_seconds() -> i64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs() as i64
}

async fn look(client: &Client) -> Expected {
    let page = client
        .range_all(KeyRange::all(), RangeOptions::default())
        .await
        .unwrap();
    let keys = page.entries.iter().map(|entry| {
        let value = entry.value.as_ref().unwrap();
        let bytes = hex::encode(value.to_canonical());
        (
            entry.key.to_string(),
            (value.kind().to_string(), bytes, entry.modified.get()),
        )
    });
    let keys = keys.collect();
    let options = HistoryOptions {
        values: true,
        ..HistoryOptions::default()
    };
    let versions = client
        .history("history/key", options)
        .await
        .unwrap()
        .versions;
    let history = versions.iter().rev().map(|version| {
        let value = version
            .entry
            .value
            .as_ref()
            .map(Value::to_canonical)
            .unwrap_or_default();
        let value = String::from_utf8_lossy(&value).into_owned();
        (
            version.entry.modified.get(),
            value,
            version.entry.note.clone(),
        )
    });
    Expected {
        revision: page.revision,
        keys,
        history: history.collect(),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(
    not(debug_assertions),
    ignore = "only debug builds can shift their clock"
)]
async fn data_of_earlier_versions_loads_with_values_and_history() {
    let mut count = 0;
    for version in fs::read_dir(releases::prerelease_folder()).unwrap() {
        let version = version.unwrap().path();
        loads(&version).await;
        count += 1;
    }
    assert!(count > 0, "there is no prerelease folder");
}

/// Opens the data with new certificates, because the old ones have expired.
async fn loads(version: &Path) {
    let folder = Folder::new().unwrap();
    let dir = folder.join("node");
    let [port] = ports::free();
    let listen = format!("127.0.0.1:{port}");
    let init = ["init", "--cluster", "test", "--listen", &listen, "--dir"];
    succeed(Command::new(binaries::kvd()).args(init).arg(&dir)).unwrap();

    // The file that identifies the node belongs to the new certificates, so it is not copied.
    for what in ["log", "archive"] {
        let (from, to) = (version.join("data").join(what), dir.join("data"));
        succeed(Command::new("cp").arg("-a").arg(from).arg(to)).unwrap();
    }
    fs::copy(version.join("data/started"), dir.join("data/started")).unwrap();

    let log = folder.join("node.log");
    let mut command = Command::new(binaries::kvd());
    // Retention removes versions after 30 days, so the node's clock is set back to the day of the data.
    let written = fs::read_to_string(version.join(WRITTEN_AT)).unwrap();
    let age = now_seconds() - written.trim().parse::<i64>().unwrap();
    command.env("HOLDFAST_CLOCK_AHEAD_S", (-age).to_string());
    let _node = Process::spawn(command.arg("run").arg("--dir").arg(&dir), &log).unwrap();
    let context = Context::load(dir.join("context/admin.toml")).unwrap();
    let client = Client::connect(&context).await.unwrap();
    let rebuilt = || async {
        let options = HistoryOptions {
            values: true,
            ..HistoryOptions::default()
        };
        client.history("history/key", options).await.ok().map(drop)
    };
    wait::until("the past to be rebuilt", Duration::from_secs(30), rebuilt)
        .await
        .unwrap();
    let expected = fs::read(version.join("expected.json")).unwrap();
    let expected: Expected = serde_json::from_slice(&expected).unwrap();
    assert_eq!(look(&client).await, expected, "{}", version.display());
    let written = client.put("new", "value").await.unwrap();
    assert_eq!(Some(written.revision), Revision::new(expected.revision + 1));
}
