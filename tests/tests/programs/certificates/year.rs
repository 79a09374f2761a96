//! A year passes within minutes, and nothing fails because a certificate has expired.

use std::time::{Duration, SystemTime};

use holdfast_tests::harness::{Cluster, ClusterOptions, clock::Clock};
use serde_json::Value as Json;

use super::Subject;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs libfaketime"]
async fn certificates_are_renewed_for_a_year_without_a_failed_request() {
    let folder = tempfile::tempdir().unwrap();
    let mut clock = Clock::new(&folder.path().join("clock")).unwrap();
    let options = ClusterOptions {
        environment: clock.environment.clone(),
        ..ClusterOptions::default()
    };
    let mut subject = Subject::of(Cluster::start_with(options).await.unwrap()).await;
    let context = &subject.context.clone();
    let issue = ["certificate", "issue", "shop", "--dns", "shop.example"];
    clock.kvctl(context, &issue).await.success();
    let mut serials = Vec::new();
    for day in 0..DAYS {
        if day % 100 == 99 {
            clock.restart_all(&mut subject.cluster).await.unwrap();
        }
        clock.advance(DAY).unwrap();
        tokio::time::sleep(PACE).await;
        clock
            .kvctl(context, &["put", "day", &day.to_string()])
            .await
            .success();
        let shown: Json = clock
            .kvctl(context, &["certificate", "show", "shop"])
            .await
            .json();
        let certificate = &shown["certificate"];
        let expires: jiff::Timestamp = certificate["expires_at"].as_str().unwrap().parse().unwrap();
        assert!(
            SystemTime::try_from(expires).unwrap() > clock.now,
            "expired on day {day}: {shown}"
        );
        serials.push(certificate["serial"].to_string());
    }
    serials.dedup();
    println!("{} certificates in {DAYS} days", serials.len());
    assert!(serials.len() > 5, "{serials:?}");
    let status: Json = clock.kvctl(context, &["status"]).await.json();
    assert_eq!(status["problems"].as_array().unwrap().len(), 0, "{status}");
}

/// More than the validity of the operator's certificate.
const DAYS: u64 = 400;
/// How long a day takes at least. Nodes compare their clocks every 5 seconds, and cluster time does not follow a jump
/// before that: at most 17 days, while 30 are left when a renewal is due.
const PACE: Duration = Duration::from_millis(300);
