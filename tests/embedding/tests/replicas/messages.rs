//! A product shows errors and findings to its customers, who have no context and none of our tools.
//!
//! `tests/tests/programs/messages.rs` checks the texts that these tests do not cause.

use std::{fmt::Display, time::Duration};

use holdfast_server::client::{
    AlertReceiver, KeyRange, LockOptions, NodeId, ReceiverKind, Report, Subject, WatchOptions,
    certificates::IssueCertificate,
};

use crate::site::{RECOVERY_SECRET, Site, TIMEOUT, findings, free_address, start, until};

#[tokio::test]
async fn errors_without_a_quorum_and_after_a_stop_suit_a_customer() {
    let site = Site::new(2);
    let (survivor, lost) = tokio::join!(start(site.replica(0)), start(site.replica(1)));
    lost.ready_within(TIMEOUT).await.unwrap();
    lost.shutdown().await;
    until("the loss of the quorum", async || {
        !survivor.health().has_quorum()
    })
    .await;

    let client = survivor.client().with_timeout(Duration::from_secs(1));
    let errors = async || {
        let lock = LockOptions {
            wait: Some(Duration::ZERO),
            ..LockOptions::default()
        };
        let name = "data".parse().unwrap();
        [
            shown(client.get("color").await),
            shown(client.put("color", "red").await),
            shown(client.lock("job", lock).await),
            shown(client.secrets().reveal("password").await),
            shown(client.transit().rotate(&name, "").await),
        ]
    };
    let [read, ..] = errors().await;
    assert!(read.contains("majority"), "{read}");
    survivor.shutdown().await;
    let [read, ..] = errors().await;
    assert!(read.contains("stopped"), "{read}");
    let mut watch = client.watch(KeyRange::prefix("shop/"), WatchOptions::default());
    shown(watch.next().await);
}

#[tokio::test]
async fn refusals_keep_their_cause_and_lose_their_commands() {
    let site = Site::new(1);
    let node = start(site.replica(0)).await;
    let client = node.client().with_timeout(TIMEOUT);
    let secret = "hunter2".to_owned();
    let closed = shown(client.secrets().put("password", secret).await);
    assert!(closed.contains("create recovery shares"), "{closed}");
    assert!(closed.contains("`Embedded::recovery_secret`"), "{closed}");
    let denied = shown(client.secrets().reveal("password").await);
    assert!(denied.contains("may not reveal"), "{denied}");
    node.shutdown().await;

    let node = start(site.replica(0).recovery_secret(RECOVERY_SECRET)).await;
    let client = node.client().with_timeout(TIMEOUT);
    let (key, certificate) = ("data".parse().unwrap(), "web".parse().unwrap());
    let nameless = IssueCertificate::default();
    client.put("color", "red").await.unwrap();
    for (error, cause) in [
        (
            shown(client.secrets().reveal("color").await),
            "not a secret",
        ),
        (
            shown(client.access().remove_role("ops").await),
            "no role ops",
        ),
        (
            shown(client.cluster().promote(NodeId(99)).await),
            "no member",
        ),
        (
            shown(client.transit().rotate(&key, "").await),
            "no key data",
        ),
        (
            shown(client.put("holdfast/transit/data/versions/1", 1).await),
            "named keys",
        ),
        (
            shown(
                client
                    .certificates()
                    .create_if_absent(&certificate, nameless)
                    .await,
            ),
            "add a host name",
        ),
        (
            shown(client.backups().fetch(node.replica().id(), "absent").await),
            "no backup",
        ),
    ] {
        assert!(error.contains(cause), "{error}");
    }

    let own_text = client.secrets().reveal("kvctl/a; see kvd").await;
    let own_text = own_text.err().unwrap().to_string();
    assert!(own_text.contains("kvctl/a; see kvd"), "{own_text}");
}

#[tokio::test]
async fn a_finding_quotes_a_client_without_its_commands() {
    let site = Site::new(1);
    let node = start(site.replica(0)).await;
    let client = node.client().with_timeout(TIMEOUT);
    let reporter = client.reporter("shop");
    let detail = "the port is missing; see `kvctl fleet`";
    reporter.tell(Report::rejected(Subject::config("shop/"), 0, 1, detail));
    assert!(reporter.sent(TIMEOUT).await);
    until("the finding", async || {
        let rejected = findings(&node, "client-rejected").await;
        rejected.contains("the port is missing")
    })
    .await;
    for finding in client.cluster().health().await.unwrap().findings {
        assert_suits_a_customer(&finding.description);
    }
}

/// The workspace turns the feature on, and `.ci/libraries` runs this test without it.
#[tokio::test]
async fn only_a_replica_that_can_send_alerts_misses_a_receiver() {
    let site = Site::new(1);
    let node = start(site.replica(0)).await;
    let client = node.client().with_timeout(TIMEOUT);
    client.put("color", "red").await.unwrap();
    let misses_receiver = !findings(&node, "alert-no-receiver").await.is_empty();

    let (alerts, name) = (client.alerts(), "pager".parse().unwrap());
    let url = format!("http://{}/", free_address());
    let receiver = AlertReceiver::new(ReceiverKind::Webhook, url);
    alerts.set_receiver(&name, &receiver).await.unwrap();
    let problem = alerts.test(&name).await.unwrap().remove(0).problem.unwrap();
    assert_eq!(misses_receiver, !problem.contains("the feature `alerts`"));
}

/// The message of a call that must fail, after checking it.
fn shown<T>(result: Result<T, impl Display>) -> String {
    let message = result.err().unwrap().to_string();
    eprintln!("{message}");
    assert_suits_a_customer(&message);
    message
}

fn assert_suits_a_customer(message: &str) {
    for word in [
        "context", "endpoint", "channel", "kvctl", "kvd", "kvagent", " --",
    ] {
        assert!(!message.contains(word), "{message}");
    }
}
