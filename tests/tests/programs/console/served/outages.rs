//! The console says what is down, and needs no restart afterwards.

use std::fs;

use super::{
    Browser, Company,
    provider::{Provider, sign_in},
    until,
};

/// Repeats it until the page has the text, because a cluster that has just recovered may elect once more.
fn sign_in_again(browser: &Browser, text: &str) {
    until(text, || {
        browser.open("/sign-in");
        browser.contains(text).then_some(())
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium and oidc-provider"]
async fn outages_of_the_provider_and_the_cluster_get_clear_pages() {
    let mut company = Company::start().await;
    let second = company.cluster.add_node().await.unwrap();
    let console = company.serve(0, &[]);
    let browser = Browser::start();
    console.enter(&browser);
    browser.expect("h2", "The sign-in provider does not respond");
    browser.check_layout("served-no-provider");

    let _provider = Provider::start(&company).await;
    let third = company.cluster.add_node().await.unwrap();
    company.cluster.wait_until_converged().await.unwrap();
    sign_in(&browser, &console, "bob");
    browser.expect("h1", "Overview");
    browser.follow("Apps");
    for node in [second, third] {
        company.cluster.kill(node);
    }
    browser.expect("#cluster", "No quorum");
    browser.follow("Overview");
    browser.expect(".badge", "No quorum");

    drop(console);
    let console = company.serve(0, &[]);
    console.enter(&browser);
    browser.expect("h2", "The cluster does not respond");
    browser.expect("[role=alert]", "certificate file");
    company.cluster.run(second).unwrap();
    let client = company
        .cluster
        .client_waiting(crate::console::TIMEOUT)
        .await;
    client.unwrap().put("back", "yes").await.unwrap();
    sign_in_again(&browser, "Overview");

    // The token outlasts the CA that it names.
    company.cluster.run(third).unwrap();
    company.cluster.wait_until_converged().await.unwrap();
    company.admin.ok("ca replace --yes").await;
    sign_in_again(&browser, "Overview");

    // A new token needs no restart.
    let token = company.admin.token("--sign-in --role shop").await;
    fs::write(company.file("token"), token).unwrap();
    sign_in_again(&browser, "cannot grant the role operator");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_renewed_https_certificate_is_served_without_a_restart() {
    let company = Company::start().await;
    let console = company.serve(0, &[]);
    let served = || {
        let mut stream = console.tls();
        stream.conn.complete_io(&mut stream.sock).unwrap();
        stream.conn.peer_certificates().unwrap()[0].clone()
    };
    let first = served();
    company.admin.ok("certificate renew console").await;
    until("the new certificate", || (served() != first).then_some(()));
}
