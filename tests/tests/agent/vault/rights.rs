//! An agent that loses its rights, and gets them back.

use std::{
    fs,
    time::{Duration, SystemTime},
};

use holdfast_server::internal::identity::{CertificateAuthority, NodeKey, authority::to_pem};
use holdfast_tests::{
    harness::{Agent, Cluster, binaries, http, ports, program::run, wait},
    operator::Operator,
};
use serde_json::{Value as Json, json};
use tokio::process::Command;

use super::{PASSWORD, Served, TOKENS, prepared};
use crate::{TIMEOUT, until};

/// The encrypted cache of `billing/`.
fn cached(served: &Served) -> Vec<u8> {
    let mut paths = fs::read_dir(served.agent.join("state/cache/revealed"))
        .unwrap()
        .map(|file| file.unwrap().path());
    fs::read(
        paths
            .find(|path| path.extension().is_some_and(|it| it == "cache"))
            .unwrap(),
    )
    .unwrap()
}

/// Counts a kind of files in the caches with secrets.
pub(super) fn files(served: &Served, extension: &str) -> usize {
    let folders =
        ["revealed", "transit"].map(|name| served.agent.join(format!("state/cache/{name}")));
    let files = folders
        .iter()
        .flat_map(|folder| fs::read_dir(folder).into_iter().flatten());
    files
        .filter(|file| {
            file.as_ref()
                .unwrap()
                .path()
                .extension()
                .is_some_and(|it| it == extension)
        })
        .count()
}

/// An agent with the role `node`.
async fn restricted(cluster: &Cluster, operator: &Operator, role: &str) -> Served {
    operator.ok(role).await;
    let identity = operator.create("identity issue a1 --role node").await;
    let mut served = Served::on(cluster, "n1").await;
    let settings = format!("[vault]\nlisten = '{}'\n{TOKENS}", served.address);
    served.agent.kill();
    fs::remove_dir_all(served.agent.join("state")).unwrap();
    served.agent.set(&identity.context, &settings).unwrap();
    served.start().await;
    until("the caches", || files(&served, "mark") == 3).await;
    served
}

/// After `command`, the agent serves neither secrets nor keys, also without servers, until `undo`.
async fn denies_until(command: &str, undo: Option<&str>) {
    let (mut cluster, operator) = prepared(1).await;
    let mut served = restricted(&cluster, &operator, ALLOW).await;
    let caller = served.caller("billing");
    let body = json!({ "ciphertext": caller.encrypt("iban").await });
    let statuses = || async {
        let (key, secret) = tokio::join!(
            caller.call("POST transit/decrypt/billing-data", body.clone()),
            caller.call("GET secret/data/billing/db", Json::Null),
        );
        [key.0, secret.0]
    };
    let becomes = async |expected: [u16; 2]| {
        let answers = || async { (statuses().await == expected).then_some(()) };
        wait::until(&format!("{expected:?}"), TIMEOUT, answers)
            .await
            .unwrap();
    };
    becomes([200, 200]).await;

    let complete = cached(&served).len();
    operator.ok(command).await;
    becomes([403, 403]).await;
    // While it may read, it drops the secret and keeps the rest.
    let is_noted = || files(&served, "denied") + usize::from(cached(&served).len() < complete) == 2;
    until("the caches to follow", is_noted).await;
    cluster.kill_all();
    assert_eq!(statuses().await, [403, 503]);
    served.start().await;
    assert_eq!(statuses().await, [503, 503]);

    let Some(undo) = undo else { return };
    cluster.repair().unwrap();
    operator.ok(undo).await;
    becomes([200, 200]).await;
    until("the caches to return", || {
        files(&served, "denied") == 0 && cached(&served).len() >= complete
    })
    .await;
    cluster.kill_all();
    served.start().await;
    assert_eq!(statuses().await, [200, 200]);
}

