//! An answer of an issuer costs a certificate, so the cluster does not order the next one lightly.

use std::fs;

use holdfast_tests::harness::{Cluster, ClusterOptions, wait};
use jiff::{Timestamp, civil::DateTime, tz::TimeZone};
use serde_json::Value as Json;

use super::{CA, CA_SETTINGS, Subject, TIMEOUT};

const REQUEST: &str = "certificate request shop --dns shop.example --issuer ca";
const NOT_RENEWED: &str = "certificate-not-renewed";
const HOUR: i64 = 3_600;

/// Notes each run, and waits while the file `closed` exists. Its clock is ahead by the seconds in the file `ahead`. It
/// ends with the commands in the file `ending`.
const ISSUER: &str = r#"cd "$(dirname "$0")" && echo "$HOLDFAST_CERTIFICATE" >>runs && cat >request.pem
while [ -e closed ]; do sleep 0.05; done
start=$(date -u -d "$(cat ahead) seconds" +%Y%m%d%H%M%SZ)
openssl ca -batch -notext -config ca.cnf -cert root.crt -keyfile root.key -in request.pem -extfile usage -startdate "$start" -days 1
cat root.key
. ./ending
"#;

/// A cluster with the issuer `ca`.
struct Site {
    subject: Subject,
}

impl Site {
    async fn start(options: ClusterOptions) -> Self {
        let subject = Subject::of(Cluster::start_with(options).await.unwrap()).await;
        subject.create("root", "/CN=Root", "root", 999, CA);
        subject.write("ca.cnf", CA_SETTINGS);
        subject.write("index.txt", "");
        subject.write("serial", "01");
        subject.write("runs", "");
        subject.write("ending", "");
        subject.write("issuer", ISSUER);
        let issuers = format!("[ca]\nexec = ['sh', '{}']\n", subject.path("issuer"));
        for node in 0..subject.cluster.len() {
            let file = subject.cluster.dir(node).join("certificate-issuers.toml");
            fs::write(file, &issuers).unwrap();
        }
        Self { subject }
    }

    fn let_ca_answer(&self, usage: &str, ahead_seconds: i64) {
        let extensions = format!("extendedKeyUsage={usage}\nsubjectAltName=DNS:shop.example");
        self.subject.write("usage", extensions);
        self.subject.write("ahead", ahead_seconds.to_string());
    }

    fn runs(&self) -> usize {
        self.subject
            .read("runs")
            .split(|byte| *byte == b'\n')
            .count()
            - 1
    }

    async fn until_shown(&self, what: &str, is_it: impl Fn(&Json) -> bool) -> Json {
        let shown = wait::until(what, TIMEOUT, || async {
            let shown = self.subject.run("-o json certificate show shop").await;
            serde_json::from_str(&shown.stdout).ok().filter(&is_it)
        });
        shown.await.unwrap()
    }

    async fn until_problem(&self, words: &str) -> Json {
        let has_words = |shown: &Json| shown["problem"].to_string().contains(words);
        self.until_shown(words, has_words).await
    }

    /// Waits until the request has ended.
    async fn until_issued(&self) -> Json {
        let has_ended = |shown: &Json| shown["signing_request"].is_null();
        let shown = self.until_shown("a certificate", has_ended).await;
        assert!(shown["problem"].is_null(), "{shown}");
        shown
    }

    /// The seconds from the real time to the next attempt that the status names.
    async fn next_attempt(&self) -> i64 {
        let finding = self.subject.finding(NOT_RENEWED, "shop").await;
        let (_, rest) = finding.split_once("next attempt is at ").expect(&finding);
        let at: DateTime = rest.split_once(" UTC").unwrap().0.parse().unwrap();
        let at = TimeZone::UTC.to_timestamp(at).unwrap();
        at.duration_since(Timestamp::now()).as_secs()
    }

    async fn repeat_without_effect(&self) {
        let before = self.subject.show("shop").await;
        self.subject.warns(REQUEST, &["nothing was changed"]).await;
        assert_eq!(self.subject.show("shop").await, before);
    }

    async fn replace_leader(&mut self) {
        let cluster = &mut self.subject.cluster;
        let client = cluster.client().await.unwrap();
        let leader = cluster.leader(&client).await.unwrap();
        cluster.stop(leader).unwrap();
        let other = (leader + 1) % cluster.len();
        self.subject.context = cluster.context_file_through(other).unwrap();
    }

    /// Returns when the leader has taken the steps that were due before the call.
    async fn let_leader_work(&self, name: &str) {
        let request = format!("certificate request {name} --dns other.example --issuer missing");
        self.subject.ok(&request).await;
        self.subject.finding(NOT_RENEWED, name).await;
    }
}

