//! Health, readiness and metrics of `kvagent run` over HTTP, and its notices to systemd.

use std::{
    fs,
    os::unix::net::UnixDatagram,
    path::Path,
    time::{Duration, SystemTime},
};

use holdfast_client::Client;
use holdfast_server::internal::identity::{CertificateAuthority, NodeKey, authority::to_pem};
use holdfast_tests::{
    harness::{
        Agent, Cluster, ClusterOptions, Process, binaries, http, ports,
        program::{kvd, run},
        wait,
    },
    operator::Operator,
};
use rustix::process::Signal;

const TIMEOUT: Duration = Duration::from_secs(30);

const SETTINGS: &str = r#"
[http]
listen = "LISTEN"
[[set]]
name = "web"
folder = "web"
prefixes = ["web/"]
settle = "10ms"
inspect = "50ms"
[[set.file]]
path = "file"
format = "raw"
key = "web/text"
[set.hook]
exec = ["sh", "-c", "test ! -e @DIR@/broken || exit 7"]
backoff = "20ms"
longest_backoff = "20ms"
"#;

async fn one_node() -> (Cluster, Client) {
    let options = ClusterOptions {
        nodes: 1,
        ..ClusterOptions::default()
    };
    let cluster = Cluster::start_with(options).await.unwrap();
    let client = cluster.client().await.unwrap();
    (cluster, client)
}

/// An agent with these settings, and its HTTP address.
fn agent(cluster: &Cluster, settings: &str) -> (Agent, String) {
    let listen = format!("127.0.0.1:{}", ports::free::<1>()[0]);
    let settings = settings.replace("LISTEN", &listen);
    (Agent::new(cluster, "agent", &settings).unwrap(), listen)
}

/// A page, once it contains `words`. No page may contain a value.
async fn page(address: &str, path: &str, words: &[&str]) -> String {
    let mut last = String::new();
    let found = wait::until(format!("{words:?} in {path}"), TIMEOUT, || async {
        let page = http::page(address, path).await.ok()?;
        assert!(!page.contains("the-value"), "{page}");
        words.iter().all(|word| page.contains(word)).then_some(page)
    })
    .await;
    if found.is_err() {
        last = http::page(address, path).await.unwrap_or_default();
    }
    found.unwrap_or_else(|error| panic!("{error}; it says {last}"))
}

