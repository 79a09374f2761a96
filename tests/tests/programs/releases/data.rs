//! Folders, backups and caches of each release open with their content, and its log has the same effect.
//!
//! Nothing here expires: nodes get a new CA, and their clocks are set back to the day of the data.

use std::{
    collections::HashSet, fs, mem::discriminant, net::TcpListener, path::Path, time::Duration,
};

use holdfast_client::Context;
use holdfast_core::{Command, State, apply};
use holdfast_disk::{Log, LogOptions};
use holdfast_proto::{
    Timestamp,
    log::v1::{self as log, log_entry::Payload},
};
use holdfast_tests::{harness::wait, releases::Release};
use prost::Message as _;
use serde_json::Value;

use super::{ca::replace_ca, shell::Shell, transcript};

#[tokio::test]
#[cfg_attr(
    not(debug_assertions),
    ignore = "only debug builds can shift their clock"
)]
async fn folders_of_earlier_releases_open() {
    for release in Release::all() {
        let mut shell = unpack(&release).await;
        shell
            .succeed("mv folder n1 && kvd set-address --dir n1 n1=$N1")
            .await;
        replace_ca(&[shell.folder.join("n1")]);
        inspect(&mut shell, &release, "folder.jsonl").await;
        shell.succeed("kvctl audit verify").await;
    }
}

#[tokio::test]
#[cfg_attr(
    not(debug_assertions),
    ignore = "only debug builds can shift their clock"
)]
async fn backups_of_earlier_releases_are_restored() {
    for release in Release::all() {
        let mut shell = unpack(&release).await;
        shell.succeed(RESTORE).await;
        inspect(&mut shell, &release, "restored.jsonl").await;
    }
}

#[tokio::test]
async fn caches_of_earlier_releases_start_a_command_without_servers() {
    for release in Release::all() {
        let mut shell = unpack(&release).await;
        let _silent = silence(&shell).await;
        let expected = fs::read_to_string(shell.folder.join("environment")).unwrap();
        assert_eq!(shell.succeed("cached_environment").await, expected);
    }
}

/// The newest files in its cache are ones that the released agent has rejected.
#[tokio::test]
#[ignore = "ci: needs root"]
async fn an_attached_app_gets_its_last_good_files_without_servers() {
    for release in Release::all() {
        let mut shell = unpack(&release).await;
        let Ok(settings) = fs::read_to_string(shell.folder.join("till.toml")) else {
            continue;
        };
        // The record names the files by their whole paths.
        let settings: toml::Table = settings.parse().unwrap();
        let root = Path::new(settings["set"][0]["app"]["root"].as_str().unwrap());
        let (home, name) = (root.parent().unwrap(), root.parent().unwrap().file_name());
        let _silent = silence(&shell).await;
        // Only the run that holds the address uses this folder, so an existing one is from a killed run.
        drop(fs::remove_dir_all(home));
        let _home = tempfile::Builder::new()
            .prefix(name.unwrap())
            .rand_bytes(0)
            .tempdir_in(home.parent().unwrap())
            .unwrap();
        shell.set("OLD", home.display());
        shell
            .succeed("mv node till.toml $OLD && rm -r $OLD/node/etc/till")
            .await;
        shell
            .run("env -C $OLD kvagent run --config till.toml &")
            .await;
        shell.succeed("retry grep first $OLD/node/etc/till/a").await;
        let copies = "kvagent copies --config $OLD/till.toml";
        let restore =
            format!("{copies} --restore $({copies} | awk 'NR == 2 {{ print $1 }}') --to copy");
        shell.succeed(&restore).await;
        assert_eq!(shell.succeed("cat copy").await, "replaced\n");
        shell.stop();
    }
}

