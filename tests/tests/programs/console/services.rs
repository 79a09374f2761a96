//! Services that fail over.

use holdfast_tests::harness::Agent;

use super::{HTML, Subject, TIMEOUT, browser::ENTER, wait};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium"]
async fn a_service_is_moved_and_shows_why() {
    let subject = Subject::start(1).await;
    let browser = &subject.browser;
    let settings = "[[service]]\nname = 'web'\nexec = ['sleep', '1000']";
    let mut agents = ["n1", "n2"].map(|node| {
        Agent::on_node(&subject.cluster, &format!("agent-{node}"), node, settings).unwrap()
    });
    browser.open("services");
    for (agent, shown) in agents.iter_mut().zip(["at risk", "n2"]) {
        agent.start().unwrap();
        browser.expect("#services", shown);
    }
    browser.check_layout("services");
    browser.follow("web");
    browser.expect("#state", "could take over now");
    browser.fill("note", HTML);
    // The person answers each question with no.
    browser.evaluate("window.asked = [], window.confirm = (question) => !asked.push(question)");
    browser.evaluate("document.querySelector('[name=note]').focus()");
    browser.press(&ENTER.to_string());
    browser.click("Stop");
    browser.wait(
        "asked.length == 2 && asked[0].startsWith('Move web') && asked[1].startsWith('Stop web')",
    );
    assert!(
        subject
            .kvctl("service status web")
            .await
            .contains("running on n1")
    );

    // A colleague is faster.
    browser.evaluate("window.confirm = () => true");
    browser.hold_refresh();
    subject.kvctl("service pause web").await;
    browser.click("Move");
    browser.expect("#notice", "nothing was done");
    subject.kvctl("service resume web").await;
    browser.follow("Move");
    browser.expect("#service", "runs on n2");
    browser.expect(
        "#state",
        &format!("moved from n1 to n2: on request ({HTML})"),
    );
    assert_eq!(browser.count("#injected"), 0);
    browser.check_layout("service");
    browser.follow("Pause");
    browser.expect("[role=status]", "asked to pause web");
    browser.expect("#service", "kvctl service resume web");
    browser.evaluate("window.confirm = () => true");
    browser.follow("Stop");
    browser.expect("#service .badge", "stopped");
    browser.open("services-show?name=web");
    browser.expect("#buttons", "Start");
    agents.iter_mut().for_each(Agent::kill);
    wait::until_true("the end of the guard", TIMEOUT, || {
        !agents[1].has_programs()
    })
    .await
    .unwrap();
}