fn one_node() -> ClusterOptions {
    ClusterOptions {
        nodes: 1,
        ..ClusterOptions::default()
    }
}

fn time_of(field: &Json) -> Timestamp {
    field.as_str().unwrap().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs openssl"]
async fn after_a_refused_answer_every_leader_waits_until_someone_renews() {
    let mut site = Site::start(ClusterOptions::default()).await;
    site.let_ca_answer("emailProtection", 0);
    site.subject.ok(REQUEST).await;
    site.until_problem("do not allow TLS servers").await;
    site.repeat_without_effect().await;
    let shown = site.subject.ok("certificate show shop").await;
    assert!(shown.contains("request for the issuer ca"), "{shown}");
    site.replace_leader().await;
    site.let_leader_work("other").await;
    assert_eq!(site.runs(), 1);
    assert!((HOUR - 120..=HOUR).contains(&site.next_attempt().await));
    let finding = site.subject.finding(NOT_RENEWED, "shop").await;
    for advice in ["renewal ends the wait", "kvctl certificate renew shop"] {
        assert!(finding.contains(advice), "{finding}");
    }

    // An answer that becomes valid too late is refused too.
    site.let_ca_answer("serverAuth", HOUR + 120);
    site.subject.ok("certificate renew shop").await;
    site.until_problem("check the clocks. The cluster waits")
        .await;

    // An issuer that fails after the CA has issued has answered.
    site.let_ca_answer("serverAuth", 0);
    site.subject.write("ending", "yes");
    site.subject.ok("certificate renew shop").await;
    site.until_problem("refused: it is longer than").await;
    site.subject.write("ending", "exit 1");
    site.subject.ok("certificate renew shop").await;
    site.until_issued().await;
    site.repeat_without_effect().await;
    let to_file = site.subject.run("certificate request shop --out shop.csr");
    to_file.await.fails(1, &["add --no-issuer"]);
    assert_eq!(site.runs(), 4);
    let keys = site.subject.ok("list certificates/shop/").await;
    assert!(!keys.contains("issuer-answer"), "{keys}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs openssl"]
async fn an_answer_that_is_not_valid_yet_is_kept_while_the_old_certificate_serves() {
    let mut site = Site::start(ClusterOptions::default()).await;
    let issue = "certificate issue shop --dns shop.example";
    site.subject.ok(issue).await;
    let old = site.subject.sha256("shop").await;
    site.let_ca_answer("serverAuth", 8);
    site.subject.ok(REQUEST).await;
    let waiting = site.until_problem("keeps it").await;
    assert_eq!(waiting["certificate"]["sha256"], old);
    site.replace_leader().await;

    let issued = site.until_issued().await;
    assert_eq!(issued["certificate"]["issuer"], "CN=Root");
    assert!(time_of(&issued["at"]) >= time_of(&issued["certificate"]["valid_from"]));
    assert_eq!(site.runs(), 1);

    site.let_ca_answer("serverAuth", HOUR - 120);
    site.subject.ok("certificate renew shop").await;
    let finding = site.subject.finding(NOT_RENEWED, "shop").await;
    assert!(
        finding.contains("notice") && finding.contains("is valid only from"),
        "{finding}"
    );
    let kept = site.subject.ok("get certificates/shop/issuer-answer").await;
    assert!(kept.contains("CERTIFICATE") && !kept.contains("PRIVATE"));
    site.subject.ok("certificate cancel shop").await;
    let keys = site.subject.ok("list certificates/shop/").await;
    assert!(keys.contains("issuer-answer"), "{keys}");
}

/// A rollback used to leave the pending request without approval, so that nothing was renewed again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs openssl"]
async fn a_rollback_keeps_the_pending_request_and_its_kept_answer() {
    let site = Site::start(one_node()).await;
    site.let_ca_answer("serverAuth", 0);
    for command in [REQUEST, "certificate renew shop"] {
        site.subject.ok(command).await;
        site.until_issued().await;
    }
    site.let_ca_answer("serverAuth", 4);
    site.subject.ok("certificate renew shop").await;
    let has_run = wait::until_true("the issuer", TIMEOUT, || site.runs() == 3);
    has_run.await.unwrap();
    let is_answered =
        |shown: &Json| !shown["problem"].is_null() || shown["signing_request"].is_null();
    site.until_shown("the answer", is_answered).await;
    site.subject.ok("certificate rollback shop").await;
    site.until_issued().await;
    assert_eq!(site.runs(), 3);

    // The settings of a cancelled request are not those of the certificate, so they are not in force.
    site.subject.write("closed", "");
    let changed = "certificate request shop --subject O=Shop";
    site.subject.ok(changed).await;
    site.subject.ok("certificate cancel shop").await;
    assert!(site.subject.ok(changed).await.contains("REQUEST"));
    fs::remove_file(site.subject.files.join("closed")).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs libfaketime, and waits for the clocks to be compared"]
async fn a_restored_request_does_not_stop_the_renewal_and_a_cancel_does_not_end_its_wait() {
    let options = ClusterOptions {
        wrong_clocks: true,
        checks_outages: false,
        ..one_node()
    };
    let site = Site::start(options).await;
    let subject = &site.subject;
    site.let_ca_answer("serverAuth", 0);
    subject.ok(REQUEST).await;
    site.until_issued().await;
    subject.write("closed", "");
    let restored = subject.ok("certificate renew shop").await;
    subject.ok("backup create --out backup").await;
    fs::remove_file(subject.files.join("closed")).unwrap();
    site.until_issued().await;
    subject
        .ok("backup restore backup --prefix certificates/shop/")
        .await;
    let finding = subject.finding(NOT_RENEWED, "shop").await;
    assert!(finding.contains("certificate renew shop"), "{finding}");

    site.let_ca_answer("emailProtection", 0);
    subject.cluster.set_clocks(18 * HOUR).unwrap();
    let refused = site.until_problem("waits 1 h").await;
    assert_ne!(refused["signing_request"], restored);
    let attempt = site.next_attempt().await;
    assert_eq!(site.runs(), 3);

    subject.ok("certificate cancel shop").await;
    let is_requested = |shown: &Json| !shown["signing_request"].is_null();
    site.until_shown("the next request", is_requested).await;
    site.let_leader_work("other").await;
    assert!(site.next_attempt().await <= attempt);
    assert_eq!(site.runs(), 3);
    subject.cluster.set_clocks(20 * HOUR).unwrap();
    site.until_problem("waits 6 h").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs root, and waits for a write to fail"]
async fn an_answer_is_used_again_if_only_the_write_has_failed() {
    let options = ClusterOptions {
        disk_mebibytes: Some(150),
        checks_outages: false,
        ..one_node()
    };
    let site = Site::start(options).await;
    let cluster = &site.subject.cluster;
    site.let_ca_answer("serverAuth", 0);
    site.subject.write("closed", "");
    site.subject.ok(REQUEST).await;
    let has_run = wait::until_true("the issuer", TIMEOUT, || site.runs() == 1);
    has_run.await.unwrap();

    let filler = cluster.disk(0).fill(0).unwrap();
    let is_full = wait::until("a refused write", TIMEOUT, || async {
        let put = site.subject.run("--timeout 1s put key value").await;
        (put.code != Some(0)).then_some(())
    });
    is_full.await.unwrap();
    fs::remove_file(site.subject.files.join("closed")).unwrap();
    let has_failed = wait::until_true("the failed write", TIMEOUT, || {
        let log = fs::read_to_string(cluster.log(0)).unwrap();
        log.contains("could not renew a certificate")
    });
    has_failed.await.unwrap();
    fs::remove_file(filler).unwrap();
    site.until_issued().await;
    assert_eq!(site.runs(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs libfaketime, and waits for the clocks to be compared"]
async fn waits_grow_and_outlast_a_restart_but_not_a_wrong_clock() {
    let options = ClusterOptions {
        wrong_clocks: true,
        checks_outages: false,
        ..one_node()
    };
    let mut site = Site::start(options).await;
    site.let_ca_answer("emailProtection", 0);
    site.subject.ok(REQUEST).await;
    site.until_problem("waits 1 h").await;
    site.subject.cluster.set_clocks(HOUR).unwrap();
    site.until_problem("waits 6 h").await;
    site.subject.cluster.set_clocks(7 * HOUR + 60).unwrap();
    site.until_problem("waits 36 h").await;

    site.subject.cluster.set_clocks(0).unwrap();
    let intended = 36 * HOUR;
    let corrected = wait::until("the intended wait", TIMEOUT, || async {
        let left = site.next_attempt().await;
        (intended - 300..=intended + 60)
            .contains(&left)
            .then_some(())
    });
    corrected.await.unwrap();

    site.subject.cluster.stop(0).unwrap();
    site.subject.cluster.run(0).unwrap();
    site.let_leader_work("other").await;
    assert_eq!(site.runs(), 3);
}
