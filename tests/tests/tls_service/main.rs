//! A TLS service (the example `tls_service`) whose certificate is renewed under load, while the servers are down,
//! and with too few permissions. No handshake fails, and none has a certificate with the key of another one.

#![allow(clippy::unwrap_used, reason = "a failed unwrap fails the test")]

mod security_module;

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, SystemTime},
};

use holdfast_client::{
    Client, Context,
    certificates::{CertificateChain, TrustedRoots},
};
use holdfast_server::internal::identity::{
    CertificateAuthority, NodeKey,
    authority::{CLOCK_TOLERANCE, to_pem},
};
use holdfast_tests::{
    harness::{
        Cluster, Process, binaries, ports,
        program::{kvctl, run},
        wait,
    },
    recovery,
};
use parking_lot::Mutex;
use rustls::{ClientConfig, client::Resumption};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    task::JoinSet,
};
use tokio_rustls::TlsConnector;

const TIMEOUT: Duration = Duration::from_secs(60);
const ROOTS: &str = "certificates/service-ca/certificate";
const RENEWALS: u64 = 50;
const CALLERS: usize = 4;

/// Writes a new certificate with a new key, named after its number. The two change in separate revisions, so
/// the service must wait for the second one.
async fn renew(operator: &Client, ca: &CertificateAuthority, number: u64, now: SystemTime) {
    let key = NodeKey::generate().unwrap();
    let name = format!("renewal-{number}").parse().unwrap();
    let certificate = ca.sign_node(&name, &key.public_key(), "127.0.0.1:443", now);
    let certificate = to_pem(&certificate.unwrap());
    let (secrets, key) = (operator.secrets(), key.to_pem().to_string());
    let put_key = async || {
        secrets.put("certificates/web/key", key).await.unwrap();
    };
    let put_certificate = async || {
        let put = operator.put("certificates/web/certificate", certificate.as_str());
        put.await.unwrap();
    };
    match number % 2 {
        0 => {
            put_key().await;
            put_certificate().await;
        }
        _ => {
            put_certificate().await;
            put_key().await;
        }
    }
}

/// What a client of the service sees.
struct Visitor {
    address: SocketAddr,
    tls: TlsConnector,
}

impl Visitor {
    fn new(address: SocketAddr, roots: TrustedRoots) -> Self {
        let mut config = ClientConfig::builder_with_provider(
            rustls::crypto::aws_lc_rs::default_provider().into(),
        )
        .with_safe_default_protocol_versions()
        .unwrap()
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(roots))
        .with_no_client_auth();
        // A resumed session would not show the certificate.
        config.resumption = Resumption::disabled();
        Self {
            address,
            tls: TlsConnector::from(Arc::new(config)),
        }
    }

    /// The number of the served certificate, and the service's status.
    async fn visit(&self) -> anyhow::Result<(u64, serde_json::Value)> {
        let stream = TcpStream::connect(self.address).await?;
        let name = self.address.ip().into();
        let mut stream = self.tls.connect(name, stream).await?;
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let chain = CertificateChain::new(chain.to_vec(), None)?;
        let number = chain.info().subject.strip_prefix("renewal-").unwrap();
        stream.write_all(b"GET / HTTP/1.0\r\n\r\n").await?;
        let mut page = String::new();
        stream.read_to_string(&mut page).await?;
        let (_, status) = page.split_once("\r\n\r\n").unwrap();
        Ok((number.parse()?, serde_json::from_str(status)?))
    }

    /// Waits until the service has a certificate in use and in its cache.
    async fn until_cached(&self, number: u64) {
        let is_cached = || async {
            let (served, status) = self.visit().await.ok()?;
            let is_cached = status["cached"].as_u64() >= status["revision"].as_u64();
            (served == number && is_cached).then_some(())
        };
        let what = format!("certificate {number} to be served and cached");
        wait::until(what, TIMEOUT, is_cached).await.unwrap();
    }
}

/// Clients that connect all the time.
#[derive(Default)]
struct Load {
    ended: AtomicBool,
    handshakes: AtomicU64,
    newest: AtomicU64,
    problems: Mutex<Vec<String>>,
}

impl Load {
    async fn call(self: Arc<Self>, visitor: Arc<Visitor>) {
        let mut last = 0;
        while !self.ended.load(Relaxed) {
            match visitor.visit().await {
                Ok((number, _)) if number >= last => {
                    last = number;
                    self.newest.fetch_max(number, Relaxed);
                }
                Ok((number, _)) => {
                    let problem = format!("certificate {number} after {last}");
                    self.problems.lock().push(problem);
                }
                Err(error) => self.problems.lock().push(format!("{error:#}")),
            }
            self.handshakes.fetch_add(1, Relaxed);
        }
    }

