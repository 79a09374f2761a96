//! A restore once made every agent delete the last copy of a newer encryption key.

use std::{fs, path::PathBuf};

use holdfast_client::{Client, Context, certificates::keystore};
use holdfast_tests::{
    harness::{Agent, Cluster, ports, wait},
    operator::Operator,
};
use serde_json::{Value as Json, json};

use super::{
    Caller, Served, TOKENS,
    lost_history::{back_up, restore},
    prepared,
};
use crate::{TIMEOUT, until};

/// A restore replaces the operator's key, with which a cache would be encrypted.
async fn holder_context(operator: &Operator) -> PathBuf {
    operator.ok("role set holder --allow read,reveal:").await;
    operator
        .create("identity issue holder --role holder")
        .await
        .context
}

async fn holder(cluster: &Cluster, context: PathBuf) -> Served {
    let [address] = ports::free().map(|port| format!("127.0.0.1:{port}"));
    let settings = format!("[vault]\nlisten = '{address}'\n{TOKENS}");
    let agent = Agent::on_node(cluster, "holder", "n1", &settings).unwrap();
    agent.set(&context, &settings).unwrap();
    let mut served = Served { agent, address };
    served.start().await;
    served
}

async fn until_lost(operator: &Operator) -> Json {
    wait::until("the finding", TIMEOUT, || operator.finding("key-lost"))
        .await
        .unwrap()
}

async fn until_none_is_lost(operator: &Operator) {
    let is_gone = || async { operator.finding("key-lost").await.is_none().then_some(()) };
    wait::until("the end of the finding", TIMEOUT, is_gone)
        .await
        .unwrap();
}

async fn until_refused(caller: &Caller, ciphertext: &str) {
    let refuses = || async {
        let body = json!({ "ciphertext": ciphertext });
        let (status, _) = caller.call("POST transit/decrypt/billing-data", body).await;
        (status == 400).then_some(())
    };
    wait::until("the end of a version", TIMEOUT, refuses)
        .await
        .unwrap();
}

