//! Pages stay small with 100,000 keys, and nightly with 1,000,000.

use holdfast_client::{Key, Operation, Transaction};

use super::{Subject, browser::ENTER};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium"]
async fn many_keys_are_paged_and_searched() {
    let subject = Subject::start(1).await;
    let Subject {
        browser, client, ..
    } = &subject;
    let keys = if holdfast_tests::nightly::is_on() {
        1_000_000
    } else {
        100_000
    };
    for first in (0..keys).step_by(500) {
        let puts = (first..first + 500).map(|number: u32| {
            Operation::put(&Key::try_from(format!("many/{number:07}")).unwrap(), number)
        });
        client
            .transact(puts.fold(Transaction::new(), Transaction::then), "")
            .await
            .unwrap();
    }
    // The first possible key after the folder.
    client.put("many0", "a Needle").await.unwrap();
    let report = |what: &str| {
        let time = browser.evaluate("Math.round(performance.now())");
        let memory = subject.console.process.resident_bytes().unwrap() >> 20;
        eprintln!("{keys} keys, {what}: {time} ms, {memory} MiB");
    };

    browser.follow("Settings");
    browser.expect("td", "many0");
    report("root");
    assert_eq!(browser.count("tbody tr"), 2);
    browser.follow("many/");
    report("folder");
    assert_eq!(browser.count("tbody tr"), 100);
    browser.follow("Next page");
    browser.expect("tr:first-child", "0000100");

    browser.follow("Settings");
    browser.press(&format!("/needle{ENTER}"));
    browser.wait("location.search.includes('needle')");
    browser.expect("td", "a Needle");
    report("search");
    assert_eq!(browser.count("tbody tr, [rel=next]"), 1);
    let first = browser.evaluate("fetch(location).then(response => response.text())");
    assert!(
        !first.as_str().unwrap().contains("a Needle"),
        "one request has read all keys"
    );
}
