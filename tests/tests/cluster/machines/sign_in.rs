//! A console signs people in with a token, and reaches no other identity.

use std::time::{Duration, SystemTime};

use holdfast_client::{
    Client, ClientKey, Context,
    identity::{Enrolment, EnrolmentError},
};
use holdfast_tests::{harness::wait, operator::Operator};

use super::{TIMEOUT, start};

async fn token(admin: &Operator) -> Enrolment {
    let token = admin.token("--sign-in --role reader --role operator").await;
    Enrolment::new(&token).unwrap()
}

async fn sign_in(
    console: &Enrolment,
    name: &str,
    subject: &str,
    roles: &str,
) -> Result<Client, EnrolmentError> {
    let roles: Vec<String> = roles.split_whitespace().map(From::from).collect();
    let enrolled = console.sign_in(name, subject, &roles).await?;
    Ok(Client::connect(&enrolled.context).await.unwrap())
}

#[track_caller]
fn fails<T>(result: Result<T, impl ToString>, words: &str) {
    let error = result.err().expect("an error").to_string();
    assert!(error.contains(words), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_sign_in_replaces_the_roles_and_a_sign_out_ends_one_session() {
    let (_cluster, admin) = start(1).await;
    let (console, second) = (token(&admin).await, token(&admin).await);
    let first = sign_in(&console, "Alice", "idp 1", "operator")
        .await
        .unwrap();
    first.put("a", "x").await.unwrap();
    assert!(first.certificate_expiry().unwrap() <= SystemTime::now() + Duration::from_secs(3600));
    let other = sign_in(&second, "alice", "idp 1", "reader").await.unwrap();
    fails(first.put("a", "y").await, "client/sso.alice may not write");

    first.access().sign_out().await.unwrap();
    first.access().sign_out().await.unwrap();
    fails(first.get("a").await, "revoked");
    // More than the list of certificates holds.
    for _ in 0..66 {
        let session = sign_in(&console, "alice", "idp 1", "reader").await.unwrap();
        session.access().sign_out().await.unwrap();
    }
    fails(first.get("a").await, "revoked");
    other.get("a").await.unwrap();
    let findings = admin.run("check -o json").await.stdout + &admin.ok("fleet").await;
    assert!(!findings.contains("sso."), "{findings}");

    fails(sign_in(&console, "alice", "idp 2", "").await, "no role");
    other.get("a").await.unwrap();
    fails(sign_in(&console, "alice", "idp 1", "").await, "no role");
    fails(other.get("a").await, "may not");
    fails(sign_in(&console, "stranger", "idp 3", "").await, "no role");
    assert!(!admin.ok("identity list").await.contains("stranger"));

    fails(
        sign_in(&console, "alice", "idp 2", "reader").await,
        "kvctl identity admit sso.alice",
    );
    admin.ok("identity admit sso.alice").await;
    sign_in(&console, "alice", "idp 2", "reader").await.unwrap();
    fails(other.get("a").await, "revoked");
    fails(
        sign_in(&console, "alice", "idp 1", "reader").await,
        "another account",
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_console_gets_neither_the_policy_nor_other_identities() {
    let (cluster, admin) = start(1).await;
    admin
        .run("identity token --sign-in --role admin")
        .await
        .fails(1, &["admin:policy"]);
    admin
        .create("identity issue sso.service --role reader")
        .await;
    admin.ok("grant add sso.granted reader").await;
    let console =
        Enrolment::new(&admin.token("--sign-in --role machine --role reader").await).unwrap();
    admin
        .run("role change machine --allow admin:policy")
        .await
        .fails(1, &["sign-in token"]);
    fails(
        sign_in(&console, "bob", "idp 1", "operator").await,
        "cannot grant the role operator",
    );
    let bob = sign_in(&console, "bob", "idp 1", "reader").await.unwrap();
    fails(bob.access().roles().await, "denies");
    fails(bob.put("a", "b").await, "this person's groups");
    for line in [
        "grant add sso.bob admin",
        "grant add sso.future reader",
        &format!(
            "identity issue sso.future --out {}",
            cluster.folder().join("unused").display()
        ),
    ] {
        admin.run(line).await.fails(1, &["reserved"]);
    }

    fails(
        sign_in(&console, "service", "idp 2", "reader").await,
        "not created by a sign-in",
    );
    fails(
        sign_in(&console, "granted", "idp 2", "").await,
        "kvctl grant remove",
    );
    let key = ClientKey::generate();
    fails(
        console.clone().with_name("sso.bob").request(&key).await,
        "not for machines",
    );

    let ordinary = admin.token("--role reader --name sso.bob --replace").await;
    let ordinary = Enrolment::new(&ordinary).unwrap();
    fails(ordinary.request(&key).await, "reserved");
    fails(
        sign_in(&ordinary, "bob", "idp 1", "reader").await,
        "--sign-in",
    );
    let access = cluster.client().await.unwrap().access();
    fails(
        access.issue("sso.bob", key.request(), None).await,
        "reserved",
    );
    fails(access.sign_out().await, "not from a sign-in");
    admin.ok("identity revoke sso.bob --yes").await;
    for name in ["bob", "renamed"] {
        let refused = sign_in(&console, name, "idp 1", "reader").await;
        assert!(matches!(refused, Err(EnrolmentError::Revoked(_))));
        fails(refused, "revoked");
    }
    let other = admin.create("identity issue other --role admin").await;
    other.token("--sign-in --role reader").await;
    let said = admin.run("identity revoke other --yes").await.stderr;
    assert!(said.contains("nobody can sign in"), "{said}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sessions_do_not_delay_a_planned_ca_replacement_and_the_token_survives_it() {
    let (_cluster, admin) = start(1).await;
    let own = admin.create("identity issue console").await;
    let own = Client::connect(&Context::load(&own.context).unwrap())
        .await
        .unwrap();
    let console = token(&admin).await.through(&own);
    drop(sign_in(&console, "idle", "idp 1", "reader").await.unwrap());
    let busy = sign_in(&console, "busy", "idp 2", "reader").await.unwrap();
    wait::until("the replacement", TIMEOUT, || async {
        drop((own.cluster().info().await, busy.get("a").await));
        (admin.run("ca replace --yes").await.code == Some(0)).then_some(())
    })
    .await
    .unwrap();
    let after = sign_in(&console, "idle", "idp 1", "reader").await.unwrap();
    after.get("a").await.unwrap();
}
