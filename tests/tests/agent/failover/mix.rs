//! Features combined at random, judged from the side of the service.
//!
//! A round disturbs the site, runs some commands, and repairs it. Then the store must have every acknowledged write, the service
//! must run with those values, every node must decrypt all data, and `kvctl check` must pass, at the latest after its own advice.

mod action;

use std::{collections::BTreeMap, fs, time::Duration};

use holdfast_tests::{
    harness::{failover::Site, http, ports, wait},
    nightly, recovery,
};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};
use rustix::process::Signal;
use serde_json::{Value as Json, json};

use self::action::{ACTIONS, DISASTERS};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_service_survives_any_mix_of_features() {
    let seed = std::env::var("HOLDFAST_SEED")
        .map_or_else(|_| rand::random(), |seed| seed.parse().unwrap());
    println!("HOLDFAST_SEED={seed}");
    let mut mix = Mix::start(seed).await;
    for round in 0..nightly::or(12, 60) {
        let disturbance = *DISTURBANCES.choose(&mut mix.random).unwrap();
        println!("{round}: {disturbance:?}");
        let victim = mix.random.random_range(0..NODES);
        mix.disturb(disturbance, victim);
        let mut actions: Vec<_> = (0..3)
            .map(|_| *ACTIONS.choose(&mut mix.random).unwrap())
            .collect();
        if disturbance == Disturbance::Nothing {
            actions.extend(DISASTERS.choose(&mut mix.random));
        }
        for action in actions {
            println!("{round}:   {action:?}");
            mix.perform(action).await;
        }
        mix.repair(disturbance, victim);
        mix.verify().await;
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Disturbance {
    Nothing,
    KillNode,
    FreezeNode,
    KillAgent,
    FreezeAgent,
}

/// The fields below `app/`, with the secret.
type Fields = BTreeMap<String, String>;

struct Mix {
    site: Site,
    random: StdRng,
    /// What the acknowledged writes add up to.
    fields: Fields,
    /// The revision and the fields after the last round.
    verified: (u64, Fields),
    /// Of Vault's API, for each agent.
    addresses: [String; NODES],
    ciphertexts: Vec<Json>,
}

impl Mix {
    async fn start(seed: u64) -> Self {
        let site = super::site(NODES, NODES, "").await;
        let operator = site.operator.clone();
        recovery::set_up(&operator.context, &site.cluster.folder().join("shares"))
            .await
            .unwrap();
        operator.ok(ROLE).await;
        operator.ok("certificate issue web --dns localhost").await;
        operator.ok("transit create data").await;
        let addresses = ports::free().map(|port| format!("127.0.0.1:{port}"));
        for (node, agent) in site.agents.iter().enumerate() {
            let settings = format!("{SETTINGS}listen = '{}'", addresses[node]);
            site.configure(node, &settings, SERVICE).unwrap();
            let own = operator
                .create(&format!("identity issue agent{node} --role agent"))
                .await;
            let [shared, own] = [&operator, &own].map(|it| it.context.to_str().unwrap());
            fs::write(
                agent.config(),
                agent.read(agent.config()).replace(shared, own),
            )
            .unwrap();
        }
        let mut mix = Self {
            site,
            random: StdRng::seed_from_u64(seed),
            fields: Fields::new(),
            verified: (0, Fields::new()),
            addresses,
            ciphertexts: Vec::new(),
        };
        mix.rotate_secret().await;
        mix.site.start_all().await.unwrap();
        mix.verify().await;
        mix
    }

    fn disturb(&mut self, disturbance: Disturbance, victim: usize) {
        match disturbance {
            Disturbance::Nothing => {}
            Disturbance::KillNode => self.site.cluster.kill(victim),
            Disturbance::FreezeNode => self.site.cluster.freeze(victim),
            Disturbance::KillAgent => self.site.agents[victim].kill(),
            Disturbance::FreezeAgent => self.site.agents[victim].process().signal(Signal::STOP),
        }
    }

    fn repair(&mut self, disturbance: Disturbance, victim: usize) {
        match disturbance {
            Disturbance::KillAgent => self.site.start(victim).unwrap(),
            Disturbance::FreezeAgent => self.site.agents[victim].process().signal(Signal::CONT),
            _ => self.site.cluster.repair().unwrap(),
        }
    }

    async fn verify(&mut self) {
        self.verified = self.stored().await;
        assert_eq!(self.verified.1, self.fields);
        let certificate = self.site.operator.ok("certificate export web").await;
        for node in 0..NODES {
            self.until_installed(node, &certificate).await;
            let encrypted = self
                .transit(node, "encrypt", json!({ "plaintext": PLAINTEXT }))
                .await;
            self.ciphertexts.push(encrypted["ciphertext"].clone());
            self.decrypt_all(node).await;
        }
        self.until_served().await;
        self.until_check_passes().await;
    }

    async fn stored(&self) -> (u64, Fields) {
        let operator = &self.site.operator;
        let listed = operator.json("list app/").await;
        let mut fields = Fields::new();
        for entry in listed["entries"].as_array().unwrap() {
            let key = entry["key"].as_str().unwrap();
            let value = if entry["type"] == "secret" {
                operator.ok(&format!("secret get {key} -o raw")).await
            } else {
                entry["value"].as_str().unwrap().to_owned()
            };
            fields.insert(key.replace("app/", ""), value);
        }
        (listed["revision"].as_u64().unwrap(), fields)
    }

    fn has_fields(&self, node: usize, file: &str) -> bool {
        let found = serde_json::from_str::<Fields>(&self.site.agents[node].read(file));
        found.is_ok_and(|found| found == self.fields)
    }

    async fn until_installed(&self, node: usize, certificate: &str) {
        let agent = &self.site.agents[node];
        let is_installed = || {
            let leaf = agent.read("web/current/certificate.pem");
            self.has_fields(node, "app/current/all.json")
                && !leaf.is_empty()
                && certificate.contains(&leaf)
        };
        let installed = wait::until_true("the files", PATIENCE, is_installed).await;
        installed.unwrap_or_else(|error| panic!("{error}:\n{}", agent.log()));
    }

    /// Waits until the service runs with the expected values. It also fails if the service ever ran twice.
    async fn until_served(&self) {
        let is_served = |status: &Json| {
            let last = self.site.starts().unwrap().pop();
            status["state"] == "running"
                && last.is_some_and(|last| {
                    status["token"] == last.token && self.has_fields(last.node, "loaded")
                })
        };
        self.site
            .until("the service with the newest values", is_served)
            .await
            .unwrap();
    }

    async fn decrypt_all(&self, node: usize) {
        for ciphertext in &self.ciphertexts {
            let decrypted = self
                .transit(node, "decrypt", json!({ "ciphertext": ciphertext }))
                .await;
            assert_eq!(decrypted["plaintext"], PLAINTEXT);
        }
    }

    async fn transit(&self, node: usize, operation: &str, body: Json) -> Json {
        let (path, body) = (format!("/v1/transit/{operation}/data"), body.to_string());
        let headers = format!(
            "Host: localhost\r\nX-Vault-Token: {}\r\n",
            self.site.agents[node].read("token")
        );
        let call = || async {
            let (_, answer) =
                http::request_with(&self.addresses[node], "POST", &path, &headers, &body)
                    .await
                    .ok()?;
            serde_json::from_str::<Json>(&answer)
                .ok()?
                .get("data")
                .cloned()
        };
        wait::until(&path, PATIENCE, call).await.unwrap()
    }

    async fn until_check_passes(&self) {
        let (operator, check) = (&self.site.operator, format!("check --except {MEMORIES}"));
        let passes = || async { (operator.run(&check).await.code == Some(0)).then_some(()) };
        if wait::until("a check that passes", SETTLE_TIME, passes)
            .await
            .is_ok()
        {
            return;
        }
        let status: Json =
            serde_json::from_str(&operator.run("status -o json").await.stdout).unwrap();
        for finding in status["findings"].as_array().unwrap() {
            if finding["severity"] != "notice"
                && !MEMORIES.contains(finding["id"].as_str().unwrap())
            {
                let code = operator.follow_advice(finding).await.code;
                // Its advice has this second step. A move can come before the second try of a mistyped value.
                if finding["id"] == "service-failed" {
                    operator.ok("service resume web").await;
                }
                println!(
                    "     {}: {} ends with {code:?}",
                    finding["description"], finding["solution"]
                );
            }
        }
        if wait::until("the effect of the advice", PATIENCE, passes)
            .await
            .is_err()
        {
            operator.ok(&check).await;
        }
    }
}

const NODES: usize = 3;
const DISTURBANCES: [Disturbance; 6] = [
    Disturbance::Nothing,
    Disturbance::Nothing,
    Disturbance::KillNode,
    Disturbance::FreezeNode,
    Disturbance::KillAgent,
    Disturbance::FreezeAgent,
];
const ROLE: &str = "role set agent --allow read,reveal:app/ --allow read,reveal:certificates/web/ \
    --allow read,reveal:holdfast/transit/data/ --allow read,write,delete:holdfast/services/web/";
/// The service and its hook copy their values to `loaded`, and refuse the field `typo`.
const SERVICE: &str =
    "! grep -q typo app/current/all.json && cp app/current/all.json loaded && exec sleep 100000";
const SETTINGS: &str = r#"needs = ["app", "certificate:web"]
[[set]]
name = "app"
folder = "app"
prefixes = ["app/"]
secrets = true
file = [{ path = "all.json", format = "json" }]
hook.exec = ["sh", "-c", "cd @DIR@; ! grep -q typo app/current/all.json && cp app/current/all.json loaded"]
[[certificate]]
name = "web"
folder = "web"
[vault]
allow = [{ token_file = "token", prefixes = ["app/"], transit = ["data"] }]
"#;
/// Findings that rightly outlast a round, or describe the machine of the test.
const MEMORIES: &str =
    "node-flapping,elections-frequent,service-moved,disk-slow,link-slow,disk-nearly-full";
/// In Base64.
const PLAINTEXT: &str = "aWJhbg==";
const SETTLE_TIME: Duration = Duration::from_secs(15);
const PATIENCE: Duration = Duration::from_secs(60);
