//! Services that fail over.

use holdfast_tests::harness::Agent;

use super::{HTML, Subject, TIMEOUT, wait};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs Chromium"]
async fn a_service_is_moved_and_shows_why() {
    let subject = Subject::start(1).await;
    let browser = &subject.browser;
    let settings = "[[service]]\nname = 'web'\nexec = ['sleep', '1000']";
    let mut agents = ["n1", "n2"].map(|node| {
        Agent::on_node(&subject.cluster, &format!("agent-{node}"), node, settings).unwrap()
    });
    browser.open("services");
    for (agent, shown) in agents.iter_mut().zip(["running", "n2"]) {
        agent.start().unwrap();
        browser.expect("#services", shown);
    }
    browser.check_layout("services");
    browser.follow("web");
    browser.fill("note", HTML);
    browser.follow("Move");
    browser.expect("#service", "running on n2");
    browser.expect(
        "#service",
        &format!("moved from n1 to n2: on request ({HTML})"),
    );
    assert_eq!(browser.count("#injected"), 0);
    browser.check_layout("service");
    browser.follow("Pause");
    browser.expect("[role=status]", "paused on n2");
    agents.iter_mut().for_each(Agent::kill);
    wait::until_true("the end of the guard", TIMEOUT, || {
        !agents[1].has_programs()
    })
    .await
    .unwrap();
}
