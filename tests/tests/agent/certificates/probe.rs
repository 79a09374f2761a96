//! The agent finds out whether a service uses the installed certificate, and restores the previous one if not.

use std::{fs, path::PathBuf, sync::Arc};

use holdfast_tests::{
    harness::{Agent, ports, program, wait},
    operator::Operator,
};
use rustix::process::Signal;
use rustls::{
    ServerConfig,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
};
use serde_json::Value as Json;
use tokio::{net::TcpListener, task::JoinHandle};
use tokio_rustls::TlsAcceptor;

use super::{Issued, agent, cluster, page, subject};
use crate::{TIMEOUT, until};

const SETTINGS: &str = r#"
[http]
listen = "LISTEN"
[[certificate]]
name = "web"
folder = "web"
settle = "10ms"
[certificate.hook]
exec = ["@DIR@/reload"]
backoff = "50ms"
longest_backoff = "100ms"
[certificate.probe]
address = "SERVICE"
timeout = "2s"
"#;

/// Loads the installed files, as a service does after a signal, unless it is stuck.
const RELOAD: &str = r#"cd "$(dirname "$0")"
echo x >> ran
test ! -e stuck || exit 0
cp "$HOLDFAST_FOLDER/fullchain.pem" "$HOLDFAST_FOLDER/key.pem" .
"#;

/// A TLS service with the files in a folder. Ends when dropped.
struct Service {
    address: String,
    task: JoinHandle<()>,
}

