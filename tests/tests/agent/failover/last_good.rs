//! A bad value prevents no start, move or takeover.

use holdfast_tests::harness::{failover::Site, wait};

use super::{site, until};
use crate::TIMEOUT;

/// The check refuses the value `invalid`, and the service does not start with `fatal`.
const SETTINGS: &str = r#"needs = ["app"]
restarts = 0
[[set]]
name = "app"
folder = "@DIR@/app"
prefixes = ["app/"]
file = [{ path = "value", format = "raw", key = "app/value" }]
check.exec = ["grep", "-qv", "invalid", "{folder}/value"]
"#;
const SERVICE: &str =
    "grep -qv fatal app/current/value && cp app/current/value seen && exec sleep 100000";

/// The service has worked on the first of two nodes. The other agent has never run.
async fn worked_on_one_node() -> Site {
    let mut site = site(1, 2, "").await;
    for node in 0..2 {
        site.configure(node, SETTINGS, SERVICE).unwrap();
    }
    site.operator.ok("put app/value good").await;
    site.start(0).unwrap();
    site.until("a revision that works", |status| {
        status.to_string().contains("works on n1")
    })
    .await
    .unwrap();
    site
}

/// The service returns to the first node, which rejects the value for both.
async fn move_in_vain(site: &Site) {
    let value = |node: usize| site.agents[node].read("app/current/value");
    until("the bad value", || [value(0), value(1)] == ["fatal"; 2]).await;
    site.settled().await.unwrap();
    let moved = site.operator.run("service move web --to n2").await;
    moved.fails(1, &["the move to n2 has failed"]);
    until("the rejection", || value(1) == "good").await;
    site.settled().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_node_that_has_missed_the_good_value_takes_over_with_it() {
    let mut site = worked_on_one_node().await;
    site.operator.ok("put app/value invalid").await;
    site.start(1).unwrap();
    site.settled().await.unwrap();
    site.agents[0].kill();
    site.running_on(1).await.unwrap();
    assert_eq!(site.agents[1].read("seen"), "good");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_value_that_fails_a_move_is_rejected_for_all_nodes() {
    let mut site = worked_on_one_node().await;
    site.start_all().await.unwrap();
    let operator = &site.operator;
    operator.ok("put app/value fatal").await;
    move_in_vain(&site).await;
    operator.ok("service move web --to n2").await;
    assert_eq!(site.agents[1].read("seen"), "good");
    let finding = wait::until("a finding", TIMEOUT, || operator.finding("client-rejected"))
        .await
        .unwrap();
    assert!(
        finding["description"]
            .as_str()
            .unwrap()
            .contains("the service failed"),
        "{finding}"
    );

    operator.ok("put app/value better").await;
    until("the correction", || {
        site.agents[0].read("app/current/value") == "better"
    })
    .await;
    site.settled().await.unwrap();
    operator.ok("service move web --to n1").await;
    assert_eq!(site.agents[0].read("seen"), "better");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_typo_in_the_template_of_every_node_prevents_no_takeover() {
    let settings = SETTINGS.replace(
        r#"format = "raw", key = "app/value""#,
        r#"template = "value.j2""#,
    );
    for typo in ["{{ key('app/value') ", "fatal"] {
        let mut site = site(1, 2, "").await;
        for node in 0..2 {
            site.configure(node, &settings, SERVICE).unwrap();
            site.agents[node]
                .write("value.j2", "{{ key('app/value') }}")
                .unwrap();
        }
        site.operator.ok("put app/value good").await;
        site.start_all().await.unwrap();
        let record = || site.agents[1].read("state/records/app.json");
        until("the standby's good template", || {
            record().contains("good_templates")
        })
        .await;
        for agent in &site.agents {
            agent.write("value.j2", typo).unwrap();
        }
        site.operator.ok("put app/other 1").await;
        until("the typo", || {
            let standby = &site.agents[1];
            standby.log().contains("syntax error") || standby.read("app/current/value") == typo
        })
        .await;
        site.agents[0].kill();
        site.running_on(1).await.unwrap();
        assert_eq!(site.agents[1].read("seen"), "good");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_service_that_takes_none_of_its_files_moves_only_by_force() {
    let mut site = site(1, 2, "").await;
    for node in 0..2 {
        site.configure(node, &format!("{SETTINGS}hook.exec = ['false']"), SERVICE)
            .unwrap();
    }
    site.operator.ok("put app/value good").await;
    site.start_all().await.unwrap();
    let operator = &site.operator;
    operator.ok("put app/value other").await;
    let is_known = || async {
        operator
            .ok("get holdfast/services/web/agents/n1")
            .await
            .contains("\"app\"")
            .then_some(())
    };
    wait::until("the holder's report", TIMEOUT, is_known)
        .await
        .unwrap();
    operator
        .run("service move web")
        .await
        .fails(1, &["the hook of app fails", "--force"]);
    operator.ok("service move web --force").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_harmless_change_of_another_set_is_not_rejected_with_a_bad_one() {
    let mut site = site(1, 2, "").await;
    let extra = "[[set]]\nname = 'extra'\nfolder = '@DIR@/extra'\nprefixes = ['extra/']\n\
                 file = [{ path = 'value', format = 'raw', key = 'extra/value' }]";
    let settings = SETTINGS.replace(r#"["app"]"#, r#"["app", "extra"]"#) + extra;
    for node in 0..2 {
        site.configure(node, &settings, SERVICE).unwrap();
    }
    site.operator.ok("put app/value good").await;
    site.operator.ok("put extra/value old").await;
    site.start_all().await.unwrap();
    site.until("two revisions that work", |status| {
        status.to_string().matches("works on n1").count() == 2
    })
    .await
    .unwrap();
    site.operator.ok("put extra/value new").await;
    site.operator.ok("put app/value fatal").await;
    move_in_vain(&site).await;
    for agent in &site.agents {
        assert_eq!(agent.read("extra/current/value"), "new");
    }
}
