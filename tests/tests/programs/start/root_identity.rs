//! Root runs `kvctl` on a voter without a context.

use std::{
    fs,
    time::{Duration, SystemTime},
};

use holdfast_client::{Client, ClientOptions, Context, NodeId};
use holdfast_server::internal::identity::{CertificateAuthority, NodeKey, authority::to_pem};
use holdfast_tests::harness::{binaries, wait};

use super::machine::{KIT, Machine, TIMEOUT, USER};

#[tokio::test]
#[ignore = "ci: needs root"]
async fn root_administers_under_the_name_of_its_node_after_the_first_node_is_lost() {
    let [mut n1, n2, mut n3] = Machine::cluster().await;
    n1.node = None;
    n1.run("kvctl status")
        .await
        .fails(4, &["does not answer", "start it"]);
    let files = "find . -type f ( -name *.key -o -name *.crt -o -path ./home/* )";
    let before = n2.ok(files).await;
    for line in [
        "put shop/mode open",
        "secret generate shop/password",
        "secret get shop/password",
        "role set shop --allow read:shop/",
        "identity token --role shop",
        "can me reveal shop/password",
        "context show",
        "context refresh",
    ] {
        n2.ok(&format!("kvctl {line}")).await;
    }
    assert_eq!(n2.ok(files).await, before);
    assert_eq!(
        n3.json("kvctl get shop/mode").await["author"],
        "client/root@n2"
    );
    let audit = n2
        .run("kvctl audit report --identity root@n2 --action reveal")
        .await;
    assert!(audit.stdout.contains("shop/password"), "{audit:?}");
    n2.ok("kvctl identity issue shop --role shop").await;
    n2.ok("kvctl --context shop/shop.toml get shop/mode").await;
    let (_, end) = n2.identity().validity().unwrap();
    assert!(end < SystemTime::now() + Duration::from_secs(16 * 60));

    n3.node = None;
    assert!(n2.finding("no-quorum").await.is_some());
}

#[tokio::test]
#[ignore = "ci: needs root"]
async fn attach_does_not_take_the_identity_of_root_for_that_of_an_agent() {
    let ((mut old, _), (new, _)) = tokio::join!(Machine::first(), Machine::first());
    for machine in [&old, &new] {
        machine
            .ok("install -D /etc/passwd root/etc/shop/users")
            .await;
        machine.ok("kvctl app add shop /etc/shop --root root").await;
    }
    old.node = None;
    let root = old.at("root");
    let attach = format!("kvctl app attach shop --root {}", root.display());
    let identity = "var/lib/kvagent/apps/shop/identity";
    // A restored cluster answers at the old address.
    let (from, to) = (&old.address, &new.address);
    let moved = format!("sed -i s/{from}/{to}/ root/{identity}/context.toml");
    old.ok(&moved).await;
    new.run(&attach)
        .await
        .fails(1, &["enrol it again", identity]);
    fs::remove_dir_all(root.join(identity)).unwrap();
    new.ok(&attach).await;
}

#[tokio::test]
#[ignore = "ci: needs root"]
async fn contexts_take_precedence() {
    let (n1, _) = Machine::first().await;
    let who = async |prelude: &str| {
        let script = format!("{prelude} kvctl can me read -o json");
        n1.shell(&script).await.json::<serde_json::Value>()["identity"].clone()
    };
    assert_eq!(who("").await, "client/root@n1");
    assert_eq!(
        who(&format!("HOLDFAST_CONTEXT={KIT}/admin.toml")).await,
        "client/admin"
    );
    n1.ok("kvctl identity issue me --role reader").await;
    assert_eq!(
        who("kvd operator renew --dir node >&2;").await,
        "client/admin"
    );
    let install = "mkdir -p home/.config; mv me home/.config/holdfast; (cd home/.config/holdfast; mv me.toml context.toml);";
    assert_eq!(who(install).await, "client/me");
}

#[tokio::test]
#[ignore = "ci: needs root"]
async fn nobody_else_gets_the_identity() {
    let (n1, _) = Machine::first().await;
    // By its descriptor, because that user may have no access to the build.
    let as_node_user = format!(
        "setpriv --reuid {USER} --regid {USER} --clear-groups /proc/self/fd/9 list 9< {}",
        binaries::kvctl().display()
    );
    n1.shell(&as_node_user).await.fails(1, &["only root"]);
    let mut others = Vec::new();
    for role in ["learner", "witness"] {
        let node = Machine::joined(role, &n1.token(role).await).await;
        node.run("kvctl list")
            .await
            .fails(1, &["not a voter that holds keys"]);
        others.push(node);
    }

    let access = Client::connect(&n1.identity()).await.unwrap().access();
    let key = holdfast_client::ClientKey::generate();
    access
        .issue("root@n1", key.request(), None)
        .await
        .unwrap_err();
    access
        .change_grant("client/root@n9", &["admin"], &[])
        .await
        .unwrap_err();
    let token = n1.ok("kvctl identity token --role reader --name *").await;
    fs::write(n1.at("token"), token).unwrap();
    for line in [
        "kvctl identity token --role reader --name root@*",
        "kvctl enroll --token-file token --name root@n1 --out enrolled",
        "kvd operator renew --dir node --name root@n1 --out renewed",
    ] {
        let refused = n1.run(line).await;
        assert!(
            refused.code != Some(0) && refused.stderr.contains("a-z"),
            "{refused:?}"
        );
    }
    let signed = n1
        .run("kvctl override sign --prefix a/ --ttl 1h --reason test token")
        .await;
    signed.fails(2, &["kvd operator renew"]);
}

