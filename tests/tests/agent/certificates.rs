//! Certificates of the cluster as files: installation, renewal, refusal and deletion.

mod encryption;
mod probe;
mod renewals;

use std::{
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering},
};

use holdfast_client::{
    Client,
    certificates::{CertificateFile, KeyedCertificate},
};
use holdfast_tests::{
    harness::{Agent, Cluster, http, ports, program, wait},
    recovery,
};

use crate::{TIMEOUT, one_node, put, until};

const SETTINGS: &str = r#"
[http]
listen = "LISTEN"
[[certificate]]
name = "web"
folder = "web"
files = ["pem", "combined", "pkcs12"]
password_key = "keystore/password"
key_mode = "0640"
keep = 20
settle = "10ms"
inspect = "200ms"
hook = { exec = ["sh", "-c", "echo x >> @DIR@/ran"] }
[[certificate]]
name = "web"
as = "ca"
trust = true
folder = "ca"
settle = "10ms"
"#;

/// A cluster that takes secrets.
pub(crate) async fn cluster() -> (Cluster, Client) {
    let (cluster, client) = one_node().await;
    let shares = cluster.folder().join("shares");
    recovery::set_up(&cluster.context_file(), &shares)
        .await
        .unwrap();
    wait::until("a secret to be taken", TIMEOUT, || async {
        let password = "changeit".to_owned();
        client
            .secrets()
            .put("keystore/password", password)
            .await
            .ok()
    })
    .await
    .unwrap();
    (cluster, client)
}

/// The output of `kvctl`, which must succeed. Spaces separate the arguments.
pub(crate) async fn kvctl(cluster: &Cluster, line: &str) -> String {
    program::kvctl(
        &cluster.context_file(),
        &line.split(' ').collect::<Vec<_>>(),
    )
    .await
    .success()
}

/// The files of a certificate with its CA, and of its key.
pub(crate) struct Issued {
    certificate: PathBuf,
    key: PathBuf,
}

impl Issued {
    /// Issued by the service CA, for the DNS name `name`.
    pub(crate) async fn new(cluster: &Cluster, name: &str, valid: &str) -> Self {
        let source = format!("source-{name}");
        kvctl(
            cluster,
            &format!("certificate issue {source} --dns {name} --ttl {valid}"),
        )
        .await;
        let pair = kvctl(cluster, &format!("certificate export {source} --key")).await;
        let (leaf, private_key) = pair.split_at(pair.find("-----BEGIN PRIVATE").unwrap());
        let [certificate, key] =
            ["pem", "key"].map(|kind| cluster.folder().join(format!("{source}.{kind}")));
        fs::write(
            &certificate,
            leaf.to_owned() + &kvctl(cluster, "certificate export service-ca").await,
        )
        .unwrap();
        fs::write(&key, private_key).unwrap();
        Self { certificate, key }
    }

    async fn store_certificate(&self, cluster: &Cluster) {
        let file = self.certificate.to_str().unwrap();
        let put = ["put", "certificates/web/certificate", "--file", file];
        program::kvctl(&cluster.context_file(), &put)
            .await
            .success();
    }

    async fn store_key(&self, cluster: &Cluster) {
        let file = self.key.to_str().unwrap();
        let put = ["secret", "put", "certificates/web/key", "--file", file];
        program::kvctl(&cluster.context_file(), &put)
            .await
            .success();
    }

    pub(crate) async fn store(&self, cluster: &Cluster) {
        self.store_certificate(cluster).await;
        self.store_key(cluster).await;
    }

    /// With settings, as `kvctl certificate import` stores it.
    pub(crate) async fn import(&self, cluster: &Cluster) {
        let (certificate, key) = (
            self.certificate.to_str().unwrap(),
            self.key.to_str().unwrap(),
        );
        let import = [
            "certificate",
            "import",
            "web",
            "--file",
            certificate,
            "--file",
            key,
        ];
        program::kvctl(&cluster.context_file(), &import)
            .await
            .success();
    }

