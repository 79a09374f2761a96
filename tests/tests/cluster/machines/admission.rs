//! A machine whose name is taken waits until an administrator decides.

use std::{path::Path, time::Duration};

use holdfast_client::{
    Client, ClientKey,
    identity::{Enrolment, EnrolmentError},
};
use holdfast_tests::{
    harness::{Agent, wait},
    operator::Operator,
    recovery,
};
use serde_json::Value as Json;

use super::{TIMEOUT, backdate, start};

const YEAR: Duration = Duration::from_secs(365 * 24 * 60 * 60);

async fn until(what: &str, is_so: impl FnMut() -> bool) {
    wait::until_true(what, TIMEOUT, is_so).await.unwrap();
}

async fn waiting(admin: &Operator) -> Vec<Json> {
    let listed = admin.json("identity waiting").await;
    listed["waiting"].as_array().unwrap().clone()
}

fn machine(token: &str, name: &str) -> (Enrolment, ClientKey) {
    (
        Enrolment::new(token).unwrap().with_name(name),
        ClientKey::generate(),
    )
}

/// Returns the advice.
async fn waits((enrolment, key): &(Enrolment, ClientKey)) -> String {
    match enrolment.request(key).await {
        Err(EnrolmentError::Waiting(advice)) => advice,
        other => panic!("{other:?}"),
    }
}

