//! Renewals while leaders and agents are killed: nginx and a Rust service never fail a handshake.

use std::{
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
};

use holdfast_client::certificates::{CertificateChain, TrustedRoots};
use holdfast_tests::{
    harness::{
        Agent, Cluster, Process, binaries, ports,
        program::{kvctl, kvctl_json},
        wait,
    },
    nightly, recovery,
};
use parking_lot::Mutex;
use rustls::{ClientConfig, client::Resumption};
use tokio::{net::TcpStream, task::JoinSet};
use tokio_rustls::TlsConnector;

use crate::{TIMEOUT, nginx::start_nginx, until};

const SETTINGS: &str = r#"
[[certificate]]
name = "web"
folder = "web"
settle = "10ms"
[certificate.hook]
signal = { pid_file = "@DIR@/nginx.pid", signal = "HUP", program = "nginx" }
backoff = "100ms"
longest_backoff = "100ms"
[certificate.probe]
address = "127.0.0.1:PORT"
"#;

/// Where the agent is killed, one after the other.
const STEPS: [&str; 10] = [
    "intended",
    "folder made",
    "a file written",
    "files written",
    "folder renamed",
    "link made",
    "link moved",
    "installed",
    "recorded",
    "hook ran",
];

/// Connects all the time, and accepts only valid certificates of the service CA.
struct Visitor {
    port: u16,
    tls: TlsConnector,
    ended: AtomicBool,
    handshakes: AtomicU64,
    last: Mutex<String>,
    problems: Mutex<Vec<String>>,
}

impl Visitor {
    fn new(port: u16, roots: TrustedRoots) -> Arc<Self> {
        let mut config = ClientConfig::builder_with_provider(
            rustls::crypto::aws_lc_rs::default_provider().into(),
        )
        .with_safe_default_protocol_versions()
        .unwrap()
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(roots))
        .with_no_client_auth();
        config.resumption = Resumption::disabled();
        Arc::new(Self {
            port,
            tls: TlsConnector::from(Arc::new(config)),
            ended: AtomicBool::new(false),
            handshakes: AtomicU64::new(0),
            last: Mutex::default(),
            problems: Mutex::default(),
        })
    }

    /// The serial number of the served certificate.
    async fn visit(&self) -> anyhow::Result<String> {
        let address = ("127.0.0.1", self.port);
        let stream = TcpStream::connect(address).await?;
        let stream = self.tls.connect("127.0.0.1".try_into()?, stream).await?;
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let chain = CertificateChain::new(chain.to_vec(), None)?;
        Ok(chain.info().serial.clone())
    }

    async fn run(self: Arc<Self>) {
        while !self.ended.load(Relaxed) {
            match self.visit().await {
                Ok(serial) => *self.last.lock() = serial,
                Err(error) => self.problems.lock().push(format!("{error:#}")),
            }
            self.handshakes.fetch_add(1, Relaxed);
        }
    }

    async fn sees(&self, serial: &str) {
        let what = format!("{serial} on port {}", self.port);
        let seen = wait::until_true(what, TIMEOUT, || *self.last.lock() == serial).await;
        seen.unwrap_or_else(|error| panic!("{error}: {:?}", self.problems.lock()));
    }
}

/// Renews through this node, repeatedly, since the leader may have just been killed.
async fn renew(cluster: &Cluster, node: usize) -> String {
    let context = cluster.context_file_through(node).unwrap();
    let renewed = wait::until("a renewal", TIMEOUT, || async {
        let renewed = kvctl(&context, &["certificate", "renew", "web"]).await;
        (renewed.code == Some(0)).then_some(())
    });
    renewed.await.unwrap();
    let shown = kvctl_json(&context, &["certificate", "show", "web"]).await;
    shown["certificate"]["serial"].as_str().unwrap().to_owned()
}

#[cfg(debug_assertions)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs nginx"]
async fn no_handshake_fails_while_leaders_and_agents_are_killed() {
    let mut cluster = Cluster::start().await.unwrap();
    let context = cluster.context_file();
    recovery::set_up(&context, &cluster.folder().join("shares"))
        .await
        .unwrap();
    let issue = [
        "certificate",
        "issue",
        "web",
        "--ip",
        "127.0.0.1",
        "--valid",
        "10m",
    ];
    kvctl(&context, &issue).await.success();

    let [nginx_port, service_port] = ports::free();
    let settings = SETTINGS.replace("PORT", &nginx_port.to_string());
    let mut agent = Agent::new(&cluster, "agent", &settings).unwrap();
    agent.start().unwrap();
    let current = agent.join("web/current");
    until("the files", || current.join("key.pem").exists()).await;
    let current = current.display();
    let _nginx = start_nginx(
        &agent,
        &format!(
            "server {{\nlisten 127.0.0.1:{nginx_port} ssl;\n\
             ssl_certificate {current}/fullchain.pem;\nssl_certificate_key {current}/key.pem;\n}}"
        ),
    );
    let mut service = Command::new(binaries::example("tls_service"));
    // The first node is killed before the service may have learned of the others.
    let with_all_nodes = context.with_file_name("service.toml");
    std::fs::copy(&context, &with_all_nodes).unwrap();
    let endpoints = cluster.context().unwrap().endpoints;
    holdfast_client::Context::set_endpoints(&with_all_nodes, &endpoints).unwrap();
    service
        .env("HOLDFAST_CONTEXT", &with_all_nodes)
        .arg("web")
        .arg(cluster.folder().join("cache"))
        .arg(format!("127.0.0.1:{service_port}"));
    let _service = Process::spawn(&mut service, &cluster.folder().join("service.log")).unwrap();

    let client = cluster.client().await.unwrap();
    let roots = client.trusted_roots("service-ca".parse().unwrap());
    let roots = roots.open().await.unwrap();
    let visitors = [nginx_port, service_port].map(|port| Visitor::new(port, roots.clone()));
    for visitor in &visitors {
        let up = wait::until("the service", TIMEOUT, || async {
            visitor.visit().await.ok()
        });
        up.await.unwrap();
    }
    let mut callers = JoinSet::new();
    for visitor in &visitors {
        callers.spawn(Arc::clone(visitor).run());
    }

    let rounds = nightly::or(STEPS.len(), 1_000);
    for round in 0..rounds {
        let step = STEPS[round % STEPS.len()];
        agent.start_with(&[("HOLDFAST_DIE_AT", step)]).unwrap();
        let leader = cluster.leader(&client).await.unwrap();
        let dies = round % 4 == 0;
        if dies {
            cluster.kill(leader);
        }
        let serial = renew(&cluster, (leader + 1) % 3).await;
        until("the agent to be killed", || {
            agent.process().exited().is_some()
        })
        .await;
        agent.start().unwrap();
        for visitor in &visitors {
            visitor.sees(&serial).await;
        }
        if dies {
            cluster.run(leader).unwrap();
        }
    }
    for visitor in &visitors {
        visitor.ended.store(true, Relaxed);
    }
    callers.join_all().await;
    for visitor in &visitors {
        let (handshakes, problems) = (visitor.handshakes.load(Relaxed), visitor.problems.lock());
        println!("{handshakes} handshakes in {rounds} renewals");
        assert!(problems.is_empty(), "of {handshakes}: {problems:#?}");
        assert!(handshakes > rounds as u64);
    }
}
