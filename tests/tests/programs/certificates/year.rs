//! A year passes within minutes, and nothing fails because a certificate has expired.

use std::{
    fs::File,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use holdfast_tests::harness::{
    Cluster, ClusterOptions, binaries,
    program::{ProgramOutput, run},
    wait,
};
use serde_json::Value as Json;

use super::{Subject, TIMEOUT};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// Where Debian and its derivatives install it.
fn library() -> Option<PathBuf> {
    let folders = std::fs::read_dir("/usr/lib").ok()?.flatten();
    let mut libraries = folders.map(|folder| folder.path().join("faketime/libfaketimeMT.so.1"));
    libraries.find(|library| library.exists())
}

/// The wall clock of all processes: the time of a file.
struct Clock {
    file: File,
    now: SystemTime,
    environment: Vec<(&'static str, String)>,
}

impl Clock {
    fn new(library: &Path, path: &Path) -> Self {
        let text = |path: &Path| path.to_str().unwrap().to_owned();
        let mut clock = Self {
            file: File::create(path).unwrap(),
            now: SystemTime::now(),
            environment: vec![
                ("LD_PRELOAD", text(library)),
                ("FAKETIME", "%".to_owned()),
                ("FAKETIME_FOLLOW_FILE", text(path)),
                ("FAKETIME_DONT_FAKE_MONOTONIC", "1".to_owned()),
                ("FAKETIME_NO_CACHE", "1".to_owned()),
            ],
        };
        clock.advance(Duration::ZERO);
        clock
    }

    fn advance(&mut self, by: Duration) {
        self.now += by;
        self.file.set_modified(self.now).unwrap();
    }

    async fn kvctl(&self, context: &Path, arguments: &[&str]) -> Json {
        self.run(context, arguments).await.json()
    }

    async fn run(&self, context: &Path, arguments: &[&str]) -> ProgramOutput {
        let mut command = tokio::process::Command::new(binaries::kvctl());
        command
            .env("HOLDFAST_CONTEXT", context)
            .envs(self.environment.iter().map(|(name, value)| (name, value)))
            .args(["-o", "json"])
            .args(arguments);
        run(&mut command).await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs libfaketime"]
async fn certificates_are_renewed_for_a_year_without_a_failed_request() {
    let library = library().unwrap();
    let folder = tempfile::tempdir().unwrap();
    let mut clock = Clock::new(&library, &folder.path().join("clock"));
    let options = ClusterOptions {
        environment: clock.environment.clone(),
        ..ClusterOptions::default()
    };
    let mut subject = Subject::of(Cluster::start_with(options).await.unwrap()).await;
    let context = &subject.context.clone();
    let issue = ["certificate", "issue", "shop", "--dns", "shop.example"];
    clock.kvctl(context, &issue).await;
    let mut serials = Vec::new();
    for day in 0..DAYS {
        if day % 100 == 99 {
            restart_all(&mut subject.cluster, &clock).await;
        }
        clock.advance(DAY);
        tokio::time::sleep(PACE).await;
        clock
            .kvctl(context, &["put", "day", &day.to_string()])
            .await;
        let shown = clock.kvctl(context, &["certificate", "show", "shop"]).await;
        let certificate = &shown["certificate"];
        let expires: jiff::Timestamp = certificate["expires_at"].as_str().unwrap().parse().unwrap();
        assert!(
            SystemTime::from(expires) > clock.now,
            "expired on day {day}: {shown}"
        );
        serials.push(certificate["serial"].to_string());
    }
    serials.dedup();
    println!("{} certificates in {DAYS} days", serials.len());
    assert!(serials.len() > 5, "{serials:?}");
    let status = clock.kvctl(context, &["status"]).await;
    assert_eq!(status["problems"].as_array().unwrap().len(), 0, "{status}");
}

/// One node after the other, as for an update. Nodes look at their own certificates every hour, which does not pass here,
/// and when they start.
async fn restart_all(cluster: &mut Cluster, clock: &Clock) {
    for node in 0..cluster.len() {
        cluster.stop(node).unwrap();
        cluster.run(node).unwrap();
        let context = cluster.context_file_through(node).unwrap();
        let put = ["put", "restarted", "yes"];
        wait::until("a restarted node", TIMEOUT, || async {
            (clock.run(&context, &put).await.code == Some(0)).then_some(())
        })
        .await
        .unwrap();
    }
}

/// More than the validity of the operator's certificate.
const DAYS: u64 = 400;
/// How long a day takes at least. Nodes compare their clocks every 5 seconds, and cluster time does not follow a jump
/// before that: at most 17 days, while 30 are left when a renewal is due.
const PACE: Duration = Duration::from_millis(300);
