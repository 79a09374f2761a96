//! An agent installs every version of an encryption certificate before data is encrypted for it.

use std::{fs, process::Command};

use holdfast_client::{Client, certificates::StoredCertificate};

use holdfast_tests::harness::{Agent, cluster::succeed, program, wait};

use super::{agent, cluster, kvctl, page};
use crate::{TIMEOUT, until};

const SETTINGS: &str = r#"
[http]
listen = "LISTEN"
[[certificate]]
name = "data"
folder = "data"
files = ["pem", "pkcs12"]
password_key = "keystore/password"
settle = "10ms"
"#;

const ISSUE: &str = "certificate issue data --purpose encryption --algorithm p256";

async fn stored(client: &Client) -> StoredCertificate {
    client
        .certificates()
        .get(&"data".parse().unwrap())
        .await
        .unwrap()
        .unwrap()
}

async fn until_reported(client: &Client) {
    let reported = wait::until("the report", TIMEOUT, || async {
        let fleet = client.fleet().list("certificates/data/").await.ok()?;
        fleet
            .entries
            .iter()
            .flat_map(|entry| &entry.report.items)
            .any(|item| item.name == "decrypts" && !item.digest.is_empty())
            .then_some(())
    });
    reported.await.unwrap();
}

async fn in_use(client: &Client) -> String {
    let chain = stored(client).await.chain.unwrap().unwrap();
    chain.info().fingerprint.clone()
}

/// Waits until the agent reports that it has installed the version in use, and whether its hook has succeeded.
async fn until_installed(client: &Client, is_loaded: bool) {
    let in_use = in_use(client).await;
    let reported = wait::until("the version in use", TIMEOUT, || async {
        let fleet = client.fleet().list("certificates/data/").await.ok()?;
        let items = &fleet.entries.first()?.report.items;
        let item = |name| items.iter().find(|item| item.name == name);
        let is_installed = hex::encode(&item("certificate")?.digest) == in_use;
        let hook = item("hook").filter(|it| it.result != "not run yet")?;
        (is_installed && hook.failed != is_loaded).then_some(())
    });
    reported.await.unwrap();
}

async fn until_active(client: &Client) {
    let active = wait::until("the activation", TIMEOUT, || async {
        stored(client).await.next.is_none().then_some(())
    });
    active.await.unwrap();
}

