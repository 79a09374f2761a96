//! Certificates that the cluster obtains and renews itself.

use std::fs;

use holdfast_proto::v1::{Intent, SecretDestroyRequest, secrets_client::SecretsClient};
use holdfast_tests::etcd::Endpoints;
use holdfast_tests::harness::{
    program::{kvctl, kvctl_json},
    wait,
};
use serde_json::Value as Json;

use super::{Subject, TIMEOUT, joined};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs openssl"]
async fn issued_certificate_is_renewed_by_whichever_node_leads() {
    let mut subject = Subject::start(3).await;
    let issue = [
        "certificate",
        "issue",
        "shop",
        "--dns",
        "shop.example",
        "--ip",
        "10.0.0.7",
        "--valid",
        "12s",
    ];
    kvctl(&subject.context, &issue).await.success();
    let serial = |shown: &Json| shown["certificate"]["serial"].as_str().unwrap().to_owned();
    let mut last = serial(&subject.show("shop").await);
    for _ in 0..2 {
        let context = &subject.context;
        let leader = wait::until("a leader", TIMEOUT, || async {
            let status = kvctl(context, &["-o", "json", "status"]).await;
            let status: Json = serde_json::from_str(&status.stdout).ok()?;
            let mut members = status["members"].as_array()?.iter();
            let leader = members.find(|member| member["leader"] == true)?;
            Some(leader["name"].as_str()?.to_owned())
        });
        let leader = leader.await.unwrap();
        let place = (0..3)
            .find(|place| subject.cluster.name(*place) == leader)
            .unwrap();
        subject.cluster.kill(place);
        subject.context = subject
            .cluster
            .context_file_through((place + 1) % 3)
            .unwrap();
        let (context, before) = (&subject.context, &last);
        let renewed = wait::until("a renewal", TIMEOUT, || async {
            let shown = kvctl(context, &["-o", "json", "certificate", "show", "shop"]).await;
            let shown: Json = serde_json::from_str(&shown.stdout).ok()?;
            Some(serial(&shown)).filter(|now| now != before)
        });
        last = renewed.await.unwrap();
        subject.cluster.run(place).unwrap();
    }
    let export = |name| ["certificate", "export", name];
    for (name, file) in [("shop", "shop.pem"), ("service-ca", "ca.pem")] {
        let pem = kvctl(&subject.context, &export(name)).await.success();
        fs::write(subject.files.join(file), pem).unwrap();
    }
    subject
        .openssl("verify -purpose sslserver -verify_hostname shop.example -CAfile ca.pem shop.pem");
}