#[tokio::test]
#[ignore = "ci: needs root"]
async fn the_identity_ends_with_its_node_even_if_the_name_returns() {
    let [n1, _n2, mut n3] = Machine::cluster().await;
    n3.run("kvctl member remove n3 --yes")
        .await
        .fails(1, &["another voter"]);
    let mut copy = n3.identity();
    copy.endpoints = vec![n1.address.clone()];
    save(&n1, &copy);
    n1.ok("kvctl put a 1").await;
    n1.ok("kvctl --context copy.toml put b 1").await;
    let mut watch = n1.spawn("kvctl --context copy.toml watch a", "watch.log");
    until_watched(&n1, &n1, "before").await;

    n3.node = None;
    n1.ok("kvctl member remove n3 --yes").await;
    let _again = Machine::joined("n3", &n1.token("voter").await).await;
    n1.run("kvctl --context copy.toml get a")
        .await
        .fails(1, &["was removed"]);
    n1.ok("kvctl put a after").await;
    let has_ended = || watch.exited().is_some() || n1.read("watch.log").contains("was removed");
    wait::until_true("the end of the watch", TIMEOUT, has_ended)
        .await
        .unwrap();
    assert!(!n1.read("watch.log").contains("after\n"));
}

#[tokio::test]
#[ignore = "ci: needs root"]
async fn root_replaces_the_ca_and_running_commands_continue() {
    let [n1, n2, mut n3] = Machine::cluster().await;
    let _watch = n2.spawn("kvctl watch a", "watch.log");
    until_watched(&n1, &n2, "before").await;
    n1.ok("kvctl ca replace --yes").await;
    until_watched(&n1, &n2, "planned").await;

    n3.node = None;
    n2.ok("kvctl member remove n3 --compromised --yes").await;
    until_watched(&n1, &n2, "compromised").await;
}

#[tokio::test]
#[ignore = "ci: needs root"]
async fn proposals_of_root_count_while_its_node_is_a_member() {
    let [n1, _n2, mut n3] = Machine::cluster().await;
    let mut approvals = Vec::new();
    for key in ["shop/a", "shop/b"] {
        let change = n3.json(&format!("kvctl change propose {key} 1")).await;
        let name = change["name"].as_str().unwrap();
        approvals.push(format!("kvctl change approve {name}"));
    }
    n1.ok(&approvals[0]).await;
    n3.node = None;
    n1.ok("kvctl member remove n3 --yes").await;
    n1.run(&approvals[1])
        .await
        .fails(1, &["client/root@n3 may not"]);
}

#[tokio::test]
#[ignore = "ci: needs root"]
async fn only_the_node_renews_the_identity() {
    let (n1, _) = Machine::first().await;
    let read = |name| n1.read(&format!("node/tls/{name}"));
    let authority = CertificateAuthority::load(&read("ca.crt"), &read("ca.key")).unwrap();
    let (key, issued) = (
        NodeKey::generate().unwrap(),
        SystemTime::now() - Duration::from_secs(12 * 60),
    );
    let old =
        authority.sign_node_root(NodeId(1), &"n1".parse().unwrap(), &key.public_key(), issued);
    let due = Context {
        cert: to_pem(&old.unwrap()).into(),
        key: key.to_pem().as_bytes().to_vec(),
        ..n1.identity()
    };
    let copy = Client::connect(&due).await.unwrap();
    let refusal = copy.renew_certificate().await.unwrap_err();
    assert!(refusal.contains("only its own node"), "{refusal}");

    let (client, fresh) = (
        Client::lazy(&due, ClientOptions::default()).unwrap(),
        n1.identity(),
    );
    let (_, end) = fresh.validity().unwrap();
    client.renew_with(move || Ok(fresh.clone()));
    let is_renewed = || client.certificate_expiry() == Some(end);
    wait::until_true("the renewal", TIMEOUT, is_renewed)
        .await
        .unwrap();
}

/// Writes until the watch on `watcher` shows it, because a watch does not say when it has begun.
async fn until_watched(writer: &Machine, watcher: &Machine, value: &str) {
    let is_seen = || async {
        writer.ok(&format!("kvctl put a {value}")).await;
        watcher.read("watch.log").contains(value).then_some(())
    };
    wait::until(value, TIMEOUT, is_seen).await.unwrap();
}

/// Writes `copy.toml`.
fn save(machine: &Machine, context: &Context) {
    let text =
        Context::file_text(&context.cluster, &context.endpoints, "ca", "cert", "key").into_bytes();
    for (name, content) in [
        ("ca", &context.ca),
        ("cert", &context.cert),
        ("key", &context.key),
        ("copy.toml", &text),
    ] {
        fs::write(machine.at(name), content).unwrap();
    }
}
