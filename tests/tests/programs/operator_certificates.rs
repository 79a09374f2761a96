//! Certificates of operators are renewed in time, and can be replaced after they have expired.

use std::{
    fs,
    path::PathBuf,
    time::{Duration, SystemTime},
};

use holdfast_client::Context;
use holdfast_server::internal::{identity::CertificateAuthority, operator::write_context};
use holdfast_tests::harness::{
    Cluster, ClusterOptions, http,
    program::{kvctl, kvctl_json, kvd},
};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

async fn one_node() -> Cluster {
    let options = ClusterOptions {
        nodes: 1,
        ..ClusterOptions::default()
    };
    Cluster::start_with(options).await.unwrap()
}

/// Gives the administrator a certificate that is so old; it is valid for a year.
fn age_certificate(cluster: &Cluster, age: Duration) -> PathBuf {
    let read = |name| fs::read_to_string(cluster.dir(0).join("tls").join(name)).unwrap();
    let authority = CertificateAuthority::load(&read("ca.crt"), &read("ca.key")).unwrap();
    let endpoints = [cluster.address(0).to_owned()];
    let folder = cluster.dir(0).join("context");
    let issued = SystemTime::now() - age;
    write_context(&folder, &authority, "admin", &endpoints, issued).unwrap()
}

fn days_left(context: &PathBuf) -> u64 {
    let (_, end) = Context::load(context).unwrap().validity().unwrap();
    end.duration_since(SystemTime::now()).unwrap().as_secs() / DAY.as_secs()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_certificate_in_use_is_renewed_in_time() {
    let cluster = one_node().await;
    let context = age_certificate(&cluster, 200 * DAY);
    kvctl(&context, &["list"]).await.success();
    assert!(days_left(&context) < 200, "it was not due yet");

    let context = age_certificate(&cluster, 300 * DAY);
    let listed = kvctl(&context, &["list"]).await;
    assert!(listed.stderr.contains("was renewed"), "{listed:?}");
    assert!(days_left(&context) > 360);
    let again = kvctl(&context, &["list"]).await;
    assert!(!again.stderr.contains("renewed"), "{again:?}");
    again.success();

    // Monitoring may use its context for nothing else.
    for command in ["status", "check"] {
        let context = age_certificate(&cluster, 350 * DAY);
        kvctl(&context, &[command]).await;
        assert!(days_left(&context) > 360, "{command}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_expired_administrator_gets_a_new_certificate_on_a_voter() {
    let cluster = one_node().await;
    let context = age_certificate(&cluster, 460 * DAY);
    assert_ne!(kvctl(&context, &["list"]).await.code, Some(0));
    let dir = cluster.dir(0).to_str().unwrap();
    kvd(&["operator", "renew", "--dir", dir]).await.success();
    kvctl(&context, &["role", "list"]).await.success();

    let nowhere = cluster.folder().join("empty");
    fs::create_dir(&nowhere).unwrap();
    let refused = kvd(&["operator", "renew", "--dir", nowhere.to_str().unwrap()]).await;
    refused.fails(1, &["node.toml"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_status_names_certificates_that_expire_soon() {
    let cluster = one_node().await;
    let context = cluster.context_file();
    let out = cluster.folder().join("issued");
    fs::create_dir(&out).unwrap();
    for (name, valid) in [("soon", "2d"), ("later", "90d")] {
        let folder = out.join(name);
        let folder = folder.to_str().unwrap();
        let issue = ["identity", "issue", name, "--valid", valid, "--out", folder];
        kvctl(&context, &issue).await.success();
    }
    let status = kvctl_json(&context, &["status"]).await;
    let notices = status["notices"].as_array().unwrap();
    assert_eq!(notices.len(), 1, "{notices:?}");
    let notice = notices[0].as_str().unwrap();
    assert!(notice.contains("client/soon expires in 1 day"), "{notice}");
    assert!(notice.contains("kvctl identity issue soon"), "{notice}");
    assert_eq!(status["problems"].as_array().unwrap().len(), 0);
    let metrics = http::page(cluster.http(0), "/metrics").await.unwrap();
    for (days, count) in [(30, 1), (7, 1), (1, 0)] {
        let gauge = format!("holdfast_certificates_expiring{{within_days=\"{days}\"}} {count}");
        assert!(metrics.contains(&gauge), "{gauge} is not in {metrics}");
    }
    let shown = kvctl(&context, &["status"]).await.success();
    assert!(
        shown.contains("warning: the certificate of client/soon"),
        "{shown}"
    );
}
