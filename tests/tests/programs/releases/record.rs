//! Writes the files in `tests/releases/COMMIT` with the programs of that release. Existing files stay.

use std::{collections::BTreeMap, time::Duration};

use holdfast_client::{Client, Context, PutOptions, Report, Retention, Secret, Subject};
use holdfast_tests::{harness::wait, releases::Release};
use serde_json::json;

use super::{
    data::RESTORE,
    shell::Shell,
    transcript::{record, script},
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "manual: writes the files of a release"]
async fn write_missing_files() {
    for release in Release::all() {
        let shell = || Shell::new(Some(&release), Some(&release));
        let commands = release.recorded("commands.jsonl");
        if release == Release::previous() && !commands.exists() {
            record(&mut shell(), &script("commands.txt", &release.0), &commands).await;
        }
        for name in ["data", "cluster", "listed", "passphrase"] {
            let has_script = !script(&format!("{name}.txt"), &release.0).is_empty();
            if has_script && !release.recorded(&format!("{name}.tar.gz")).exists() {
                write_data(&mut shell(), &release, name).await;
            }
        }
    }
}

/// Runs the script `NAME.txt`, which packs `NAME.tar.gz`.
async fn write_data(shell: &mut Shell, release: &Release, name: &str) {
    shell.set(
        "DATA",
        release.recorded(&format!("{name}.tar.gz")).display(),
    );
    let inspect = script("inspect.txt", &release.0);
    for line in script(&format!("{name}.txt"), &release.0) {
        match line.as_str() {
            "@sdk" => write_with_the_sdk(shell).await,
            "@form" => save_a_list_with_secrets(shell).await,
            "@start" => shell.start_node().await,
            "@stop" => shell.stop(),
            "@stop-latest" => shell.stop_latest(),
            "@restore" => drop(shell.succeed(RESTORE).await),
            line => match line.strip_prefix("@inspect ") {
                Some(file) => record(shell, &inspect, &release.recorded(file)).await,
                None => drop(shell.succeed(line).await),
            },
        }
    }
}

/// The records that `kvctl` cannot write.
async fn write_with_the_sdk(shell: &Shell) {
    let client = connect(shell).await;
    client.put("pruned/key", 0).await.unwrap();
    let written = client.put("pruned/key", 1).await.unwrap();
    client.compact(written.revision).await.unwrap();
    let retention = Retention {
        versions: 1,
        age: Duration::ZERO,
        bytes: 1 << 20,
    };
    client
        .set_retention("pruned/", Some(retention))
        .await
        .unwrap();
    for number in 2..6 {
        client.put("pruned/key", number).await.unwrap();
    }
    for (key, seconds) in [("leased/kept", 86_400), ("leased/expired", 2)] {
        let lease = client
            .grant_lease(Duration::from_secs(seconds))
            .await
            .unwrap();
        let options = PutOptions {
            lease: Some(lease.id()),
            ..PutOptions::default()
        };
        client.put_with(key, "here", options).await.unwrap();
    }
    let expired = || async {
        client
            .get("leased/expired")
            .await
            .unwrap()
            .is_none()
            .then_some(())
    };
    wait::until("the lease to expire", TIMEOUT, expired)
        .await
        .unwrap();
    for instance in ["kept", "forgotten"] {
        let reporter = client.reporter(instance);
        reporter.tell(Report::rejected(
            Subject::set("nginx", "web/"),
            1,
            2,
            "no template",
        ));
        assert!(reporter.sent(TIMEOUT).await);
    }
}

/// A form also compares all keys without a lease.
async fn save_a_list_with_secrets(shell: &Shell) {
    let client = connect(shell).await;
    let mail = client.config::<BTreeMap<String, Vec<Secret<String>>>>("mail/");
    let mail = mail.reveal("test").allow_empty_start().without_reports();
    let mail = mail.open().await.unwrap();
    let mut form = mail.form().await.unwrap();
    form.settings = json!({"accounts": ["hunter2", "hunter3"]});
    mail.save(&form, "two accounts").await.unwrap();
}

async fn connect(shell: &Shell) -> Client {
    let context = Context::load(shell.folder.join("n1/context/admin.toml")).unwrap();
    Client::connect(&context).await.unwrap()
}

const TIMEOUT: Duration = Duration::from_secs(30);
