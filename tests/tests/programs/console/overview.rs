//! The overview follows the cluster without being reloaded.

use super::{Subject, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium"]
async fn open_page_shows_traffic_and_failures() {
    let mut subject = Subject::start(3).await;
    let browser = &subject.browser;
    browser.follow("Overview");
    browser.expect("#summary", "3 of 3");
    browser.expect("#nodes", "leader");
    for number in 0..50 {
        subject.client.put("counter", number).await.unwrap();
        subject.client.get("counter").await.unwrap();
    }
    browser.wait("[...document.querySelectorAll('.chart svg')].filter(chart => chart.ariaLabel != 'Peak: 0').length == 2");

    let leader = subject.cluster.leader(&subject.client).await.unwrap();
    subject.cluster.kill(leader);
    browser.expect("#nodes", "down");
    browser.expect("#findings", "node-down");
    browser.expect("#findings code", "restart the program");
    browser.check_layout("overview");

    subject.cluster.kill((leader + 1) % 3);
    browser.expect("#summary", "No quorum");
    subject.cluster.kill_all();
    browser.expect("#summary", "Unknown");
    assert!(!browser.contains(" of 3") && !browser.contains("Nothing needs attention"));
    subject.cluster.repair().unwrap();
    browser.expect("#summary", "3 of 3");
    until("audit records of all nodes", || {
        browser.open("audit?search=tail");
        (0..3)
            .all(|node| browser.contains(&format!("{} #", subject.cluster.name(node))))
            .then_some(())
    });
    browser.follow("Overview");
    subject.console.process.kill();
    browser.expect("#failure", "The console does not respond");
}
