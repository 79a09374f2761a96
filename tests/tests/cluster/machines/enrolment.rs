//! Tokens admit machines, within their limits.

use std::fs;

use futures::future::join_all;
use holdfast_client::{
    ClientKey,
    identity::{Enrolment, EnrolmentError},
};
use holdfast_tests::harness::{program::kvctl, wait};

use super::{TIMEOUT, start};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn used_expired_revoked_and_foreign_tokens_are_refused_and_leave_nothing_behind() {
    let ((cluster, admin), (_other, stranger)) = tokio::join!(start(1), start(1));
    let out = cluster.folder().join("refused");
    let refused = async |token: &str, name: &str, code, why: &str| {
        let line = format!(
            "enroll --token {token} --name {name} --out {}",
            out.display()
        );
        let ran = admin.run(&line).await;
        assert!(!ran.stderr.contains(token) && !out.exists(), "{ran:?}");
        ran.fails(code, &[why]);
    };
    let expiring = admin.token("--role machine --ttl 1ms").await;
    let token = admin.token("--role machine --name pc-* --uses 2").await;
    let pc = admin
        .create(&format!("enroll --token {token} --name pc-1"))
        .await;
    pc.ok("put escrow/pc-1/a x").await;
    refused(&token, "server", 1, "is for pc-*").await;
    admin
        .create(&format!("enroll --token {token} --name pc-2"))
        .await;
    refused(&token, "pc-3", 1, "used up").await;
    refused(&expiring, "pc-3", 1, "expired").await;
    refused(&token[..token.len() - 3], "pc-3", 2, "truncated").await;

    let any = admin.json("identity token --role machine --uses 9").await;
    let (id, text) = (any["id"].as_str().unwrap(), any["token"].as_str().unwrap());
    refused(text, "embedded", 1, "exists already").await;
    refused(text, "SSO.alice", 1, "reserved").await;
    admin
        .run("role remove machine")
        .await
        .fails(1, &["machine"]);
    admin.ok(&format!("identity token revoke {id}")).await;
    refused(text, "pc-3", 1, "revoked").await;
    let tokens = admin.json("identity token list").await["tokens"].clone();
    let states = [0, 1, 2].map(|place| tokens[place]["state"].as_str().unwrap());
    assert_eq!(states, ["expired", "used", "revoked"]);

    // A token of another cluster that leads to this one.
    let foreign = stranger.token("--role machine").await;
    let mut content =
        holdfast_model::token::TokenText::<2>::decode(&foreign["hfe1-".len()..]).unwrap();
    content.fields[1] = cluster.address(0).to_owned();
    refused(&content.encode("hfe1-"), "pc-3", 1, "not from the cluster").await;

    for _ in 0..4 {
        refused(text, "pc-3", 1, "revoked").await;
    }
    refused(text, "pc-3", 1, "too many").await;
    let file = cluster.folder().join("token");
    let utf16 = format!(
        "\u{feff}{}\r\n",
        admin.token("--role machine --name pc-9").await
    );
    fs::write(
        &file,
        utf16
            .encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect::<Vec<_>>(),
    )
    .unwrap();
    let named = admin
        .create(&format!("enroll --token-file {}", file.display()))
        .await;
    named.ok("put escrow/pc-9/a x").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_and_repeated_enrolments_use_a_token_exactly_as_often_as_it_allows() {
    let (mut cluster, admin) = start(3).await;
    let token = admin.token("--role machine --uses 5").await;
    let leader = cluster
        .leader(&cluster.client().await.unwrap())
        .await
        .unwrap();
    cluster.kill(leader);
    let machines: Vec<_> = (0..10)
        .map(|number| {
            let enrolment = Enrolment::new(&token).unwrap().with_timeout(TIMEOUT);
            (
                enrolment.with_name(format!("pc-{number}")),
                ClientKey::generate(),
            )
        })
        .collect();
    let enrol = || {
        join_all(
            machines
                .iter()
                .map(|(enrolment, key)| enrolment.request(key)),
        )
    };
    let outcomes = |results: Vec<Result<_, _>>| -> Vec<bool> {
        let outcome = |result| match result {
            Ok(_) => true,
            Err(EnrolmentError::Refused(_)) => false,
            Err(error) => panic!("{error}"),
        };
        results.into_iter().map(outcome).collect()
    };
    let first = outcomes(enrol().await);
    assert_eq!(first.iter().filter(|is_enrolled| **is_enrolled).count(), 5);
    // As if every response had been lost.
    assert_eq!(outcomes(enrol().await), first);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reinstalled_machine_keeps_its_name_and_the_old_one_is_reported() {
    let (_cluster, admin) = start(3).await;
    let token = admin.token("--role machine").await;
    let old = admin
        .create(&format!("enroll --token {token} --name pc"))
        .await;
    old.ok("put escrow/pc/a x").await;
    let token = admin.token("--role machine --name pc").await;
    let new = admin.create(&format!("enroll --token {token}")).await;
    let listed = admin.json("identity certificates pc").await;
    let id = listed["certificates"][0]["id"].as_str().unwrap();
    admin
        .ok(&format!("identity revoke pc --certificate {id} --yes"))
        .await;

    old.run("get escrow/pc/a")
        .await
        .fails(1, &["this certificate of client/pc was revoked"]);
    new.ok("get escrow/pc/a").await;
    for (line, words) in [("fleet", "client/pc"), ("check", "client-refused")] {
        wait::until(line, TIMEOUT, || async {
            let shown = admin.run(&format!("{line} -o json")).await.stdout;
            (shown.contains(words) && shown.contains("was revoked")).then_some(())
        })
        .await
        .unwrap();
    }
    admin
        .run("identity revoke admin --certificate all --yes")
        .await
        .fails(1, &["no identity with a certificate"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revocation_ends_the_tokens_of_that_administrator() {
    let (cluster, admin) = start(1).await;
    let own = admin.token("--role machine").await;
    for (name, revocation) in [("a", ""), ("b", " --certificate all")] {
        let other = admin
            .create(&format!("identity issue {name} --role admin"))
            .await;
        let token = other.token("--role admin").await;
        admin
            .ok(&format!("identity revoke {name} --yes{revocation}"))
            .await;
        let out = cluster.folder().join("thief");
        let line = format!(
            "enroll --token {token} --name thief --out {}",
            out.display()
        );
        admin.run(&line).await.fails(1, &["token was revoked"]);
    }
    admin
        .create(&format!("enroll --token {own} --name pc"))
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn simultaneous_enrolments_into_one_folder_leave_a_context_that_works() {
    let (cluster, admin) = start(1).await;
    let enrolment =
        Enrolment::new(&admin.token("--role machine --name pc --uses 9").await).unwrap();
    let path = cluster.folder().join("pc/context.toml");
    let results = join_all((0..4).map(|_| enrolment.write_context(&path))).await;
    assert_eq!(results.iter().flatten().count(), 1, "{results:?}");
    kvctl(&path, &["put", "escrow/pc/a", "x"]).await.success();
}