/// Encrypts for the version in use. Returns the file that decrypts it.
async fn encrypt(client: &Client, agent: &Agent, text: &str) -> String {
    let encryptor = client
        .certificates()
        .encryptor(&"data".parse().unwrap())
        .await
        .unwrap();
    fs::write(
        agent.join(text),
        encryptor.seal_unauthenticated(text.as_bytes()).unwrap(),
    )
    .unwrap();
    format!(
        "data/current/keys/{}.pem",
        encryptor.chain().info().fingerprint
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs openssl and keytool"]
async fn programs_decrypt_data_of_every_version_also_without_servers() {
    let (mut cluster, client) = cluster().await;
    kvctl(&cluster, ISSUE).await;
    let (mut agent, _) = agent(&cluster, SETTINGS);
    agent.render(&["--once"]).await.fails(0, &["next renewal"]);
    agent.start().unwrap();
    until_reported(&client).await;
    let first = encrypt(&client, &agent, "first").await;

    agent.kill();
    kvctl(&cluster, "certificate renew data").await;
    assert!(
        stored(&client).await.next.is_some(),
        "it waits for the agent"
    );
    let exported =
        program::kvctl(&cluster.context_file(), &["certificate", "export", "data"]).await;
    exported.fails(0, &["does not follow renewals", "a newer version waits"]);
    agent.start().unwrap();
    until_active(&client).await;
    let second = encrypt(&client, &agent, "second").await;
    let pem = stored(&client).await.pem.unwrap();
    until("the new version", || {
        agent.read("data/current/certificate.pem") == pem
    })
    .await;
    agent.process().signal(rustix::process::Signal::TERM);
    agent.process().wait(TIMEOUT).unwrap();

    cluster.kill_all();
    fs::remove_dir_all(agent.join("data")).unwrap();
    agent.start().unwrap();
    until("the files from the cache", || agent.join(&second).exists()).await;
    let run = |line: &str| {
        let (program, arguments) = line.split_once(' ').unwrap();
        succeed(
            Command::new(program)
                .args(arguments.split(' '))
                .current_dir(agent.join("")),
        )
        .unwrap()
    };
    for (text, key) in [("first", &first), ("second", &second)] {
        assert_eq!(
            run(&format!(
                "openssl cms -decrypt -binary -inform DER -in {text} -recip {key}"
            )),
            text
        );
    }
    let listed = run("keytool -list -storepass changeit -keystore data/current/keystore.p12");
    assert_eq!(listed.matches("PrivateKeyEntry").count(), 2, "{listed}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_agent_that_may_not_read_the_next_key_delays_it_and_names_the_rule() {
    let (cluster, client) = cluster().await;
    kvctl(&cluster, ISSUE).await;
    let role = "role set node --allow read:certificates/data/ --allow read,reveal:keystore/ --allow reveal:certificates/data/";
    kvctl(&cluster, &format!("{role}key")).await;
    let folder = cluster.folder().join("node");
    kvctl(
        &cluster,
        &format!("identity issue node --role node --out {}", folder.display()),
    )
    .await;
    let (mut agent, listen) = agent(&cluster, SETTINGS);
    agent
        .set(
            &folder.join("node.toml"),
            &SETTINGS.replace("LISTEN", &listen),
        )
        .unwrap();
    agent.start().unwrap();
    until_reported(&client).await;
    kvctl(&cluster, "certificate renew data").await;
    page(&listen, "/healthz", &["read,reveal:certificates/data/"]).await;
    assert!(stored(&client).await.next.is_some());

    kvctl(&cluster, role).await;
    until_active(&client).await;
    assert_eq!(
        fs::read_dir(agent.join("data/current/keys"))
            .unwrap()
            .count(),
        2
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_is_not_retired_while_the_service_of_an_agent_may_encrypt_for_it() {
    let (cluster, client) = cluster().await;
    kvctl(&cluster, ISSUE).await;
    kvctl(&cluster, "certificate renew data").await;
    let second = in_use(&client).await;
    let hook = r#"hook = { exec = ["test", "!", "-e", "@DIR@/broken"] }"#;
    let (mut agent, _) = agent(&cluster, &format!("{SETTINGS}{hook}"));
    agent.start().unwrap();
    until_installed(&client, true).await;

    agent.kill();
    kvctl(&cluster, "certificate renew data").await;
    kvctl(&cluster, "certificate rollback data").await;
    assert_eq!(in_use(&client).await, second, "only the renewal is undone");
    assert!(stored(&client).await.next.is_none());

    kvctl(&cluster, "certificate rollback data").await;
    let arguments = ["certificate", "retire", "data", &second, "--yes"];
    let retire = async || program::kvctl(&cluster.context_file(), &arguments).await;
    retire().await.fails(1, &["may still encrypt"]);

    fs::write(agent.join("broken"), "").unwrap();
    agent.start().unwrap();
    until_installed(&client, false).await;
    retire().await.fails(1, &["may still encrypt"]);

    fs::remove_file(agent.join("broken")).unwrap();
    until_installed(&client, true).await;
    retire().await.success();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_agent_is_known_with_its_first_key_and_keeps_it_if_it_is_retired_behind_its_back() {
    let (cluster, client) = cluster().await;
    kvctl(&cluster, ISSUE).await;
    let first = in_use(&client).await;
    let hook = r#"hook = { exec = ["touch", "@DIR@/loaded"] }"#;
    let (mut agent, _) = agent(&cluster, &format!("{SETTINGS}{hook}"));
    agent.start().unwrap();
    until("the hook", || agent.join("loaded").exists()).await;
    agent.kill();
    kvctl(&cluster, "certificate renew data").await;
    assert_eq!(in_use(&client).await, first, "the renewal waits");

    kvctl(&cluster, "fleet forget certificates/data/").await;
    until_active(&client).await;
    kvctl(&cluster, &format!("certificate retire data {first} --yes")).await;
    agent.start().unwrap();
    let is_reported = || async {
        let findings = client.cluster().health().await.ok()?.findings;
        findings.into_iter().find(|it| it.id == "key-lost")
    };
    wait::until("the finding", TIMEOUT, is_reported)
        .await
        .unwrap();
    until_installed(&client, true).await;
    let key = agent.join(format!("data/current/keys/{first}.pem"));
    assert!(key.exists());
    kvctl(&cluster, "fleet discard-keys certificates/data/ --yes").await;
    until("the end of the key", || !key.exists()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_agent_without_the_private_key_also_holds_up_a_retirement() {
    let (cluster, client) = cluster().await;
    kvctl(&cluster, ISSUE).await;
    let first = in_use(&client).await;
    let settings = "[[certificate]]\nname = 'data'\nfolder = 'data'\ntrust = true";
    let (mut agent, _) = agent(&cluster, settings);
    agent.start().unwrap();
    // The first report often precedes the installation.
    let has_reported = || async {
        client
            .fleet()
            .list("certificates/")
            .await
            .ok()?
            .entries
            .pop()
    };
    wait::until("a report", TIMEOUT, has_reported)
        .await
        .unwrap();
    agent.kill();

    kvctl(&cluster, "certificate renew data").await;
    let retire = ["certificate", "retire", "data", &first, "--yes"];
    let refused = program::kvctl(&cluster.context_file(), &retire).await;
    refused.fails(1, &["may still encrypt"]);
}