/// Another CA, reached by a command on every node.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs openssl"]
async fn command_of_the_nodes_obtains_and_renews_certificates() {
    let subject = Subject::start(1).await;
    subject.create_chain();
    let files = subject.files.to_str().unwrap();
    let script = format!(
        "#!/bin/sh\ncd {files} && test -e allowed && openssl x509 -req -CA root.crt -CAkey root.key \\\n\
         -CAcreateserial -days 20 -extfile leaf.ext && echo $HOLDFAST_CERTIFICATE >> asked\n"
    );
    fs::write(subject.files.join("issue"), script).unwrap();
    let issuers = format!("[corporate]\nexec = [\"/bin/sh\", \"{files}/issue\"]\n");
    fs::write(
        subject.cluster.dir(0).join("certificate-issuers.toml"),
        issuers,
    )
    .unwrap();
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
    let context = &subject.context;
    let shown = |what: &'static str, field: fn(&Json) -> bool| {
        wait::until(what, TIMEOUT, move || async move {
            let shown = kvctl_json(context, &["certificate", "show", "shop"]).await;
            Some(shown).filter(field)
        })
    };
    let failed = shown("a reported problem", |shown| !shown["problem"].is_null())
        .await
        .unwrap();
    let problem = failed["problem"].as_str().unwrap();
    assert!(
        problem.starts_with("the issuer corporate failed"),
        "{problem}"
    );
    let status = kvctl_json(context, &["status"]).await;
    assert!(
        status["notices"]
            .to_string()
            .contains("shop could not be renewed"),
        "{status}"
    );
    fs::write(subject.files.join("allowed"), "").unwrap();
    let issued = shown("a certificate", |shown| !shown["certificate"].is_null())
        .await
        .unwrap();
    assert_eq!(
        (&issued["problem"], &issued["signing_request"]),
        (&Json::Null, &Json::Null)
    );
    assert_eq!(issued["certificate"]["issuer"], "CN=Root");
    assert_eq!(
        fs::read_to_string(subject.files.join("asked")).unwrap(),
        "shop\n"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs openssl"]
async fn service_ca_signs_while_clients_trust_further_cas() {
    let subject = Subject::start(1).await;
    subject.create_chain();
    let issue = |name| ["certificate", "issue", name, "--dns", "shop.example"];
    kvctl(&subject.context, &issue("first")).await.success();
    let export = ["certificate", "export", "service-ca"];
    let ca = kvctl(&subject.context, &export).await.success();
    fs::write(subject.files.join("ca.crt"), ca).unwrap();
    joined(&subject.files, &["ca.crt", "root.crt"], "both.crt");
    let (key, both) = (
        "certificates/service-ca/certificate",
        subject.path("both.crt"),
    );
    kvctl(&subject.context, &["put", key, "--file", &both])
        .await
        .success();
    kvctl(&subject.context, &issue("second")).await.success();
    let issuer = async |name| subject.show(name).await["certificate"]["issuer"].clone();
    assert_eq!(issuer("first").await, issuer("second").await);
    assert_eq!(issuer("first").await, issuer("service-ca").await);

    // Another CA takes over. Clients go on trusting what the first one signed.
    let (root, root_key) = (subject.path("root.crt"), subject.path("root.key"));
    let next = ["--purpose", "ca", "--file", &root, "--file", &root_key];
    subject.import("service-ca", &next).await.success();
    kvctl(&subject.context, &issue("third")).await.success();
    assert_eq!(issuer("third").await, "CN=Root");
    let trusted = kvctl(&subject.context, &export).await.success();
    fs::write(subject.files.join("trusted.crt"), trusted).unwrap();
    for name in ["first", "third"] {
        let leaf = kvctl(&subject.context, &["certificate", "export", name]).await;
        fs::write(subject.files.join("leaf.pem"), leaf.success()).unwrap();
        subject.openssl("verify -CAfile trusted.crt leaf.pem");
    }

    // Without a usable CA, nothing is issued and nothing is replaced.
    let before = kvctl(&subject.context, &["get", key]).await.success();
    kvctl(&subject.context, &["put", key, "damaged"])
        .await
        .fails(1, &["would break"]);
    let destroy = ["secret", "destroy", "certificates/service-ca/key", "--yes"];
    kvctl(&subject.context, &destroy)
        .await
        .fails(1, &["needs this key"]);
    let native = Endpoints {
        urls: vec![format!("https://{}", subject.cluster.address(0))],
        certificates: subject.cluster.context().ok(),
    };
    let request = SecretDestroyRequest {
        key: destroy[2].into(),
        intent: Intent::Deliberate.into(),
        ..SecretDestroyRequest::default()
    };
    let mut secrets = SecretsClient::new(native.channel(0).await.unwrap());
    secrets.destroy(request).await.unwrap();
    kvctl(&subject.context, &issue("fourth"))
        .await
        .fails(1, &["no private key"]);
    assert_eq!(
        kvctl(&subject.context, &["get", key]).await.success(),
        before
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deleted_certificate_does_not_return_with_a_late_answer() {
    let subject = Subject::start(1).await;
    let files = subject.files.to_str().unwrap();
    let script =
        format!("touch {files}/asked; while ! test -e {files}/go; do sleep 0.05; done; echo late");
    let issuers = format!("[slow]\nexec = [\"sh\", \"-c\", \"{script}\"]\n");
    let folder = subject.cluster.dir(0);
    fs::write(folder.join("certificate-issuers.toml"), issuers).unwrap();
    let request = [
        "certificate",
        "request",
        "shop",
        "--dns",
        "shop.example",
        "--issuer",
        "slow",
    ];
    kvctl(&subject.context, &request).await.success();
    let asked = subject.files.join("asked");
    wait::until_true("the command", TIMEOUT, || asked.exists())
        .await
        .unwrap();
    kvctl(
        &subject.context,
        &["certificate", "destroy", "shop", "--yes"],
    )
    .await
    .success();
    fs::write(subject.files.join("go"), "").unwrap();
    let log = subject.cluster.log(0);
    wait::until_true("the answer", TIMEOUT, || {
        fs::read_to_string(&log)
            .unwrap()
            .contains("dropped the answer to an earlier signing request")
    })
    .await
    .unwrap();
    let put = ["put", "after", "the answer"];
    kvctl(&subject.context, &put).await.success();
    let left = kvctl_json(&subject.context, &["list", "certificates/shop/"]).await;
    assert_eq!(left["count"], 0, "{left}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_issuer_that_prints_nothing_has_not_answered() {
    let subject = Subject::start(1).await;
    let file = subject.cluster.dir(0).join("certificate-issuers.toml");
    fs::write(file, "[mute]\nexec = ['sh', '-c', 'cat >/dev/null']\n").unwrap();
    subject
        .ok("certificate request shop --dns shop.example --issuer mute")
        .await;
    let finding = subject.finding("certificate-not-renewed", "shop").await;
    assert!(
        finding.contains("has printed nothing") && !finding.contains("next attempt"),
        "{finding}"
    );
}