/// The value of a metric of the set.
async fn metric(address: &str, name: &str) -> f64 {
    let page = http::page(address, "/metrics").await.unwrap();
    let start = format!("holdfast_agent_set_{name}{{set=\"web\"}} ");
    let mut lines = page.lines();
    let value = lines.find_map(|line| line.strip_prefix(&start));
    value
        .unwrap_or_else(|| panic!("no {name} in {page}"))
        .parse()
        .unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_cluster_ends_readiness_but_silence_does_not() {
    let (mut cluster, client) = one_node().await;
    crate::put(&client, &[("web/text", "old")]).await;
    let (mut agent, listen) = agent(&cluster, SETTINGS);
    agent.start().unwrap();
    page(&listen, "/readyz", &["200 OK"]).await;
    let is_cached = r#"holdfast_agent_prefixes{kept="true"} 1"#;
    page(&listen, "/metrics", &[is_cached]).await;
    cluster.kill_all();
    agent.kill();
    agent.start().unwrap();
    page(&listen, "/readyz", &["200 OK"]).await;

    let folder = cluster.folder().join("new");
    let dir = folder.to_str().unwrap();
    kvd(&["init", "--dir", dir, "--listen", cluster.address(0)])
        .await
        .success();
    let mut command = std::process::Command::new(binaries::kvd());
    let mut other =
        Process::spawn(command.args(["run", "--dir", dir]), &folder.join("log")).unwrap();
    let refused = [
        "503 ",
        "another cluster",
        "restore a backup",
        "new identity",
    ];
    page(&listen, "/readyz", &refused).await;
    agent.kill();
    agent.start().unwrap();
    page(&listen, "/readyz", &refused).await;
    page(&listen, "/healthz", &["200 OK"]).await;
    assert_eq!(agent.read("web/current/file"), "old");

    other.kill();
    cluster.run(0).unwrap();
    page(&listen, "/readyz", &["200 OK"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revoked_agent_is_not_ready_until_it_has_a_new_identity() {
    let (cluster, client) = one_node().await;
    crate::put(&client, &[("web/text", "old")]).await;
    let operator = Operator::of(&cluster);
    operator.ok("role set web --allow read:web/").await;
    let first = operator.create("identity issue first --role web").await;
    let second = operator.create("identity issue second --role web").await;
    let (mut agent, listen) = agent(&cluster, SETTINGS);
    let settings = SETTINGS.replace("LISTEN", &listen);
    agent.set(&first.context, &settings).unwrap();
    agent.start().unwrap();
    page(&listen, "/readyz", &["200 OK"]).await;

    operator.ok("identity revoke first --yes").await;
    crate::put(&client, &[("web/text", "new")]).await;
    let refused = ["503 ", "revoked", "a new identity"];
    page(&listen, "/readyz", &refused).await;
    agent.kill();
    agent.start().unwrap();
    let first_answer = page(&listen, "/readyz", &[]).await;
    assert!(first_answer.contains("503 "), "{first_answer}");
    page(&listen, "/readyz", &refused).await;
    assert_eq!(agent.read("web/current/file"), "old");

    agent.kill();
    agent.set(&second.context, &settings).unwrap();
    agent.start().unwrap();
    page(&listen, "/readyz", &["200 OK"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_agent_is_not_ready_while_its_certificate_is_beyond_renewal() {
    let (cluster, client) = one_node().await;
    crate::put(&client, &[("web/text", "old")]).await;
    let (mut agent, listen) = agent(&cluster, SETTINGS);
    agent.start().unwrap();
    page(&listen, "/readyz", &["200 OK"]).await;
    agent.kill();

    let read = |file| fs::read_to_string(cluster.dir(0).join(file)).unwrap();
    let authority = CertificateAuthority::load(&read("tls/ca.crt"), &read("tls/ca.key")).unwrap();
    let key = NodeKey::from_pem(&read("context/admin.key")).unwrap();
    let day = Duration::from_secs(24 * 60 * 60);
    let issued = SystemTime::now() - 100 * day;
    let expired = authority.sign_client_for("admin", &key.public_key(), issued, day);
    let valid = read("context/admin.crt");
    let file = cluster.dir(0).join("context/admin.crt");
    fs::write(&file, to_pem(&expired.unwrap())).unwrap();
    agent.start().unwrap();
    page(&listen, "/readyz", &["503 ", "expired", "a new identity"]).await;

    fs::write(&file, valid).unwrap();
    page(&listen, "/readyz", &["200 OK"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn health_readiness_and_metrics_reflect_the_sets() {
    let (cluster, client) = one_node().await;
    let (mut agent, listen) = agent(&cluster, SETTINGS);
    agent.start().unwrap();
    page(&listen, "/healthz", &["200 OK"]).await;
    let missing = ["503 ", "\nweb: cannot be installed; "];
    let told = page(&listen, "/readyz", &missing).await;
    assert!(!told.contains("web/"), "it names a key: {told}");
    assert_eq!(metric(&listen, "revision").await, 0.0);

    let first = client
        .put("web/text", "the-value")
        .await
        .unwrap()
        .revision
        .get();
    page(&listen, "/readyz", &["200 OK", "\nok\n"]).await;
    let installed = metric(&listen, "revision").await;
    assert!(installed >= first as f64);
    assert_eq!(metric(&listen, "installs_total").await, 1.0);
    assert_eq!(metric(&listen, "has_problem").await, 0.0);
    assert!(metric(&listen, "age_seconds").await < 30.0);
    page(
        &listen,
        "/metrics",
        &[
            "holdfast_agent_sets{state=\"good\"} 1",
            "holdfast_agent_prefixes{kept=\"true\"} 1",
        ],
    )
    .await;

    agent.write("broken", "").unwrap();
    client.put("web/text", "the-value of today").await.unwrap();
    let failing = ["503 ", "\nweb: hook failed ", "exit status 7"];
    page(&listen, "/readyz", &failing).await;
    page(
        &listen,
        "/metrics",
        &["holdfast_agent_sets{state=\"hook_failing\"} 1"],
    )
    .await;
    wait::until("retries to be counted", TIMEOUT, || async {
        (metric(&listen, "hook_failures_total").await >= 3.0).then_some(())
    })
    .await
    .unwrap();
    fs::remove_file(agent.join("broken")).unwrap();
    page(&listen, "/readyz", &["200 OK"]).await;
    assert_eq!(metric(&listen, "hook_failed_attempts").await, 0.0);

    fs::write(agent.join("web/current/file"), "mine").unwrap();
    page(&listen, "/metrics", &["drifts_total{set=\"web\"} 1"]).await;
    let allocated =
        holdfast_tests::harness::process::allocated_bytes(agent.process().pid()).unwrap();
    assert!(allocated < 12 << 20, "{allocated} bytes for so little");

    // An address in use is reported with the setting to change.
    let mut second = tokio::process::Command::new(binaries::kvagent());
    let second = run(second.arg("run").arg("--config").arg(agent.config())).await;
    second.fails(1, &[&listen, "[http]"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn systemd_gets_readiness_status_watchdog_and_stopping_notices() {
    let (cluster, client) = one_node().await;
    let (mut agent, _) = agent(&cluster, SETTINGS);
    let path = cluster.folder().join("notify");
    let socket = UnixDatagram::bind(&path).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    let environment = [
        ("NOTIFY_SOCKET", path.to_str().unwrap()),
        ("WATCHDOG_USEC", "100000"),
    ];
    let until_told = |words: &[&str]| {
        let mut buffer = [0; 4096];
        let mut lives = 0;
        loop {
            let length = socket.recv(&mut buffer).unwrap();
            let told = String::from_utf8_lossy(&buffer[..length]).into_owned();
            lives += i32::from(told.contains("WATCHDOG=1"));
            if words.iter().all(|word| told.contains(word)) {
                return (told, lives);
            }
            assert!(!told.contains("READY=1"), "too early, or twice: {told}");
        }
    };
    agent.start_with(&environment).unwrap();
    // It is ready once each set was tried, also without success.
    let tried = [
        "READY=1",
        "STATUS=0 of 1 set(s)",
        "web: not installed: ",
        "no keys with the prefix web/",
    ];
    until_told(&tried);
    client.put("web/text", "the-value").await.unwrap();
    until_told(&["STATUS=1 of 1 set(s) of files are up to date"]);
    for _ in 0..3 {
        until_told(&["WATCHDOG=1"]);
    }
    agent.process().signal(Signal::TERM);
    until_told(&["STOPPING=1", "STATUS="]);
    assert!(agent.process().wait(TIMEOUT).unwrap().success());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_packaged_settings_work() {
    let (cluster, client) = one_node().await;
    let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../client/agent/examples");
    let text = fs::read_to_string(examples.join("kvagent.toml")).unwrap();
    // The harness adds its own context, state and name.
    let (_, rest) = text.split_once("\n[http]").unwrap();
    let rest = rest
        .replace("\"/var/lib/", "\"@DIR@/")
        .replace("127.0.0.1:9464", "LISTEN");
    let (mut agent, listen) = agent(&cluster, &format!("[http]{rest}"));
    client
        .put("motd/text", "Welcome to the fleet.")
        .await
        .unwrap();
    agent.start().unwrap();
    page(&listen, "/readyz", &["200 OK"]).await;
    assert_eq!(
        agent.read("kvagent/sets/motd/current/motd"),
        "Welcome to the fleet."
    );
}