/// Uses only what the cluster has.
async fn encrypt(client: &Client) -> String {
    let key = client.transit().key("billing-data".parse().unwrap(), "");
    key.without_reports()
        .open()
        .await
        .unwrap()
        .encrypt(b"iban", b"")
        .await
        .unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_lost_version_decrypts_returns_and_can_then_be_retired() {
    let (mut cluster, operator) = prepared(1).await;
    let context = holder_context(&operator).await;
    let older = back_up(&cluster, "older").await;
    // The number that a rotation after the restore would take.
    let secrets = cluster.client().await.unwrap().secrets();
    secrets.put(LOST, vec![7_u8; 32]).await.unwrap();
    let transit = cluster.client().await.unwrap().transit();
    transit
        .activate(&"billing-data".parse().unwrap(), "")
        .await
        .unwrap();
    let mut served = holder(&cluster, context).await;
    let caller = served.caller("billing");
    let lost = caller.encrypt("iban").await;

    restore(&mut cluster, &older).await;
    let finding = until_lost(&operator).await;
    assert_eq!(finding["severity"], "critical");
    served.start().await;
    assert_eq!(caller.decrypt(&lost).await, "iban");

    operator
        .ok("role set keys --allow read,write:holdfast/transit/")
        .await;
    let writer = operator.create("identity issue writer --role keys").await;
    let denied = writer
        .run("fleet discard-keys holdfast/transit/ --yes")
        .await;
    assert!(denied.stderr.contains("delete"), "{}", denied.stderr);

    let similar = operator
        .json("fleet discard-keys holdfast/transit/billing --yes")
        .await;
    assert_eq!(similar["keys"], json!([]));

    operator.follow_advice(&finding).await.success();
    until_none_is_lost(&operator).await;
    let other = Served::on(&cluster, "n2").await;
    assert_eq!(other.caller("billing").decrypt(&lost).await, "iban");
    let is_rotated = || async {
        let key = operator.json("transit show billing-data").await;
        assert_ne!(key["active"], 101);
        (key["active"] == 102).then_some(())
    };
    wait::until("a new version", TIMEOUT, is_rotated)
        .await
        .unwrap();
    let secrets = cluster.client().await.unwrap().secrets();
    // The cluster waits until the agents have reported the new version.
    let is_destroyed = || async { secrets.destroy(LOST, Default::default()).await.ok() };
    wait::until("the destruction", TIMEOUT, is_destroyed)
        .await
        .unwrap();
    until_refused(&caller, &lost).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_collision_is_reported_and_both_versions_decrypt_until_one_is_discarded() {
    let (mut cluster, operator) = prepared(1).await;
    operator.ok("transit retire billing-data all --yes").await;
    let context = holder_context(&operator).await;
    let older = back_up(&cluster, "older").await;
    operator.ok("transit create billing-data").await;
    let mut served = holder(&cluster, context).await;
    let caller = served.caller("billing");
    let lost = caller.encrypt("lost").await;
    served.agent.kill();
    let newer = back_up(&cluster, "newer").await;

    restore(&mut cluster, &older).await;
    // Earlier releases leave no gap when they create a key.
    let client = cluster.client().await.unwrap();
    let same_number = "holdfast/transit/billing-data/versions/2";
    client
        .secrets()
        .put(same_number, vec![7_u8; 32])
        .await
        .unwrap();
    let name = "billing-data".parse().unwrap();
    client.transit().activate(&name, "").await.unwrap();
    let new = encrypt(&client).await;
    served.start().await;
    let finding = until_lost(&operator).await;
    assert!(finding.to_string().contains("collides"), "{finding}");
    assert!(
        operator
            .run("fleet return-keys")
            .await
            .stderr
            .contains("collides")
    );
    let line = format!("backup restore {newer} --prefix holdfast/transit/billing-data/");
    operator
        .run(&line)
        .await
        .fails(1, &["collides", "kvd restore"]);
    assert_eq!(caller.decrypt(&lost).await, "lost");
    assert_eq!(caller.decrypt(&new).await, "iban");

    operator
        .ok("fleet discard-keys holdfast/transit/ --yes")
        .await;
    until_refused(&caller, &lost).await;
    assert_eq!(caller.decrypt(&new).await, "iban");
    operator.ok("transit retire billing-data all --yes").await;
    assert_eq!(
        operator.json("transit create billing-data").await["active"],
        102
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retirement_counts_after_its_history_was_compacted() {
    let (cluster, operator) = prepared(1).await;
    let mut served = Served::on(&cluster, "n1").await;
    let caller = served.caller("billing");
    let retired = caller.encrypt("iban").await;
    served.agent.kill();

    operator.ok("transit rotate billing-data --now").await;
    let (client, name) = (
        cluster.client().await.unwrap(),
        "billing-data".parse().unwrap(),
    );
    // The agent may have reported before it ended.
    let is_retired = || async {
        operator
            .ok("fleet forget holdfast/transit/billing-data/")
            .await;
        client.transit().retire(&name, 1, "").await.ok()
    };
    wait::until("the retirement", TIMEOUT, is_retired)
        .await
        .unwrap();
    let written = client.put("later", "change").await.unwrap();
    client.compact(written.revision).await.unwrap();
    served.start().await;
    until_refused(&caller, &retired).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn an_agent_keeps_and_returns_a_lost_certificate_that_only_its_files_have() {
    let (mut cluster, operator) = prepared(1).await;
    operator.ok(ISSUE).await;
    let older = back_up(&cluster, "older").await;
    operator.ok("certificate renew data").await;
    let (certificates, name) = (
        cluster.client().await.unwrap().certificates(),
        "data".parse().unwrap(),
    );
    let encryptor = certificates.encryptor(&name).await.unwrap();
    let (data, fingerprint) = (
        encryptor.seal_authenticated(b"iban").unwrap(),
        &encryptor.chain().info().fingerprint,
    );
    let settings = "[[certificate]]\nname = 'data'\nfolder = 'data'";
    let mut agent = Agent::on_node(&cluster, "agent", "n1", settings).unwrap();
    let file = agent.join(format!("data/current/keys/{fingerprint}.pem"));
    agent.start().unwrap();
    until("the files", || file.exists()).await;
    let newer = agent.read("data/current/certificate.pem");
    agent.kill();
    fs::remove_dir_all(agent.join("state")).unwrap();

    restore(&mut cluster, &older).await;
    agent.start().unwrap();
    until_lost(&operator).await;
    until("the older version", || {
        agent.read("data/current/certificate.pem") != newer
    })
    .await;
    assert!(file.exists());

    operator.ok("fleet return-keys").await;
    let certificates = cluster.client().await.unwrap().certificates();
    let decryptor = certificates
        .decryptor(name.clone(), "")
        .open()
        .await
        .unwrap();
    assert_eq!(
        decryptor.open_authenticated(&data).await.unwrap().expose(),
        b"iban"
    );
    // The cluster waits until the agent has installed the fresh version that follows a return.
    let is_retired = || async { certificates.retire(&name, fingerprint, "").await.ok() };
    wait::until("the retirement", TIMEOUT, is_retired)
        .await
        .unwrap();
    until("the end of the version", || !file.exists()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_service_starts_with_and_returns_keys_that_were_created_after_the_backup() {
    let (mut cluster, operator) = prepared(1).await;
    let context = Context::load(holder_context(&operator).await).unwrap();
    let older = back_up(&cluster, "older").await;
    operator.ok(ISSUE).await;
    holdfast_tests::harness::wait::until_upgraded(&cluster)
        .await
        .unwrap();
    operator.ok("transit create rows --derived").await;
    let folder = cluster.folder().join("caches");
    let open = async |client: &Client, cache: &str| {
        let key = client.transit().key("rows".parse().unwrap(), "");
        let decryptor = client.certificates().decryptor("data".parse().unwrap(), "");
        (
            key.cache(folder.join(cache))
                .open()
                .await
                .unwrap()
                .with_context(b"ann"),
            decryptor.cache(folder.join(cache)).open().await.unwrap(),
        )
    };
    let client = Client::connect(&context).await.unwrap();
    let text = open(&client, "holder")
        .await
        .0
        .encrypt(b"row", b"")
        .await
        .unwrap();
    let encryptor = client
        .certificates()
        .encryptor(&"data".parse().unwrap())
        .await;
    let data = encryptor.unwrap().seal_authenticated(b"iban").unwrap();

    restore(&mut cluster, &older).await;
    let (key, decryptor) = open(&client, "holder").await;
    assert_eq!(key.decrypt(&text, b"").await.unwrap().expose(), b"row");
    assert_eq!(
        decryptor.open_authenticated(&data).await.unwrap().expose(),
        b"iban"
    );

    operator.ok(ISSUE).await;
    let are_reported = || async {
        (operator
            .run("status -o json")
            .await
            .stdout
            .matches("\"key-lost\"")
            .count()
            == 2)
            .then_some(())
    };
    wait::until("both findings", TIMEOUT, are_reported)
        .await
        .unwrap();
    operator.ok("fleet return-keys").await;
    let (key, decryptor) = open(&client, "other").await;
    assert!(
        key.rewrap(&text, b"")
            .await
            .unwrap()
            .starts_with("vault:v101:")
    );
    assert_eq!(
        decryptor.open_authenticated(&data).await.unwrap().expose(),
        b"iban"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn neither_an_old_deletion_nor_another_purpose_uninstalls_a_lost_key() {
    let (mut cluster, operator) = prepared(1).await;
    operator.ok(ISSUE).await;
    operator.ok("certificate destroy data --yes").await;
    let older = back_up(&cluster, "older").await;
    operator.ok(ISSUE).await;
    let settings = "[[certificate]]\nname = 'data'\nfolder = 'data'";
    let mut agent = Agent::on_node(&cluster, "agent", "n1", settings).unwrap();
    let keys = agent.join("data/current/keys");
    agent.start().unwrap();
    until("the files", || keys.exists()).await;
    agent.kill();
    fs::remove_dir_all(agent.join("state")).unwrap();

    restore(&mut cluster, &older).await;
    agent.start().unwrap();
    let finding = until_lost(&operator).await;
    operator
        .ok("certificate issue data --dns localhost --algorithm p256")
        .await;
    let refuses = || async {
        operator
            .run("fleet -o json")
            .await
            .stdout
            .contains("so they stay")
            .then_some(())
    };
    wait::until("the refusal", TIMEOUT, refuses).await.unwrap();
    assert!(keys.exists());

    operator.follow_advice(&finding).await.success();
    operator.ok("fleet return-keys").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_keystore_alone_keeps_a_lost_key_or_is_kept_itself() {
    let (mut cluster, operator) = prepared(1).await;
    operator.ok(ISSUE).await;
    let older = back_up(&cluster, "older").await;
    operator.ok("certificate renew data").await;
    let settings = "[[certificate]]\nname = 'data'\nfolder = 'data'\nfiles = ['pkcs12']\npassword_file = '@DIR@/password'";
    let mut agent = Agent::on_node(&cluster, "agent", "n1", settings).unwrap();
    let file = agent.join("data/current/keystore.p12");
    let keys = |password| Some(keystore::read_all(&fs::read(&file).ok()?, password)?.len());
    agent.write("password", "first").unwrap();
    agent.start().unwrap();
    until("both keys", || keys("first") == Some(2)).await;
    agent.kill();
    fs::remove_dir_all(agent.join("state")).unwrap();

    restore(&mut cluster, &older).await;
    agent.start().unwrap();
    until_lost(&operator).await;
    assert_eq!(keys("first"), Some(2));

    agent.kill();
    fs::remove_dir_all(agent.join("state")).unwrap();
    agent.write("password", "second").unwrap();
    agent.start().unwrap();
    let is_reported = || async {
        let findings = operator.run("check -o json").await.stdout;
        findings.contains("a replaced keystore").then_some(())
    };
    wait::until("the finding", TIMEOUT, is_reported)
        .await
        .unwrap();
}

const LOST: &str = "holdfast/transit/billing-data/versions/101";
const ISSUE: &str = "certificate issue data --purpose encryption --algorithm p256";
