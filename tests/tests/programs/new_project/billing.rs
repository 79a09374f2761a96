//! Two instances of the service with settings, keys and certificates.

use std::{path::Path, sync::Arc};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use holdfast_client::certificates::{CertificateChain, envelope};
use holdfast_tests::{
    harness::{Cluster, binaries, ports, program::run, wait},
    operator::Operator,
    recovery,
};
use rustls::{ClientConfig, client::Resumption};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};
use tokio_rustls::TlsConnector;

use super::{Instance, TIMEOUT, build_example};
use crate::docs::page::Page;

#[test]
fn the_guide_shows_the_example() {
    let example = Page::read("client/sdk/examples/billing_service.rs").text;
    let (_, program) = example.split_once("\n\n").unwrap();
    assert!(Page::read(GUIDE).text.contains(program));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn two_instances_of_the_example_exchange_data_at_every_stage() {
    exchange_data_at_every_stage(&binaries::example("billing_service")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: builds a project with the newest dependencies"]
async fn two_instances_of_a_new_project_exchange_data_at_every_stage() {
    exchange_data_at_every_stage(&build_example("sdk-certificates").await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn each_denial_advises_the_whole_rule() {
    let cluster = Cluster::of(1).await.unwrap();
    let admin = prepare(&cluster).await;
    // With these, a server names only the single secret that it denies.
    admin
        .ok("role set some --allow read:holdfast/transit/ --allow read:certificates/billing-web/")
        .await;
    let identity = admin.create("identity issue new --role some").await;
    let mut service = tokio::process::Command::new(binaries::example("billing_service"));
    service
        .arg("no address")
        .env("HOLDFAST_CONTEXT", &identity.context)
        .current_dir(cluster.folder().path());
    for rule in [
        "read,reveal:certificates/billing-web/",
        "read:billing/",
        "read,reveal:holdfast/transit/billing/",
        "read:certificates/billing-data/",
        "read,reveal:certificates/billing-data/",
    ] {
        let advice = format!("`kvctl grant add new --allow '{rule}'`");
        run(&mut service).await.fails(1, &[&advice]);
        admin.ok(&format!("grant add new --allow {rule}")).await;
    }
    run(&mut service).await.fails(1, &["socket address"]);
}

async fn exchange_data_at_every_stage(program: &Path) {
    let mut cluster = Cluster::start().await.unwrap();
    let admin = prepare(&cluster).await;
    let mut pair = Pair::start(program, &cluster, &admin).await;
    pair.exchange().await;

    for (part, line) in [
        "certificate renew billing-web",
        "certificate renew billing-data",
        "transit rotate billing",
    ]
    .into_iter()
    .enumerate()
    {
        let before = pair.versions(0).await;
        admin.ok(line).await;
        pair.exchange().await;
        for instance in [0, 1] {
            let has_changed =
                || async { (pair.versions(instance).await[part] != before[part]).then_some(()) };
            wait::until(line, TIMEOUT, has_changed).await.unwrap();
        }
        pair.exchange().await;
    }

    let client = cluster.client().await.unwrap();
    cluster.kill(cluster.leader(&client).await.unwrap());
    pair.exchange().await;
    client.put("billing/timeout_seconds", 45_i64).await.unwrap();
    for instance in [0, 1] {
        let has_it = || async { (pair.ask(instance, "").await == "timeout: 45 s").then_some(()) };
        wait::until("the setting", TIMEOUT, has_it).await.unwrap();
    }

    let newest = pair.versions(0).await;
    cluster.kill_all();
    pair.exchange().await;
    pair.instances.iter_mut().for_each(Instance::kill);
    pair.run().await;
    pair.exchange().await;
    assert_eq!(pair.versions(1).await[..2], newest[..2]);
    assert_eq!(pair.ask(1, "").await, "timeout: 45 s");
}

/// Runs the first commands of the guide.
async fn prepare(cluster: &Cluster) -> Operator {
    let admin = Operator::of(cluster);
    let shares = cluster.folder().join("shares");
    recovery::set_up(&admin.context, &shares).await.unwrap();
    let guide = Page::read(GUIDE).text;
    let commands = guide.lines().filter_map(|it| it.strip_prefix("$ kvctl "));
    for line in commands.take_while(|it| !it.starts_with("identity")) {
        admin.ok(line).await;
    }
    admin
}

struct Pair {
    instances: Vec<Instance>,
    addresses: [String; 2],
    tls: TlsConnector,
    /// Which instance decrypts, its request, and the plaintext.
    data: Vec<(usize, String, String)>,
}

impl Pair {
    async fn start(program: &Path, cluster: &Cluster, admin: &Operator) -> Self {
        let addresses = ports::free::<2>().map(|port| format!("127.0.0.1:{port}"));
        let mut instances = Vec::new();
        for (name, address) in ["a", "b"].into_iter().zip(&addresses) {
            let identity = admin
                .create(&format!("identity issue {name} --role billing"))
                .await;
            let mut instance = Instance::new(program, cluster.folder().join(name));
            instance
                .command
                .arg(address)
                .env("HOLDFAST_CONTEXT", identity.context);
            instances.push(instance);
        }
        let client = cluster.client().await.unwrap();
        let roots = client
            .trusted_roots("service-ca".parse().unwrap())
            .open()
            .await;
        let mut tls = ClientConfig::builder_with_provider(
            rustls::crypto::aws_lc_rs::default_provider().into(),
        )
        .with_safe_default_protocol_versions()
        .unwrap()
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(roots.unwrap()))
        .with_no_client_auth();
        tls.resumption = Resumption::disabled();
        let mut pair = Self {
            instances,
            addresses,
            tls: Arc::new(tls).into(),
            data: Vec::new(),
        };
        pair.run().await;
        pair
    }

    async fn run(&mut self) {
        self.instances.iter_mut().for_each(Instance::start);
        for (instance, address) in self.instances.iter().zip(&self.addresses) {
            instance.wait_for(&format!("listening on {address}")).await;
        }
    }

    /// Each instance encrypts in both ways. The other decrypts that, and all earlier data.
    async fn exchange(&mut self) {
        for instance in [0, 1] {
            for (there, back) in [("encrypt", "decrypt"), ("seal", "open")] {
                let text = format!("record {}", self.data.len());
                let sealed = self.ask(instance, &format!("{there} {text}")).await;
                self.data
                    .push((1 - instance, format!("{back} {sealed}"), text));
            }
        }
        for (instance, request, text) in &self.data {
            assert_eq!(self.ask(*instance, request).await, *text, "{request}");
        }
    }

    /// What an instance uses: the TLS certificate, the encryption certificate and the named key.
    async fn versions(&self, instance: usize) -> [String; 3] {
        let (served, sealed) = self.visit(instance, "seal it").await;
        let recipients = envelope::recipients(&BASE64_STANDARD.decode(sealed).unwrap());
        let encrypted = self.ask(instance, "encrypt it").await;
        let (version, _) = encrypted.rsplit_once(':').unwrap();
        [
            served,
            format!("{:?}", recipients.unwrap()),
            version.to_owned(),
        ]
    }

    async fn ask(&self, instance: usize, request: &str) -> String {
        self.visit(instance, request).await.1
    }

    /// Returns the fingerprint of the served certificate, and the answer.
    async fn visit(&self, instance: usize, request: &str) -> (String, String) {
        let stream = TcpStream::connect(&self.addresses[instance]).await.unwrap();
        stream.set_nodelay(true).unwrap();
        let name = "localhost".try_into().unwrap();
        let mut stream = self.tls.connect(name, stream).await.unwrap();
        let chain = stream.get_ref().1.peer_certificates().unwrap().to_vec();
        let chain = CertificateChain::new(chain, None).unwrap();
        stream
            .write_all(format!("{request}\n").as_bytes())
            .await
            .unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        (
            chain.info().fingerprint.clone(),
            answer.trim_end().to_owned(),
        )
    }
}

const GUIDE: &str = "docs/guides/sdk-certificates.md";
