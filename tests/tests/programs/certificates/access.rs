//! Who chooses the names in a certificate of the service CA.

use std::{fs, path::PathBuf};

use holdfast_tests::harness::{
    program::{kvctl, kvctl_json},
    wait,
};
use serde_json::Value as Json;

use super::{Subject, TIMEOUT};

/// A client that may write one certificate, but not issue.
async fn clerk(subject: &Subject) -> PathBuf {
    let rule = "read,write,delete,reveal:certificates/shop/";
    let folder = subject.path("clerk");
    for arguments in [
        &["role", "set", "clerk", "--allow", rule][..],
        &[
            "identity", "issue", "clerk", "--role", "clerk", "--out", &folder,
        ],
    ] {
        kvctl(&subject.context, arguments).await.success();
    }
    PathBuf::from(folder).join("clerk.toml")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn changed_settings_are_not_renewed_without_the_right_to_issue() {
    let subject = Subject::start(1).await;
    let issue = [
        "certificate",
        "issue",
        "shop",
        "--dns",
        "shop.example",
        "--valid",
        "12s",
    ];
    kvctl(&subject.context, &issue).await.success();
    let clerk = clerk(&subject).await;
    let renew = ["certificate", "renew", "shop"];
    kvctl(&clerk, &renew).await.success();

    let settings = kvctl(&clerk, &["get", "certificates/shop/settings"]).await;
    let settings = settings.success().replace("shop.example", "bank.example");
    let key = "certificates/shop/settings";
    let put = ["put", key, settings.trim(), "--type", "json"];
    kvctl(&clerk, &put).await.success();
    let refusal = [key, "was changed since shop was issued"];
    kvctl(&clerk, &renew).await.fails(1, &refusal);
    kvctl(&clerk, &issue)
        .await
        .fails(1, &["client/clerk may not write"]);
    let request = [
        "certificate",
        "request",
        "shop",
        "--dns",
        "bank.example",
        "--issuer",
        "corporate",
    ];
    kvctl(&clerk, &request)
        .await
        .fails(1, &["client/clerk may not write"]);

    let shown = |what: &'static str, is: fn(&Json) -> bool| {
        let context = &subject.context;
        wait::until(what, TIMEOUT, move || async move {
            let shown = kvctl_json(context, &["certificate", "show", "shop"]).await;
            Some(shown).filter(is)
        })
    };
    let reported = shown("the refusal", |shown| !shown["problem"].is_null()).await;
    let reported = reported.unwrap();
    assert!(
        reported["problem"].as_str().unwrap().contains(key),
        "{reported}"
    );
    assert_eq!(reported["certificate"]["names"][0], "shop.example");

    // An administrator who repeats the command without names must not use the changed ones.
    let again = ["certificate", "issue", "shop"];
    kvctl(&subject.context, &again).await.fails(1, &["--dns"]);
    kvctl(&subject.context, &issue).await.success();
    let serial = subject.show("shop").await["certificate"]["serial"].clone();
    let renewed = wait::until("the next renewal", TIMEOUT, || async {
        let shown = subject.show("shop").await;
        Some(shown).filter(|shown| shown["certificate"]["serial"] != serial)
    });
    assert_eq!(renewed.await.unwrap()["problem"], Json::Null);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn changed_signing_request_is_not_given_to_the_command_of_the_nodes() {
    let subject = Subject::start(1).await;
    let clerk = clerk(&subject).await;
    let asked = subject.path("asked");
    let issuers = format!("[corporate]\nexec = [\"sh\", \"-c\", \"cat >> {asked}; exit 1\"]\n");
    let folder = subject.cluster.dir(0);
    fs::write(folder.join("certificate-issuers.toml"), issuers).unwrap();
    let request = [
        "certificate",
        "request",
        "shop",
        "--dns",
        "shop.example",
        "--issuer",
        "corporate",
    ];
    kvctl(&subject.context, &request).await.success();
    wait::until("a call", TIMEOUT, || async { fs::read(&asked).ok() })
        .await
        .unwrap();
    let other = ["put", "certificates/shop/request", "another request"];
    kvctl(&clerk, &other).await.success();
    let replaced = wait::until("a request of the leader", TIMEOUT, || async {
        let request = subject.show("shop").await["signing_request"].to_string();
        request.contains("CERTIFICATE REQUEST").then_some(())
    });
    replaced.await.unwrap();
    assert!(!fs::read_to_string(&asked).unwrap().contains("another"));
}