    /// Whether it is the installed one.
    pub(crate) fn is_in(&self, agent: &Agent, file: impl AsRef<Path>) -> bool {
        agent.read(file) == fs::read_to_string(&self.certificate).unwrap()
    }
}

/// An agent with its own HTTP address.
pub(crate) fn agent(cluster: &Cluster, settings: &str) -> (Agent, String) {
    let listen = format!("127.0.0.1:{}", ports::free::<1>()[0]);
    let settings = settings.replace("LISTEN", &listen);
    (Agent::new(cluster, "agent", &settings).unwrap(), listen)
}

/// Waits until a page contains all words.
pub(crate) async fn page(address: &str, path: &str, words: &[&str]) -> String {
    let mut last = String::new();
    let found = wait::until(format!("{words:?} in {path}"), TIMEOUT, || async {
        let page = http::page(address, path).await.ok()?;
        words.iter().all(|word| page.contains(word)).then_some(page)
    })
    .await;
    if found.is_err() {
        last = http::page(address, path).await.unwrap_or_default();
    }
    found.unwrap_or_else(|error| panic!("{error}; it says {last}"))
}

/// The installed pair. Fails if the key does not belong to the certificate.
fn installed(version: &Path) -> Option<KeyedCertificate> {
    let read = |name: &str| fs::read(version.join(name)).ok();
    let (certificate, key) = (read("fullchain.pem")?, read("key.pem")?);
    Some(KeyedCertificate::from_pem(&certificate, &key).unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn certificate_is_installed_and_renewed_with_a_pair_that_always_matches() {
    let (mut cluster, _) = cluster().await;
    let (mut agent, listen) = agent(&cluster, SETTINGS);
    let first = Issued::new(&cluster, "first", "20d").await;
    first.store(&cluster).await;
    agent.start().unwrap();
    until("the hook", || agent.read("ran") == "x\n").await;
    until("the bundle", || first.is_in(&agent, "ca/current/ca.pem")).await;
    assert!(first.is_in(&agent, "web/current/fullchain.pem"));
    let current = agent.join("web/current");
    let read = |name: &str| agent.read(current.join(name));
    assert_eq!(
        read("certificate.pem") + &read("chain.pem"),
        read("fullchain.pem")
    );
    assert_eq!(
        read("combined.pem"),
        read("key.pem") + &read("fullchain.pem")
    );
    for (name, expected) in [
        ("key.pem", 0o640),
        ("keystore.p12", 0o640),
        ("fullchain.pem", 0o644),
    ] {
        let mode = fs::metadata(current.join(name))
            .unwrap()
            .permissions()
            .mode();
        assert_eq!(mode & 0o777, expected, "{name}");
    }
    let keystore = fs::read(current.join("keystore.p12")).unwrap();
    assert_eq!(&keystore[..1], [0x30], "not DER");
    let expires = [
        "certificate:web: first, expires in 19 day(s)",
        "certificate:ca: ",
    ];
    page(&listen, "/healthz", &expires).await;
    let metric = "holdfast_agent_certificate_expiry_seconds{set=\"certificate:web\"} 17";
    page(&listen, "/metrics", &[metric]).await;
    until("the notice", || {
        agent.log().contains("a certificate must be renewed")
    })
    .await;

    // An agent that is killed before it has recorded the success of its hook runs the hook again.
    let record = || agent.read("state/records/certificate:web.json");
    until("the record", || record().contains("\"failure\": null")).await;

    // The PKCS#12 file would be different each time, but an unchanged certificate is not installed again.
    agent.start().unwrap();
    page(&listen, "/readyz", &["200 OK"]).await;
    page(
        &listen,
        "/metrics",
        &["set_installs_total{set=\"certificate:web\"} 0"],
    )
    .await;
    let again = agent.render(&["--dry-run"]).await.success();
    assert_eq!(again, "");
    // Until several inspections have taken place.
    fs::write(current.join("keystore.p12"), "edited").unwrap();
    until("the repair", || {
        fs::read(current.join("keystore.p12")).is_ok_and(|now| now.len() > 100)
    })
    .await;
    until("its hook", || agent.read("ran") == "x\nx\n").await;
    page(
        &listen,
        "/metrics",
        &["set_drifts_total{set=\"certificate:web\"} 1"],
    )
    .await;

    let stop = AtomicBool::new(false);
    let last = Issued::new(&cluster, "last", "90d").await;
    std::thread::scope(|scope| {
        let reader = scope.spawn(|| {
            let mut pairs = 0;
            while !stop.load(Ordering::Relaxed) {
                // Like a service that opens the folder once.
                let version = fs::canonicalize(&current).unwrap();
                pairs += u32::from(installed(&version).is_some());
            }
            pairs
        });
        tokio::task::block_in_place(|| {
            tokio::runtime::Handle::current().block_on(async {
                for issued in [&last, &first, &last, &first, &last] {
                    issued.store(&cluster).await;
                    let file = "web/current/fullchain.pem";
                    until("the renewal", || issued.is_in(&agent, file)).await;
                }
            });
        });
        stop.store(true, Ordering::Relaxed);
        assert!(
            reader.join().unwrap() > 5,
            "it read while the pair was replaced"
        );
    });
    page(
        &listen,
        "/healthz",
        &["certificate:web: last, valid until "],
    )
    .await;

    // Without a server, missing files are restored from the encrypted cache.
    page(
        &listen,
        "/metrics",
        &["holdfast_agent_prefixes{kept=\"false\"} 0"],
    )
    .await;
    agent.kill();
    cluster.kill_all();
    fs::remove_dir_all(agent.join("web")).unwrap();
    agent.start().unwrap();
    until("the files", || {
        last.is_in(&agent, "web/current/fullchain.pem")
    })
    .await;
    assert!(installed(&current).is_some());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn foreign_key_changes_nothing_and_is_reported() {
    let (cluster, client) = cluster().await;
    let (mut agent, listen) = agent(&cluster, SETTINGS);
    let good = Issued::new(&cluster, "good", "90d").await;
    let other = Issued::new(&cluster, "other", "90d").await;
    agent.start().unwrap();
    until("the missing certificate", || {
        agent
            .log()
            .contains("the certificate web is not in the cluster; create it with")
    })
    .await;
    good.store(&cluster).await;
    page(&listen, "/readyz", &["200 OK"]).await;
    let version = fs::canonicalize(agent.join("web/current")).unwrap();

    other.store_key(&cluster).await;
    let why = "the private key does not belong to the certificate for good";
    until("the refusal", || agent.log().contains(why)).await;
    page(
        &listen,
        "/metrics",
        &["set_has_problem{set=\"certificate:web\"} 1"],
    )
    .await;
    page(
        &listen,
        "/healthz",
        &["certificate:web: good, valid until ", why],
    )
    .await;
    wait::until("the fleet's view", TIMEOUT, || async {
        let fleet = program::kvctl_json(&cluster.context_file(), &["fleet"]).await;
        fleet.to_string().contains(why).then_some(())
    })
    .await
    .unwrap();
    client
        .put("certificates/web/certificate", "text")
        .await
        .unwrap();
    until("the unreadable one", || {
        agent.log().contains("certificates/web/certificate: ")
    })
    .await;
    assert_eq!(
        fs::canonicalize(agent.join("web/current")).unwrap(),
        version
    );
    assert!(installed(&version).is_some());

    good.store(&cluster).await;
    page(
        &listen,
        "/metrics",
        &["set_has_problem{set=\"certificate:web\"} 0"],
    )
    .await;
    assert_eq!(
        fs::canonicalize(agent.join("web/current")).unwrap(),
        version
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn files_are_removed_only_after_an_explicit_deletion() {
    let (mut cluster, client) = cluster().await;
    let (mut agent, _) = agent(&cluster, SETTINGS);
    let context = cluster.context_file();
    let rules = [
        "role",
        "set",
        "node",
        "--allow",
        "list,read:certificates/web/",
        "--allow",
        "reveal:certificates/web/key",
        "--allow",
        "list,read,reveal:keystore/",
    ];
    program::kvctl(&context, &rules).await.success();
    let out = cluster.folder().join("node");
    let issue = [
        "identity",
        "issue",
        "node",
        "--role",
        "node",
        "--out",
        out.to_str().unwrap(),
    ];
    program::kvctl(&context, &issue).await.success();
    let settings = agent.read("kvagent.toml");
    let (_, settings) = settings.split_once("roles = [\"web\"]\n").unwrap();
    agent.set(&out.join("node.toml"), settings).unwrap();
    let issued = Issued::new(&cluster, "web", "90d").await;
    issued.store(&cluster).await;
    agent.start().unwrap();
    let is_installed = || issued.is_in(&agent, "web/current/fullchain.pem");
    until("the certificate", is_installed).await;
    until("the bundle", || agent.join("ca/current/ca.pem").exists()).await;

    // Without rights, and without servers.
    program::kvctl(&context, &["role", "set", "node", "--allow", "read:other/"])
        .await
        .success();
    agent.write("agent.log", "").unwrap();
    agent.start().unwrap();
    until("the missing rights", || {
        agent.log().contains("a set is not up to date")
    })
    .await;
    program::kvctl(&context, &rules).await.success();
    cluster.kill_all();
    agent.write("agent.log", "").unwrap();
    agent.start().unwrap();
    until("the missing servers", || !agent.log().is_empty()).await;
    assert!(issued.is_in(&agent, "web/current/fullchain.pem"));
    cluster.repair().unwrap();

    // One of two keys is no deletion.
    wait::until("the cluster", TIMEOUT, || async {
        client.delete("certificates/web/key").await.ok()
    })
    .await
    .unwrap();
    until("the missing key", || {
        agent.log().contains("has no private key in the cluster")
    })
    .await;
    assert!(issued.is_in(&agent, "web/current/fullchain.pem"));
    assert!(issued.is_in(&agent, "ca/current/ca.pem"));
    client.delete("certificates/web/certificate").await.unwrap();
    for folder in ["web", "ca"] {
        until("the removal", || {
            fs::read_dir(agent.join(folder)).unwrap().count() == 0
        })
        .await;
    }
    issued.store(&cluster).await;
    until("the next certificate", || {
        issued.is_in(&agent, "web/current/fullchain.pem")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificate_can_also_be_a_set_of_raw_files() {
    let (cluster, client) = cluster().await;
    let settings = r#"
[[set]]
name = "tls"
folder = "tls"
prefixes = ["tls/"]
secrets = true
guard = { vanish_percent = 0 }
[[set.file]]
path = "site.crt"
format = "raw"
key = "tls/certificate"
[[set.file]]
path = "site.key"
format = "raw"
key = "tls/key"
mode = "0640"
"#;
    let agent = Agent::new(&cluster, "agent", settings).unwrap();
    put(&client, &[("tls/certificate", "the certificate\n")]).await;
    client
        .secrets()
        .put("tls/key", "the key\n".to_owned())
        .await
        .unwrap();
    agent.render(&["--once"]).await.success();
    let read = |name: &str| agent.read(Path::new("tls/current").join(name));
    assert_eq!(
        read("site.crt") + &read("site.key"),
        "the certificate\nthe key\n"
    );
    let key = fs::metadata(agent.join("tls/current/site.key")).unwrap();
    assert_eq!(key.permissions().mode() & 0o777, 0o640);
    client.delete("tls/certificate").await.unwrap();
    agent.render(&["--once"]).await.fails(1, &["from 2 to 1"]);
}

/// The certificate in a file that a service uses.
fn subject(pem: &[u8]) -> Option<String> {
    let certificates = CertificateFile::read(pem, None).ok()?.certificates;
    let chain = holdfast_client::certificates::CertificateChain::new(certificates, None).ok()?;
    Some(chain.info().subject.clone())
}