async fn connect((enrolment, key): &(Enrolment, ClientKey)) -> Client {
    let enrolled = enrolment.request(key).await.unwrap();
    Client::connect(&enrolled.context).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_admitted_machine_replaces_its_predecessor_and_never_reveals_its_keys() {
    let (cluster, admin) = start(1).await;
    recovery::set_up(&admin.context, &cluster.folder().join("shares"))
        .await
        .unwrap();
    let token = admin
        .token("--role machine --role revealer --name pc-*")
        .await;
    let old = admin
        .create(&format!("enroll --token {token} --name pc-1"))
        .await;
    old.ok("secret generate escrow/pc-1/disk/a").await;
    old.ok("secret get escrow/pc-1/disk/a").await;

    let token = admin.token("--role machine --name pc-*").await;
    let (new, rival) = (machine(&token, "PC-1"), machine(&token, "pc-1"));
    let advice = waits(&new).await;
    assert_eq!(advice, waits(&new).await);
    let listed = waiting(&admin).await;
    assert_eq!(listed.len(), 1);
    assert_eq!(listed[0]["identity"], "client/pc-1");
    assert_eq!(listed[0]["cause"], "name-taken");
    assert!(listed[0]["address"].as_str().unwrap().starts_with("127."));
    old.ok("list escrow/pc-1/").await;

    waits(&rival).await;
    admin
        .run("identity admit pc-1")
        .await
        .fails(1, &["2 machines", "--key"]);
    let key = waiting(&admin).await[1]["key"].as_str().unwrap().to_owned();
    admin.ok(&format!("identity reject pc-1 --key {key}")).await;
    // Neither the wait nor the admission depends on what becomes of the token's uses.
    connect(&machine(&token, "pc-2")).await;
    waits(&new).await;
    admin
        .ok(advice
            .split('`')
            .nth(1)
            .unwrap()
            .trim_start_matches("kvctl "))
        .await;

    old.run("list escrow/pc-1/").await.fails(1, &["revoked"]);
    assert_eq!(new.0.request(&new.1).await.unwrap().identity, "client/pc-1");
    let new = connect(&new).await;
    new.put("escrow/pc-1/note", "x").await.unwrap();
    let denied = new
        .secrets()
        .reveal("escrow/pc-1/disk/a")
        .await
        .unwrap_err();
    assert!(denied.to_string().contains("replaced-machine"), "{denied}");
    let rejected = rival.0.request(&rival.1).await.unwrap_err();
    assert!(
        matches!(&rejected, EnrolmentError::Refused(why) if why.contains("rejected")),
        "{rejected}"
    );
    assert!(waiting(&admin).await.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_replaces_only_enrolled_machines_without_other_roles() {
    let (_cluster, admin) = start(1).await;
    let created = admin
        .json("identity token --role machine --uses 9 --replace")
        .await;
    let token = created["token"].as_str().unwrap();
    let old = connect(&machine(token, "pc")).await;
    let new = connect(&machine(token, "pc")).await;
    new.put("escrow/pc/a", "x").await.unwrap();
    assert!(
        old.get("escrow/pc/a")
            .await
            .unwrap_err()
            .to_string()
            .contains("revoked")
    );
    admin.ok("grant add pc revealer").await;
    let decision = admin.run("can pc reveal escrow/pc/a").await;
    assert!(decision.stdout.contains("replaced-machine"), "{decision:?}");

    admin.create("identity issue service --role machine").await;
    for name in ["pc", "Admin", "service", "pc", "pc", "pc"] {
        waits(&machine(token, name)).await;
    }
    assert!(waits(&machine(token, "pc")).await.contains("4 others"));
    assert_eq!(waiting(&admin).await.len(), 6);
    new.get("escrow/pc/a").await.unwrap();
    let finding = wait::until("a finding", TIMEOUT, || admin.finding("machine-waiting"));
    assert!(
        finding
            .await
            .unwrap()
            .to_string()
            .contains("admin, service")
    );

    admin
        .ok(&format!(
            "identity token revoke {}",
            created["id"].as_str().unwrap()
        ))
        .await;
    admin
        .run("identity admit service")
        .await
        .fails(1, &["revoked"]);
    admin.ok("identity revoke pc --yes").await;
    assert_eq!(waiting(&admin).await.len(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_certificate_past_its_grace_period_continues_after_an_admission_or_with_a_token() {
    let (cluster, admin) = start(1).await;
    let laptop = async |name: &str| {
        // Only its files are needed.
        let laptop = admin.create("identity issue files").await;
        admin.ok(&format!("grant add {name} reader")).await;
        backdate(&laptop.context, &cluster, name, 2 * YEAR, YEAR);
        laptop
            .run("list")
            .await
            .fails(1, &[&format!("kvctl identity admit {name}")]);
        laptop
    };
    let (admitted, stolen) = (laptop("a").await, laptop("b").await);
    assert_eq!(waiting(&admin).await[0]["cause"], "expired");
    admin.ok("identity admit a").await;
    admitted.ok("list").await;
    admin.ok("identity revoke b --certificate all --yes").await;
    stolen.run("list").await.fails(1, &["revoked"]);

    let enrolled = laptop("c").await;
    let token = Enrolment::new(&admin.token("--role reader --name c").await).unwrap();
    assert!(
        token
            .renew_context(&admitted.context)
            .await
            .unwrap()
            .is_none()
    );
    token
        .renew_context(&enrolled.context)
        .await
        .unwrap()
        .unwrap();
    enrolled.ok("list").await;
    assert!(waiting(&admin).await.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_agent_waits_for_its_admission_over_restarts_and_takes_a_new_token_after_its_expiry() {
    let (cluster, admin) = start(1).await;
    admin.ok("grant add pc reader").await;
    admin.ok("put app/a first").await;
    let mut agent = Agent::new(&cluster, "pc", "").unwrap();
    let settings = "[enroll]\ntoken_file = \"token\"\nname = \"pc\"\n\
        [[set]]\nname = \"app\"\nfolder = \"out\"\nprefixes = [\"app/\"]\nsettle = \"10ms\"\n\
        [[set.file]]\npath = \"a\"\nformat = \"raw\"\nkey = \"app/a\"\n";
    agent
        .set(Path::new("identity/context.toml"), settings)
        .unwrap();
    agent
        .write("token", &admin.token("--role reader").await)
        .unwrap();
    for starts in 1..=2 {
        agent.start().unwrap();
        until("advice", || {
            agent.log().matches("kvctl identity admit pc").count() == starts
        })
        .await;
    }
    // It has kept its key, or else two would wait.
    admin.ok("identity admit pc").await;
    until("the file", || agent.read("out/current/a") == "first").await;

    agent.kill();
    backdate(
        &agent.join("identity/context.toml"),
        &cluster,
        "pc",
        2 * YEAR,
        YEAR,
    );
    admin.ok("put app/a second").await;
    agent.start().unwrap();
    until("a refusal", || agent.log().contains("was not renewed")).await;
    agent
        .write("token", &admin.token("--role reader --name pc").await)
        .unwrap();
    until("the change", || agent.read("out/current/a") == "second").await;
}
