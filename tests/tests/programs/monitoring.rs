//! The packaged alert rules and dashboard, with a Prometheus that scrapes real nodes and an agent.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use holdfast_tests::harness::{Agent, Cluster, Process, http, ports, program, wait};
use serde_json::{Value, json};
use tokio::process::Command;

#[tokio::test]
#[ignore = "ci: needs Prometheus"]
async fn promtool_accepts_the_rules_and_their_unit_tests_pass() {
    for arguments in [
        ["check", "config", "prometheus.yml"],
        ["test", "rules", "alerts.test.yml"],
    ] {
        let mut promtool = Command::new("promtool");
        program::run(promtool.args(arguments).current_dir(packaged("")))
            .await
            .success();
    }
}

#[tokio::test]
#[ignore = "nightly: needs Prometheus"]
async fn rules_and_dashboard_work_with_the_exported_metrics() {
    let mut cluster = Cluster::of(3).await.unwrap();
    let context = cluster.context_file();
    program::kvctl(&context, &["put", "motd/text", "hello"])
        .await
        .success();
    program::kvctl(&context, &["backup", "create"])
        .await
        .success();
    let [agent_address, address] = ports::free().map(|port| format!("127.0.0.1:{port}"));
    let settings = format!("[http]\nlisten = {agent_address:?}\n{AGENT_SET}");
    let mut agent = Agent::new(&cluster, "agent", &settings).unwrap();
    agent.start().unwrap();
    let prometheus = Prometheus::start(address, &cluster, &agent_address);

    let dashboard = fs::read_to_string(packaged("dashboard.json")).unwrap();
    let dashboard: Value = serde_json::from_str(&dashboard).unwrap();
    for panel in dashboard["panels"].as_array().unwrap() {
        for target in panel["targets"].as_array().unwrap() {
            let query = target["expr"]
                .as_str()
                .unwrap()
                .replace("$job", "holdfast")
                .replace("$agents", "kvagent")
                .replace("$__rate_interval", "1m");
            let labels = prometheus.wait_for(&query).await;
            let legend = target["legendFormat"].as_str().unwrap_or_default();
            for (label, _) in legend.split("{{").filter_map(|part| part.split_once("}}")) {
                assert!(labels[label].is_string(), "{query} has no label {label}");
            }
        }
    }
    let rules = fs::read_to_string(packaged("alerts.yml")).unwrap();
    let words = rules.split(|c: char| !c.is_alphanumeric() && c != '_');
    for metric in words.filter(|word| word.starts_with("holdfast_")) {
        prometheus.wait_for(metric).await;
    }

    cluster.kill(1);
    prometheus
        .wait_for(r#"ALERTS{id="node-down",subject="n2"}"#)
        .await;
    cluster.kill(2);
    prometheus
        .wait_for(r#"ALERTS{id="no-quorum",severity="critical"}"#)
        .await;
    cluster.kill(0);
    prometheus
        .wait_for(r#"ALERTS{alertname="HoldfastClusterUnreachable"}"#)
        .await;
}

#[tokio::test]
async fn every_metric_has_a_help_text() {
    let cluster = Cluster::of(2).await.unwrap();
    let context = cluster.context_file();
    program::kvctl(&context, &["put", "motd/text", "hello"])
        .await
        .success();
    program::kvctl(&context, &["backup", "create"])
        .await
        .success();
    let [address] = ports::free().map(|port| format!("127.0.0.1:{port}"));
    let settings = format!("[http]\nlisten = {address:?}\n{AGENT_SET}");
    let mut agent = Agent::new(&cluster, "agent", &settings).unwrap();
    agent.start().unwrap();
    let complete = || async {
        let mut text = String::new();
        for address in [cluster.http(0), cluster.http(1), &address] {
            text += &http::page(address, "/metrics").await.ok()?;
        }
        let late = ["_watchers", "_peer_lag_", "_backups_total", "_set_age_"];
        late.iter().all(|name| text.contains(name)).then_some(text)
    };
    let text = wait::until("all metrics", TIMEOUT, complete).await.unwrap();
    for line in text.lines().filter_map(|line| line.strip_prefix("# TYPE ")) {
        let (name, _) = line.split_once(' ').unwrap();
        assert!(text.contains(&format!("# HELP {name} ")), "{name}");
    }
}

struct Prometheus {
    address: String,
    _process: Process,
}

impl Prometheus {
    fn start(address: String, cluster: &Cluster, agent: &str) -> Self {
        let nodes: Vec<_> = (0..cluster.len()).map(|node| cluster.http(node)).collect();
        let settings = json!({
            "global": { "scrape_interval": "2s", "evaluation_interval": "1s" },
            "rule_files": [packaged("alerts.yml")],
            "scrape_configs": [
                { "job_name": "holdfast", "static_configs": [{ "targets": nodes }] },
                { "job_name": "kvagent", "static_configs": [{ "targets": [agent] }] },
            ],
        });
        let folder = cluster.folder();
        fs::write(folder.join("prometheus.yml"), settings.to_string()).unwrap();
        let mut command = std::process::Command::new("prometheus");
        command
            .current_dir(folder.path())
            .args(["--config.file=prometheus.yml", "--storage.tsdb.path=tsdb"])
            .args(["--web.listen-address", &address]);
        Self {
            address,
            _process: Process::spawn(&mut command, &folder.join("prometheus.log")).unwrap(),
        }
    }

    /// Waits until the query has a result, and returns the labels of its first series.
    async fn wait_for(&self, query: &str) -> Value {
        let encoded: Vec<_> = query.bytes().map(|byte| format!("%{byte:02X}")).collect();
        let path = format!("/api/v1/query?query={}", encoded.concat());
        let first = || async {
            let page = http::page(&self.address, &path).await.ok()?;
            let answer: Value = serde_json::from_str(page.split_once("\r\n\r\n")?.1).ok()?;
            assert_ne!(answer["errorType"], "bad_data", "{query}: {answer}");
            answer.pointer("/data/result/0/metric").cloned()
        };
        wait::until(query, TIMEOUT, first).await.unwrap()
    }
}

fn packaged(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../server/packaging/monitoring")
        .join(name)
}

const AGENT_SET: &str = r#"
[[set]]
name = "motd"
folder = "@DIR@/motd"
prefixes = ["motd/"]

[[set.file]]
path = "motd"
format = "raw"
key = "motd/text"
"#;
const TIMEOUT: Duration = Duration::from_secs(120);