impl Service {
    async fn start(folder: PathBuf) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let task = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let chain = CertificateDer::pem_file_iter(folder.join("fullchain.pem"));
                let chain = chain.and_then(|chain| chain.collect::<Result<Vec<_>, _>>());
                let key = PrivateKeyDer::from_pem_file(folder.join("key.pem"));
                // Without files, the service cannot serve.
                let (Ok(chain), Ok(key)) = (chain, key) else {
                    continue;
                };
                let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
                let config = ServerConfig::builder_with_provider(provider)
                    .with_safe_default_protocol_versions()
                    .unwrap()
                    .with_no_client_auth()
                    .with_single_cert(chain, key);
                if let Ok(config) = config {
                    drop(TlsAcceptor::from(Arc::new(config)).accept(stream).await);
                }
            }
        });
        Self { address, task }
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        self.task.abort();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn previous_certificate_is_restored_if_the_service_does_not_use_the_new_one() {
    let (cluster, _) = cluster().await;
    let service = Service::start(cluster.folder().join("agent")).await;
    let (mut agent, listen) = agent(&cluster, &SETTINGS.replace("SERVICE", &service.address));
    agent.write_script("reload", RELOAD).unwrap();
    let uses = format!("; {} uses it", service.address);

    // Without a previous version, the first one stays until the service uses it.
    agent.write("stuck", "").unwrap();
    let first = Issued::new(&cluster, "first", "90d").await;
    first.store(&cluster).await;
    agent.start().unwrap();
    page(&listen, "/readyz", &["503 ", "no TLS handshake with "]).await;
    assert!(first.is_in(&agent, "web/current/fullchain.pem"));
    fs::remove_file(agent.join("stuck")).unwrap();
    page(&listen, "/readyz", &["200 OK"]).await;
    page(
        &listen,
        "/healthz",
        &["certificate:web: first, valid until ", &uses],
    )
    .await;
    let served = format!(
        "served_expiry_seconds{{set=\"certificate:web\",address=\"{}\"",
        service.address
    );
    page(&listen, "/metrics", &[&served]).await;

    agent.write("stuck", "").unwrap();
    let ran = agent.read("ran").lines().count();
    let second = Issued::new(&cluster, "second", "90d").await;
    second.store(&cluster).await;
    let why = "the previous certificate was restored, because the service did not use the new one";
    until("the report", || agent.log().contains(why)).await;
    assert!(
        agent
            .log()
            .contains("another certificate after 2s (for first"),
        "{}",
        agent.log()
    );
    until("the old files", || {
        first.is_in(&agent, "web/current/fullchain.pem")
    })
    .await;
    until("the hook for both", || {
        agent.read("ran").lines().count() >= ran + 2
    })
    .await;
    wait::until("the fleet's view", TIMEOUT, || async {
        let fleet = program::kvctl_json(&cluster.context_file(), &["fleet"]).await;
        fleet
            .to_string()
            .contains("the previous certificate was restored")
            .then_some(())
    })
    .await
    .unwrap();

    // The new one is tried again.
    fs::remove_file(agent.join("stuck")).unwrap();
    page(
        &listen,
        "/healthz",
        &["certificate:web: second, valid until ", &uses],
    )
    .await;
    page(
        &listen,
        "/metrics",
        &["set_has_problem{set=\"certificate:web\"} 0"],
    )
    .await;
    let loaded = fs::read(agent.join("fullchain.pem")).unwrap();
    assert_eq!(subject(&loaded).as_deref(), Some("second"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn new_certificate_is_installed_on_one_node_first() {
    let (cluster, _) = cluster().await;
    let context = cluster.context_file();
    Issued::new(&cluster, "first", "90d")
        .await
        .import(&cluster)
        .await;
    let mut nodes = Vec::new();
    for node in ["n1", "n2"] {
        let service = Service::start(cluster.folder().join(format!("agent-{node}"))).await;
        let listen = format!("127.0.0.1:{}", ports::free::<1>()[0]);
        let settings = SETTINGS
            .replace("SERVICE", &service.address)
            .replace("LISTEN", &listen);
        let mut agent = Agent::new(&cluster, &format!("agent-{node}"), &settings).unwrap();
        let named = fs::read_to_string(agent.config())
            .unwrap()
            .replace("\"n1\"", &format!("{node:?}"));
        fs::write(agent.config(), named).unwrap();
        agent.write_script("reload", RELOAD).unwrap();
        agent.start().unwrap();
        page(
            &listen,
            "/healthz",
            &["certificate:web: first, valid until ", " uses it"],
        )
        .await;
        nodes.push((agent, service, listen));
    }
    let [(first, ..), (_, _, second)] = &nodes[..] else {
        panic!("two nodes");
    };
    let status = async || program::kvctl_json(&context, &["certificate", "status", "web"]).await;
    wait::until("the reports", TIMEOUT, || async {
        (status().await["nodes"].as_array()?.len() == 2).then_some(())
    })
    .await
    .unwrap();

    first.write("stuck", "").unwrap();
    Issued::new(&cluster, "second", "90d")
        .await
        .import(&cluster)
        .await;
    page(
        second,
        "/healthz",
        &["a new one is installed on n1/kvagent first"],
    )
    .await;
    until("the rollback", || {
        first.log().contains("certificate was restored")
    })
    .await;
    page(
        second,
        "/healthz",
        &[
            "certificate:web: first, valid until ",
            "on n1/kvagent first",
        ],
    )
    .await;

    fs::remove_file(first.join("stuck")).unwrap();
    page(
        second,
        "/healthz",
        &["certificate:web: second, valid until ", " uses it"],
    )
    .await;
    let newest = wait::until("both nodes", TIMEOUT, || async {
        let status = status().await;
        let nodes = status["nodes"].as_array()?;
        let is_done = |node: &Json| node["installed"] == "newest" && node["hook"] == "succeeded";
        nodes.iter().all(is_done).then_some(status.clone())
    });
    let newest = newest.await.unwrap();
    assert_eq!(newest["nodes"].as_array().unwrap().len(), 2, "{newest}");
    let served = newest["nodes"][0]["served"].as_str().unwrap();
    assert!(served.contains(": second, valid until"), "{newest}");
    let table = program::kvctl(&context, &["certificate", "status", "web"])
        .await
        .success();
    for word in ["n1", "n2", "newest", "second, valid until", "succeeded"] {
        assert!(table.contains(word), "{word}: {table}");
    }
}

/// The agent is killed while it restores the previous certificate: before and after the link is moved.
#[cfg(debug_assertions)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn next_agent_completes_an_interrupted_rollback() {
    let (cluster, _) = cluster().await;
    let service = Service::start(cluster.folder().join("agent")).await;
    let (mut agent, listen) = agent(&cluster, &SETTINGS.replace("SERVICE", &service.address));
    agent.write_script("reload", RELOAD).unwrap();
    let uses = |name: &str| {
        let installed = format!("certificate:web: {name}, valid until ");
        [installed, format!("; {} uses it", service.address)]
    };
    let mut last = Issued::new(&cluster, "first", "90d").await;
    last.store(&cluster).await;
    agent.start().unwrap();
    let [installed, used] = uses("first");
    page(&listen, "/healthz", &[&installed, &used]).await;

    // The first of these steps belongs to the installation of the new certificate.
    for (name, step) in [("second", "link made:2"), ("third", "link moved:2")] {
        agent.process().signal(Signal::TERM);
        agent.process().wait(TIMEOUT).unwrap();
        agent.write("stuck", "").unwrap();
        let next = Issued::new(&cluster, name, "90d").await;
        next.store(&cluster).await;
        agent.start_with(&[("HOLDFAST_DIE_AT", step)]).unwrap();
        until("the interruption", || agent.process().exited().is_some()).await;
        let is_moved = step == "link moved:2";
        assert_eq!(last.is_in(&agent, "web/current/fullchain.pem"), is_moved);

        agent.write("agent.log", "").unwrap();
        agent.start().unwrap();
        until("the rollback", || {
            agent.log().contains("certificate was restored")
        })
        .await;
        until("the old files", || {
            last.is_in(&agent, "web/current/fullchain.pem")
        })
        .await;
        fs::remove_file(agent.join("stuck")).unwrap();
        let [installed, used] = uses(name);
        page(&listen, "/healthz", &[&installed, &used]).await;
        last = next;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: waits twice for the next probe"]
async fn a_certificate_is_pending_until_its_probe_and_a_later_failure_is_only_a_finding() {
    let (cluster, _) = cluster().await;
    let admin = Operator::of(&cluster);
    let service = Service::start(cluster.folder().join("agent")).await;
    let (mut agent, _) = agent(&cluster, &SETTINGS.replace("SERVICE", &service.address));
    let waiting = format!(
        "until [ -e {:?} ]; do sleep 0.05; done\n{RELOAD}",
        agent.join("go")
    );
    agent.write_script("reload", &waiting).unwrap();
    let status = async |field: &str, text: &str| {
        let shown = wait::until(text, 3 * TIMEOUT, || async {
            let node = &admin.json("certificate status web").await["nodes"][0];
            node[field].as_str()?.contains(text).then_some(())
        });
        shown.await.unwrap();
    };
    let served =
        || ["fullchain.pem", "key.pem"].map(|name| cluster.folder().join("agent").join(name));
    Issued::new(&cluster, "first", "90d")
        .await
        .import(&cluster)
        .await;
    agent.start().unwrap();
    status("installed", "pending").await;
    agent.write("go", "").unwrap();
    status("served", "first").await;
    let first = served().map(|file| fs::read(file).unwrap());
    let second = Issued::new(&cluster, "second", "90d").await;
    second.import(&cluster).await;
    status("served", "second").await;
    admin.ok("fleet --wait 30s").await;

    let ran = agent.read("ran");
    let serve = |contents: &[Vec<u8>; 2]| {
        for (file, content) in served().iter().zip(contents) {
            fs::write(file, content).unwrap();
        }
    };
    let newest = served().map(|file| fs::read(file).unwrap());
    serve(&first);
    status("problem", "uses another certificate").await;
    assert_eq!(admin.run("fleet --check").await.code, Some(1));
    crate::reports::finding(&admin, "certificate-not-served", true).await;
    serve(&newest);
    admin.ok("fleet --wait 90s").await;
    assert!(second.is_in(&agent, "web/current/fullchain.pem"));
    assert_eq!(agent.read("ran"), ran);
}