    async fn sees(&self, number: u64) {
        let sees = || self.newest.load(Relaxed) >= number;
        let seen = wait::until_true(format!("certificate {number}"), TIMEOUT, sees).await;
        seen.unwrap_or_else(|error| panic!("{error}: {:?}", self.problems.lock()));
    }
}

/// A context with a role that has these rules.
async fn service_context(cluster: &Cluster, rules: &[&str]) -> PathBuf {
    let (admin, folder) = (cluster.context_file(), cluster.folder().join("web"));
    allow(&admin, rules).await;
    let out = folder.to_str().unwrap();
    let issue = ["identity", "issue", "web", "--role", "web", "--out", out];
    kvctl(&admin, &issue).await.success();
    folder.join("web.toml")
}

async fn allow(admin: &Path, rules: &[&str]) {
    let mut command = vec!["role", "set", "web"];
    command.extend(rules.iter().flat_map(|rule| ["--allow", rule]));
    kvctl(admin, &command).await.success();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn renewals_fail_no_handshake_and_the_service_restarts_without_servers() {
    let mut cluster = Cluster::start().await.unwrap();
    let operator = cluster.client().await.unwrap();
    let shares = cluster.folder().join("shares");
    let shares = recovery::set_up(&cluster.context_file(), &shares).await;
    shares.unwrap();
    let ca = CertificateAuthority::create("services", SystemTime::now()).unwrap();
    operator.put(ROOTS, ca.certificate_pem()).await.unwrap();
    let only_read = ["read:certificates/web/", "read:certificates/service-ca/"];
    let context = service_context(&cluster, &only_read).await;
    let [port] = ports::free();
    let address = SocketAddr::from(([127, 0, 0, 1], port));
    let service = || {
        let mut command = Command::new(binaries::example("tls_service"));
        command
            .env("HOLDFAST_CONTEXT", &context)
            .arg("web")
            .arg(cluster.folder().join("cache"))
            .arg(address.to_string());
        command
    };
    let log = cluster.folder().join("service.log");

    run(&mut service().into())
        .await
        .fails(1, &["the cluster has no certificate web"]);
    renew(&operator, &ca, 0, SystemTime::now()).await;
    run(&mut service().into())
        .await
        .fails(1, &["may not", "read,reveal:certificates/web/"]);
    let rules = [
        "read,reveal:certificates/web/",
        "read:certificates/service-ca/certificate",
    ];
    allow(&cluster.context_file(), &rules).await;
    let mut running = Process::spawn(&mut service(), &log).unwrap();

    let own = Context::load(&context).unwrap();
    let client = Client::connect(&own).await.unwrap();
    let roots = client.trusted_roots("service-ca".parse().unwrap());
    let visitor = Arc::new(Visitor::new(address, roots.open().await.unwrap()));
    visitor.until_cached(0).await;

    let load = Arc::new(Load::default());
    let mut callers = JoinSet::new();
    for _ in 0..CALLERS {
        callers.spawn(Arc::clone(&load).call(Arc::clone(&visitor)));
    }
    for number in 1..=RENEWALS {
        renew(&operator, &ca, number, SystemTime::now()).await;
        load.sees(number).await;
    }
    // Clients would refuse this one before it is valid.
    let valid_from = SystemTime::now() + Duration::from_secs(3);
    let last = RENEWALS + 1;
    // A certificate begins with its CA at the latest.
    let later_ca = CertificateAuthority::create("later", valid_from + CLOCK_TOLERANCE).unwrap();
    let both = ca.certificate_pem() + &later_ca.certificate_pem();
    operator.put(ROOTS, both).await.unwrap();
    renew(&operator, &later_ca, last, valid_from + CLOCK_TOLERANCE).await;
    load.sees(last).await;
    assert!(SystemTime::now() >= valid_from);
    load.ended.store(true, Relaxed);
    callers.join_all().await;
    let handshakes = load.handshakes.load(Relaxed);
    let problems = load.problems.lock().clone();
    println!("{handshakes} handshakes, {} problems", problems.len());
    assert!(problems.is_empty(), "of {handshakes}: {problems:#?}");
    assert!(handshakes > 500, "only {handshakes} handshakes");

    visitor.until_cached(last).await;
    running.kill();
    let mut command = service();
    cluster.kill_all();
    let _running = Process::spawn(&mut command, &log).unwrap();
    visitor.until_cached(last).await;
    cluster.repair().unwrap();
    renew(&operator, &ca, last + 1, SystemTime::now()).await;
    visitor.until_cached(last + 1).await;
}