/// Otherwise a node of this version would be fenced in a cluster of that release.
#[tokio::test]
async fn logs_of_earlier_releases_lead_to_the_same_state_hash() {
    for release in Release::all() {
        let shell = unpack(&release).await;
        let backup = backup(&shell);
        let entries = Log::open(shell.folder.path(), LogOptions::default()).unwrap();
        let end = backup["index"].as_u64().unwrap() + 1;
        let (mut state, mut commands) = (State::new(), HashSet::new());
        for entry in entries.read(0..end, usize::MAX).unwrap() {
            let Some(Payload::Record(record)) =
                log::LogEntry::decode(entry.payload).unwrap().payload
            else {
                continue;
            };
            let record = log::Record::decode(&record[..]).unwrap();
            let command = Command::decode(record.command).unwrap();
            commands.insert(discriminant(&command.body));
            let context = holdfast_core::Context {
                index: entry.position.index,
                term: entry.position.term,
                at: Timestamp::from_millis(record.at_ms),
            };
            apply(&mut state, context, command);
        }
        assert_eq!(
            hex::encode(state.hash().as_bytes()),
            backup["state_hash"],
            "{release:?}"
        );
        let rows: HashSet<_> = state
            .rows()
            .map(|row| discriminant(&row.row.unwrap()))
            .collect();
        assert!(
            commands.len() >= KINDS_OF_COMMANDS && rows.len() >= KINDS_OF_ROWS,
            "{release:?} has only {commands:?} and {rows:?}"
        );
    }
}

async fn unpack(release: &Release) -> Shell {
    let mut shell = Shell::new(None, None);
    shell.set("DATA", release.recorded("data.tar.gz").display());
    shell.succeed("tar -xzf \"$DATA\" --no-same-owner").await;
    let written: jiff::Timestamp = backup(&shell)["at"].as_str().unwrap().parse().unwrap();
    let age = jiff::Timestamp::now().as_second() - written.as_second();
    shell.set("HOLDFAST_CLOCK_AHEAD_S", -age);
    shell
}

/// Caches contain the address of the node, too. Nothing else may answer there.
async fn silence(shell: &Shell) -> TcpListener {
    let context = Context::load(shell.folder.join("shop/shop.toml")).unwrap();
    let bind = || async { TcpListener::bind(&context.endpoints[0]).ok() };
    wait::until("the recorded address", Duration::from_secs(60), bind)
        .await
        .unwrap()
}

/// What `kvctl backup create` printed.
fn backup(shell: &Shell) -> Value {
    serde_json::from_slice(&fs::read(shell.folder.join("backup.json")).unwrap()).unwrap()
}

/// The fourth release listed the keys of apps, which are records now. Later lines read the app.
fn leave_out_apps(list: &mut Value) {
    let entries = list["entries"].as_array_mut().unwrap();
    entries.retain(|it| {
        !it["key"]
            .as_str()
            .is_some_and(|key| key.starts_with("holdfast/apps/"))
    });
    list["count"] = entries.len().into();
}

async fn inspect(shell: &mut Shell, release: &Release, file: &str) {
    let recorded = &release.recorded(file);
    shell.start_node().await;
    let mut problems = Vec::new();
    for mut step in transcript::read(recorded) {
        // The first releases listed their records without being asked.
        if step.line == "kvctl list" && ["fbba416", "ad48458"].contains(&&*release.0) {
            step.line += " --records";
        }
        if step.line == "kvctl list" {
            leave_out_apps(&mut step.output[0]);
        }
        // The machine was not heard since the restore.
        if step.line == "kvctl escrow find pc1" && file == "restored.jsonl" {
            step.output[0]["keys"][0]["state"] = "doubtful".into();
        }
        problems.extend(step.repeat(shell, &[]).await);
    }
    assert!(
        problems.is_empty(),
        "{}:\n{}",
        recorded.display(),
        problems.join("\n")
    );
}

pub(super) const RESTORE: &str = "kvd restore --from shop.backup --dir n1 --listen $N1 --shares-file shares.txt --authority ca.crt";
/// All that the first release has.
const KINDS_OF_COMMANDS: usize = 33;
const KINDS_OF_ROWS: usize = 20;