const ALLOW: &str =
    "role set node --allow read,reveal:billing/ --allow read,reveal:holdfast/transit/billing-data/";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn secrets_and_keys_are_served_only_while_the_role_reveals_them() {
    denies_until(&ALLOW.replace(",reveal", ""), Some(ALLOW)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_revoked_agent_does_not_return_to_its_caches() {
    denies_until("identity revoke a1 --yes", None).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn an_expired_agent_stops_serving_its_caches_and_says_why() {
    let (cluster, _) = prepared(1).await;
    let mut served = Served::on(&cluster, "n1").await;
    let caller = served.caller("billing");
    let body = json!({ "ciphertext": caller.encrypt("iban").await });
    until("the caches", || files(&served, "mark") == 3).await;

    // The key stays, so the caches still open. It is too late for a renewal.
    let read = |file| fs::read_to_string(cluster.dir(0).join(file)).unwrap();
    let authority = CertificateAuthority::load(&read("tls/ca.crt"), &read("tls/ca.key")).unwrap();
    let key = NodeKey::from_pem(&read("context/admin.key")).unwrap();
    let day = Duration::from_secs(24 * 60 * 60);
    let expired = authority.sign_client_for(
        "admin",
        &key.public_key(),
        SystemTime::now() - 100 * day,
        day,
    );
    fs::write(
        cluster.dir(0).join("context/admin.crt"),
        to_pem(&expired.unwrap()),
    )
    .unwrap();
    served.start().await;

    for (line, body) in [
        ("GET secret/data/billing/db", Json::Null),
        ("POST transit/decrypt/billing-data", body),
    ] {
        let is_refused = || async {
            let (status, answer) = caller.call(line, body.clone()).await;
            (status == 503 && answer["errors"].to_string().contains("expired")).then_some(())
        };
        wait::until(line, TIMEOUT, is_refused).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn without_servers_each_secret_keeps_its_own_rule() {
    let (mut cluster, operator) = prepared(1).await;
    for path in ["denied", "guarded"] {
        operator
            .ok(&format!("secret generate billing/{path}/key"))
            .await;
    }
    let role = format!("{ALLOW} --deny reveal:billing/denied/");
    let mut served = restricted(&cluster, &operator, &role).await;
    let before = cached(&served).len();
    operator
        .ok(&format!("{role} --allow reveal+reason:billing/guarded/"))
        .await;
    until("the cache to have the rule", || {
        cached(&served).len() > before
    })
    .await;
    cluster.kill_all();
    for _ in 0..2 {
        let caller = served.caller("billing");
        assert_eq!(caller.fields("billing/db").await["password"], PASSWORD);
        caller
            .fails(
                "GET secret/data/billing/guarded",
                Json::Null,
                400,
                "needs a reason",
            )
            .await;
        caller
            .fails("GET secret/data/billing/denied", Json::Null, 503, "no copy")
            .await;
        served.start().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_refused_secret_leaves_the_cache_of_a_short_command_and_its_missing_file_is_reported() {
    let (mut cluster, operator) = prepared(1).await;
    operator.ok(ALLOW).await;
    let identity = operator.create("identity issue a1 --role node").await;
    let [http, vault] = ports::free().map(|port| format!("127.0.0.1:{port}"));
    let mut agent = Agent::new(&cluster, "agent", "").unwrap();
    let settings = format!(
        "http.listen = '{http}'
        vault.allow = [{{ token_file = 't', transit = ['typo'] }}]
        vault.listen = '{vault}'
        socket = {{ path = 's.sock', allow = [{{ user = 0, prefixes = ['bill'] }}] }}
        set = [{{ name = 'db', folder = 'db', prefixes = ['billing/db/'], secrets = true, file = [{{ path = 'a', format = 'env' }}] }}]"
    );
    agent.set(&identity.context, &settings).unwrap();
    let mut check = Command::new(binaries::kvagent());
    let checked = run(check
        .args(["check", "--online", "--config"])
        .arg(agent.config()))
    .await;
    assert!(
        checked.stderr.contains("may not read all of \"bill\"")
            && checked.stderr.contains("cannot encrypt with typo"),
        "{checked:?}"
    );
    agent.render(&["--once"]).await.success();
    let exec = async |prefix: &str| {
        let mut exec = Command::new(binaries::kvagent());
        exec.args(["exec", "--reveal", "--prefix", prefix, "--context"])
            .arg(&identity.context);
        run(exec
            .arg("--state")
            .arg(agent.join("exec"))
            .args(["--", "true"]))
        .await
    };
    operator.ok("secret generate billing/api/key").await;
    let prefixes = ["billing/db/", "billing/api/"];
    for prefix in prefixes {
        exec(prefix).await.success();
    }

    operator
        .ok(&format!("{ALLOW} --deny reveal:billing/db/password"))
        .await;
    operator.ok("secret destroy billing/api/key --yes").await;
    for _ in 0..2 {
        for ran in futures::future::join_all(prefixes.map(exec)).await {
            assert!(ran.stderr.contains("not started"), "{ran:?}");
        }
        cluster.kill_all();
    }
    fs::remove_file(agent.join("db/current/a")).unwrap();
    agent.start().unwrap();
    let is_reported = || async {
        http::page(&http, "/readyz")
            .await
            .ok()
            .filter(|page| page.contains("cannot be restored"))
    };
    wait::until("the report", TIMEOUT, is_reported)
        .await
        .unwrap();
}
