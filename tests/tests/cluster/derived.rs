//! What a node derives from its records follows their changes, and equals what it would derive anew.

mod records;
mod walk;

use std::time::{Duration, SystemTime};

use holdfast_client::certificates::IssueCertificate;
use holdfast_server::{
    internal::{
        derived::{self, Engine, Inputs},
        init::{InitOptions, init},
    },
    node::Node,
};
use holdfast_tests::{
    harness::{Folder, ports},
    nightly,
    operator::Operator,
    recovery,
};
use rand::{SeedableRng as _, rngs::StdRng};
use tokio_util::sync::CancellationToken;

use self::walk::Walk;

/// A node in this process, so that the tests can see its inputs.
struct Site {
    node: Node,
    admin: Operator,
    folder: Folder,
}

impl Site {
    async fn start() -> Self {
        let (folder, [port]) = (Folder::new().unwrap(), ports::free());
        let options = InitOptions {
            dir: folder.join("n1"),
            name: "n1".parse().unwrap(),
            cluster_name: "test".to_owned(),
            listen: format!("127.0.0.1:{port}"),
            advertise: None,
            http: None,
            etcd: None,
            key_protector: holdfast_seal::Protector::File,
        };
        let dir = init(&options, SystemTime::now()).unwrap();
        let node = Node::start(dir).await.unwrap();
        node.ready().await;
        let admin = Operator::with(folder.join("n1/context/admin.toml"), &folder);
        recovery::set_up(&admin.context, &folder.join("shares"))
            .await
            .unwrap();
        Self {
            node,
            admin,
            folder,
        }
    }

    /// An engine that has followed nothing but these inputs.
    fn fresh(&self, inputs: &Inputs) -> Engine {
        let mut engine = derived::engine(&self.node);
        follow(&mut engine, inputs);
        engine
    }
}

/// Returns how many subjects that has derived.
fn follow(engine: &mut Engine, inputs: &Inputs) -> usize {
    engine.follow(inputs.clone(), &CancellationToken::new())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn following_changes_gives_the_same_facts_as_deriving_them_anew() {
    let site = Site::start().await;
    let recorded = records::of_all_kinds(&site).await;
    let seed = std::env::var("PROPTEST_RNG_SEED").ok();
    let seed = seed.map_or_else(rand::random, |text| text.parse().unwrap());
    let mut walk = Walk::new(recorded, StdRng::seed_from_u64(seed));
    let mut engine = derived::engine(&site.node);
    for number in 0..nightly::or(500, 1_500) {
        let step = walk.step();
        follow(&mut engine, &walk.inputs);
        let followed = engine.facts().lines();
        let fresh = site.fresh(&walk.inputs).facts().lines();
        let outdated = Vec::from_iter(followed.difference(&fresh));
        let missing = Vec::from_iter(fresh.difference(&followed));
        assert!(
            outdated.is_empty() && missing.is_empty(),
            "seed {seed}, step {number}, {step}\noutdated: {outdated:#?}\nmissing: {missing:#?}"
        );
    }
    site.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_work_after_a_write_does_not_depend_on_what_is_stored() {
    let site = Site::start().await;
    let client = site.node.client();
    let issue = async |number: usize| {
        let request = IssueCertificate {
            names: vec!["web.test".to_owned()],
            ..IssueCertificate::default()
        };
        let name = format!("web{number}").parse().unwrap();
        client.certificates().issue(&name, request).await.unwrap();
    };
    let mut costs = Vec::new();
    for stored in [0..2, 2..40] {
        for number in stored.clone() {
            issue(number).await;
        }
        let mut engine = site.fresh(&derived::inputs(&site.node));
        let mut cost = || follow(&mut engine, &derived::inputs(&site.node));
        let idle = cost();
        client.put("shop/mode", "open").await.unwrap();
        let put = cost();
        issue(100 + stored.end).await;
        let issued = cost();
        site.admin
            .ok(&format!("certificate revoke web{} --yes", stored.start))
            .await;
        costs.push([idle, put, issued, cost()]);
    }
    assert_eq!(costs[0][..2], [0, 0]);
    assert_eq!(costs[0], costs[1]);
    site.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_check_sees_the_write_before_it_and_lists_the_most_urgent_of_many() {
    let site = Site::start().await;
    let client = site.node.client();
    let key = holdfast_client::ClientKey::generate();
    for days in (1..=29).rev() {
        let name = format!("pc{days}");
        let validity = Duration::from_hours(days * 24 + 1);
        let access = client.access();
        let issued = access.issue(&name, key.request(), Some(validity));
        issued.await.unwrap();
        let mut findings = client.cluster().health().await.unwrap().findings;
        findings.retain(|finding| finding.id == "certificate-expiring");
        assert_eq!(findings[0].subject, format!("client/{name}"));
    }

    let status = site.admin.run("status").await.stdout;
    let lines = Vec::from_iter(status.lines().filter(|line| line.contains("expires in")));
    assert_eq!(lines.len(), 3, "{status}");
    assert!(lines[0].contains("pc1 expires in 1 day"), "{status}");
    assert!(status.contains("more than 22 further findings"), "{status}");
    site.node.shutdown().await;
}
