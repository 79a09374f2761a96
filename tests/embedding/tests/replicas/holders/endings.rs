//! A member's reports end with its membership, and so does its use of keys.

use holdfast_server::{
    client::{Report, Subject},
    node::Node,
};

use super::{
    holders, loader, name, open, replica, report_as_earlier_release, retire, run, transit, version,
    with_key,
};
use crate::site::{SECRET, Site, TIMEOUT, in_time, recover, refusal, start, until};

#[tokio::test]
async fn a_removal_ends_the_reports_of_that_member_and_its_encryption() {
    let site = Site::new(3);
    let [first, second, third] = with_key(&site).await;
    let (_staying, leaving) = (open(&first).await, open(&third).await);
    let text = leaving.encrypt(b"4711", b"").await.unwrap();
    let off = second.name().to_string();
    let client = first.client().with_timeout(TIMEOUT);
    let reporter = client.reporter(format!("{}/shop", third.name()));
    reporter.tell(Report::applied(Subject::config("shop/"), 1));
    reporter.tell(Report::rejected(Subject::config("mail/"), 1, 2, "invalid"));
    assert!(reporter.sent(TIMEOUT).await);
    drop(reporter);

    remove(&first, &third).await;
    in_time(third.wait()).await;
    let why = leaving.encrypt(b"late", b"").await.unwrap_err().to_string();
    assert!(why.contains("was removed"), "{why}");
    assert_eq!(leaving.decrypt(&text, b"").await.unwrap().expose(), b"4711");
    until("the end of its report", async || {
        holders(&first).await == [first.name().as_str()]
    })
    .await;
    let reports = async |prefix| client.fleet().list(prefix).await.unwrap().entries.len();
    assert_eq!(reports("shop/").await, 0);
    assert_eq!(reports("mail/").await, 1, "it names the last good state");

    report_as_earlier_release(&first, third.name().as_str()).await;
    report_as_earlier_release(&first, &off).await;
    transit(&first).rotate(&name(), "").await.unwrap();
    retire(&first, 1).await;
    assert!(holders(&first).await.contains(&off));
}

#[tokio::test]
async fn a_recovery_and_a_restore_end_the_reports_of_the_lost_members() {
    let (site, elsewhere) = (Site::new(2), Site::new(1));
    let [first, second] = with_key(&site).await;
    drop((open(&first).await, open(&second).await));
    assert_eq!(holders(&first).await.len(), 2);
    let backups = first.client().with_timeout(TIMEOUT).backups();
    let made = backups.create(Some(first.replica().id())).await.unwrap();
    let backup = first.dir().backups().join(made.backup.name);
    first.shutdown().await;
    drop(second);

    replica(&elsewhere, 0).restore(backup).await.unwrap();
    let survivor = replica(&site, 0).cluster(SECRET, &site.addresses[..1]);
    recover(&survivor).await;
    for (replica, remaining) in [(replica(&elsewhere, 0), 0), (survivor, 1)] {
        let node = start(replica).await;
        node.ready_within(TIMEOUT).await.unwrap();
        transit(&node).rotate(&name(), "").await.unwrap();
        retire(&node, 1).await;
        assert_eq!(holders(&node).await.len(), remaining);
    }
}

#[tokio::test]
async fn a_restored_member_with_the_same_name_takes_over_the_reports() {
    let site = Site::new(1);
    let [node] = with_key(&site).await;
    drop(open(&node).await);
    let made = node.client().backups().create(None).await.unwrap();
    let backup = site.dir(0).with_file_name("backup");
    std::fs::copy(node.dir().backups().join(made.backup.name), &backup).unwrap();
    drop(node);
    site.lose_folder(0);

    replica(&site, 0).restore(backup).await.unwrap();
    let [node] = run(&site).await;
    transit(&node).rotate(&name(), "").await.unwrap();
    retire(&node, 1).await;
    assert_eq!(holders(&node).await, [node.name().as_str()]);
}

#[tokio::test]
async fn a_replica_that_learns_of_its_removal_names_its_marked_version() {
    for (learns_at_start, has_own_cache) in [(true, true), (false, false)] {
        let site = Site::new(3);
        let [first, second, third] = with_key(&site).await;
        drop(open(&third).await);
        let id = third.replica().id();
        third.shutdown().await;
        let cluster = first.client().with_timeout(TIMEOUT).cluster();
        cluster.remove(id).await.unwrap();
        drop((first, second));

        let alone = start(replica(&site, 2)).await;
        let mut loader = loader(&alone);
        if has_own_cache {
            loader = loader.cache(site.dir(2).with_file_name("own"));
        }
        let key = loader.open().await.unwrap();
        assert_eq!(version(&key).await, 1);
        let mut messages = if learns_at_start {
            drop(alone);
            let _others: [Node; 2] = run(&site).await;
            vec![refusal(replica(&site, 2)).await]
        } else {
            let _others: [Node; 2] = run(&site).await;
            let stopped = in_time(alone.wait()).await;
            let refused = key.encrypt(b"late", b"").await.unwrap_err();
            drop(alone);
            vec![stopped.why, refused.to_string()]
        };
        // It still knows while no other replica answers.
        messages.push(refusal(replica(&site, 2)).await);
        for why in messages {
            assert!(why.contains("was removed"), "{why}");
            assert!(why.contains("version 1 of the key data"), "{why}");
        }
    }
}

#[tokio::test]
async fn a_replica_that_a_recovery_has_fenced_stops_encrypting() {
    let site = Site::new(2);
    let [first, second] = with_key(&site).await;
    drop(open(&second).await);
    first.shutdown().await;
    second.shutdown().await;
    let survivor = replica(&site, 0).cluster(SECRET, &site.addresses[..1]);
    recover(&survivor).await;

    let old = start(replica(&site, 1)).await;
    let key = open(&old).await;
    assert_eq!(version(&key).await, 1);
    let _survivor = start(survivor).await;
    in_time(old.wait()).await;
    let why = key.encrypt(b"late", b"").await.unwrap_err().to_string();
    assert!(why.contains("version 1 of the key data"), "{why}");
    assert!(!why.contains("kvd") && !why.contains("kvctl"), "{why}");
}

async fn remove(through: &Node, member: &Node) {
    let cluster = through.client().with_timeout(TIMEOUT).cluster();
    cluster.remove(member.replica().id()).await.unwrap();
}
