//! Roles, grants and certificates: refusals with reasons, on every node, through the etcd API, and after a
//! restart.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use holdfast_client::{
    Client, Consistency, Context, ReadError, ReadOptions, WatchError, WatchItem, WatchOptions,
};
use holdfast_tests::{
    harness::{
        Cluster, ClusterOptions, Network,
        fabric::{End, Link},
        program::{kvctl, kvctl_json, kvctl_with_input, run},
        wait,
    },
    recovery,
};
use serde_json::Value;
use tokio::process::Command;

async fn done(context: &Path, arguments: &[&str]) -> String {
    kvctl(context, arguments).await.success()
}

/// Issues a certificate and returns its context.
async fn issue(cluster: &Cluster, name: &str, roles: &[&str]) -> PathBuf {
    let folder = cluster.folder().join(name);
    let mut arguments = vec!["identity", "issue", name, "--out", folder.to_str().unwrap()];
    for role in roles {
        arguments.extend(["--role", role]);
    }
    done(&cluster.context_file(), &arguments).await;
    folder.join(format!("{name}.toml"))
}

async fn client(context: &Path) -> Client {
    let context = Context::load(context).unwrap();
    Client::connect(&context).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_service_is_limited_to_its_role_and_told_why() {
    let cluster = Cluster::of(1).await.unwrap();
    let admin = cluster.context_file();
    done(&admin, &["put", "shop/a", "1"]).await;
    done(&admin, &["put", "bank/a", "1"]).await;
    let rules = ["--allow", "read,write:shop/", "--deny", "write:shop/fixed/"];
    done(&admin, &[&["role", "set", "shop"], &rules[..]].concat()).await;
    let shop = issue(&cluster, "shop", &["shop"]).await;
    assert_eq!(
        kvctl_json(&shop, &["get", "shop/a"]).await["author"],
        "client/admin"
    );
    done(&shop, &["put", "shop/b", "2"]).await;
    let written = kvctl_json(&admin, &["get", "shop/b"]).await;
    assert_eq!(written["author"], "client/shop");
    assert_eq!(kvctl_json(&shop, &["list", "shop/"]).await["count"], 2);
    for (command, words) in [
        (
            &["get", "bank/a"][..],
            "may not read bank/a: no rule allows it",
        ),
        (&["list", ""], "may not"),
        (&["put", "bank/a", "2"], "may not write bank/a"),
        (
            &["put", "shop/fixed/a", "2"],
            "rule 2 of role shop (deny write:shop/fixed/) denies it",
        ),
        (&["delete", "shop/a"], "may not delete"),
        (&["member", "token"], "may not act as admin:members"),
        (
            &["grant", "add", "shop", "admin"],
            "may not act as admin:policy",
        ),
        (&["keyring", "status"], "may not act as admin:keyring"),
        (&["audit", "tail"], "may not act as admin:audit"),
    ] {
        kvctl(&shop, command).await.fails(1, &[words]);
    }
    assert_eq!(kvctl_json(&admin, &["get", "bank/a"]).await["value"], "1");
    // The refusal is in the audit log.
    let tail = done(&admin, &["-o", "json", "audit", "tail"]).await;
    let is_denial = |line: &&str| line.contains("client/shop") && line.contains("may not write");
    assert!(tail.lines().any(|line| is_denial(&line)), "{tail}");

    // The private key was created locally.
    let key = std::fs::read_to_string(cluster.folder().join("shop/shop.key")).unwrap();
    assert!(
        key.starts_with("-----BEGIN PRIVATE KEY-----"),
        "a private key in PEM"
    );
    let refused = ["identity", "issue", "shop", "--out"];
    let out = cluster.folder().join("shop");
    let refused = [&refused[..], &[out.to_str().unwrap()]].concat();
    kvctl(&admin, &refused).await.fails(1, &["--out"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn can_explains_the_decision() {
    let cluster = Cluster::of(1).await.unwrap();
    let admin = cluster.context_file();
    let rules = [
        "--allow",
        "read,reveal+reason:shop/",
        "--deny",
        "read:shop/keys/",
    ];
    done(&admin, &[&["role", "set", "shop"], &rules[..]].concat()).await;
    let shop = issue(&cluster, "shop", &["shop"]).await;
    let yes = done(&admin, &["can", "shop", "read", "shop/a"]).await;
    let rule = "rule 1 of role shop (allow read,reveal+reason:shop/)";
    assert_eq!(
        yes.trim(),
        format!("yes: client/shop is allowed to read shop/a: {rule}")
    );
    let no = kvctl(&shop, &["-o", "json", "can", "me", "read", "shop/keys/a"]).await;
    assert_eq!(no.code, Some(1));
    let no: Value = serde_json::from_str(&no.stdout).unwrap();
    assert_eq!(no["allowed"], false);
    assert_eq!(no["by"]["rule"], "deny read:shop/keys/");
    let reveal = kvctl_json(&shop, &["can", "me", "reveal", "shop/a"]).await;
    assert_eq!(reveal["reason_required"], true);
    let all = kvctl(&shop, &["can", "me", "read", "shop/"]).await;
    assert_eq!(all.code, Some(1), "a part of it is denied");
    kvctl(&shop, &["can", "admin", "read", "a"])
        .await
        .fails(1, &["may not act as admin:policy"]);
    done(&admin, &["can", "admin", "admin:members"]).await;
    kvctl(&admin, &["can", "shop", "reed", "a"])
        .await
        .fails(2, &["is not a capability"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revoked_permission_ends_on_every_node_and_open_watch() {
    let mut cluster = Cluster::of(3).await.unwrap();
    let admin = cluster.context_file();
    done(&admin, &["put", "shop/a", "1"]).await;
    done(&admin, &["role", "set", "shop", "--allow", "read:shop/"]).await;
    let shop = issue(&cluster, "shop", &["shop"]).await;
    let service = client(&shop).await;
    let range = || holdfast_client::KeyRange::prefix("shop/");
    let mut watch = service.watch(range(), WatchOptions::default());
    watch.established().await.unwrap();
    let mirror = service.mirror("shop/").await.unwrap();
    assert!(mirror.get("shop/a").is_some());
    done(&admin, &["put", "shop/b", "1"]).await;
    // A watch also reports its progress, so the event need not be the first item.
    while !matches!(watch.next().await.unwrap(), WatchItem::Events { .. }) {}
    done(&admin, &["grant", "remove", "shop", "shop"]).await;
    done(&admin, &["put", "shop/c", "1"]).await;
    let ended = loop {
        match watch.next().await {
            Ok(WatchItem::Events { events, .. }) => {
                panic!("it was told of {events:?}");
            }
            Ok(_) => {}
            Err(error) => break error,
        }
    };
    assert!(matches!(ended, WatchError::Denied { .. }), "{ended:?}");
    wait::until(
        "the mirror to say why it stays",
        Duration::from_secs(30),
        || async {
            mirror
                .problem()
                .filter(|problem| problem.contains("may not read"))
        },
    )
    .await
    .unwrap();
    assert!(mirror.get("shop/c").is_none());
    for node in 0..cluster.len() {
        let through = Context::load(&shop).unwrap();
        let through = Context {
            endpoints: vec![cluster.address(node).to_owned()],
            ..through
        };
        let service = Client::connect(&through).await.unwrap();
        let error = service.get("shop/a").await.unwrap_err();
        assert!(
            matches!(error, ReadError::Denied { .. }),
            "node {node}: {error:?}"
        );
    }
    // The revocation is in the log and in snapshots.
    done(&admin, &["identity", "revoke", "shop", "--yes"]).await;
    cluster.kill_all();
    for node in 0..cluster.len() {
        cluster.run(node).unwrap();
    }
    cluster.wait_until_converged().await.unwrap();
    kvctl(&shop, &["status"]).await.fails(1, &["was revoked"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn the_status_reports_a_revocation_that_one_node_has_missed() {
    let options = ClusterOptions {
        nodes: 3,
        network: Network::Fabric,
        ..ClusterOptions::default()
    };
    let cluster = Cluster::start_with(options).await.unwrap();
    let shop = issue(&cluster, "shop", &[]).await;
    cluster.wait_until_converged().await.unwrap();
    cluster.fabric().isolate(2, [0, 1]);
    done(
        &cluster.context_file(),
        &["identity", "revoke", "shop", "--yes"],
    )
    .await;
    kvctl(&shop, &["status"]).await.fails(1, &["was revoked"]);
}

/// An isolated node has an outdated policy. It must not deny by it, because the permission may have been granted
/// meanwhile.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_node_with_an_outdated_policy_denies_nothing() {
    let options = ClusterOptions {
        nodes: 3,
        network: Network::Fabric,
        ..ClusterOptions::default()
    };
    let cluster = Cluster::start_with(options).await.unwrap();
    let admin = cluster.context_file();
    done(&admin, &["put", "shop/a", "1"]).await;
    let shop = issue(&cluster, "shop", &[]).await;
    let status = kvctl_json(&admin, &["member", "list"]).await;
    let leader = status["leader"].as_u64().unwrap() as usize - 1;
    let cut_off = (leader + 1) % 3;
    let others: Vec<usize> = (0..3).filter(|node| *node != cut_off).collect();
    let through = Context {
        endpoints: vec![cluster.address(cut_off).to_owned()],
        ..Context::load(&shop).unwrap()
    };
    let service = Client::connect(&through).await.unwrap();
    let denied = service.get("shop/a").await.unwrap_err();
    assert!(matches!(denied, ReadError::Denied { .. }), "{denied:?}");
    cluster.fabric().isolate(cut_off, others.iter().copied());
    let admin = cluster.context_file_through(leader).unwrap();
    done(&admin, &["grant", "add", "shop", "reader"]).await;
    // The client would use other nodes, so they are unreachable.
    for other in others {
        let link = Link {
            cut: true,
            ..Link::default()
        };
        let fabric = cluster.fabric();
        fabric.set(End::Outside, End::Node(other), link);
    }
    let local = ReadOptions {
        consistency: Consistency::Local,
        ..ReadOptions::default()
    };
    for options in [ReadOptions::default(), local] {
        let short = service.with_timeout(Duration::from_secs(3));
        let error = short.get_with("shop/a", options).await.unwrap_err();
        let unreachable = matches!(error, ReadError::Unreachable { .. });
        assert!(unreachable, "it is refused by an old policy: {error:?}");
    }
    cluster.fabric().heal();
    wait::until("the node to be back", Duration::from_secs(60), || async {
        service.get("shop/a").await.ok()
    })
    .await
    .unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn administrators_cannot_reveal_and_the_last_one_cannot_be_removed() {
    let cluster = Cluster::of(1).await.unwrap();
    let admin = cluster.context_file();
    recovery::set_up(&admin, &cluster.folder().join("shares"))
        .await
        .unwrap();
    done(&admin, &["grant", "remove", "admin", "revealer"]).await;
    let put = ["secret", "put", "shop/key", "-"];
    kvctl_with_input(&admin, &put, b"hunter2").await.success();
    kvctl(&admin, &["secret", "get", "shop/key"])
        .await
        .fails(1, &["may not reveal"]);
    done(
        &admin,
        &["role", "set", "opener", "--allow", "reveal+reason:shop/"],
    )
    .await;
    let shop = issue(&cluster, "shop", &["opener"]).await;
    kvctl(&shop, &["secret", "get", "shop/key"])
        .await
        .fails(1, &["--reason"]);
    let get = ["secret", "get", "shop/key", "--reason", "ticket 7"];
    assert_eq!(done(&shop, &get).await, "hunter2");
    kvctl(&shop, &["get", "shop/key"])
        .await
        .fails(1, &["may not list or read"]);

    let last = "nothing was changed";
    let revoke = ["identity", "revoke", "admin", "--yes"];
    kvctl(&admin, &revoke).await.fails(1, &[last]);
    kvctl(&admin, &["grant", "remove", "admin", "admin"])
        .await
        .fails(1, &[last]);
    // An administrator without a certificate does not count.
    done(&admin, &["grant", "add", "ghost", "admin"]).await;
    kvctl(&admin, &revoke).await.fails(1, &[last]);
    let second = issue(&cluster, "second", &["admin"]).await;
    done(&second, &revoke).await;
    kvctl(&admin, &["role", "list"])
        .await
        .fails(1, &["was revoked"]);
    done(&second, &["role", "list"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs etcdctl"]
async fn etcdctl_with_the_same_certificate_has_the_same_rights() {
    let options = ClusterOptions {
        nodes: 1,
        etcd: true,
        ..ClusterOptions::default()
    };
    let cluster = Cluster::start_with(options).await.unwrap();
    let admin = cluster.context_file();
    done(&admin, &["put", "shop/a", "1"]).await;
    done(&admin, &["put", "bank/a", "1"]).await;
    done(
        &admin,
        &[
            "role",
            "set",
            "shop",
            "--allow",
            "read,write:shop/",
            "--allow",
            "admin:backup",
        ],
    )
    .await;
    issue(&cluster, "shop", &["shop"]).await;
    let snapshot = cluster.folder().join("snapshot");
    let folder = cluster.folder().join("shop");
    let endpoints = cluster.etcd().unwrap().urls.join(",");
    let etcd = |arguments: &[&str]| {
        let mut command = Command::new("etcdctl");
        command
            .env("ETCDCTL_API", "3")
            .args(["--dial-timeout", "20s", "--command-timeout", "20s"])
            .arg("--endpoints")
            .arg(&endpoints)
            .arg("--cacert")
            .arg(folder.join("ca.crt"))
            .arg("--cert")
            .arg(folder.join("shop.crt"))
            .arg("--key")
            .arg(folder.join("shop.key"))
            .args(arguments);
        command
    };
    let got = run(&mut etcd(&["get", "shop/a", "--print-value-only"]))
        .await
        .success();
    assert_eq!(got.trim(), "1");
    run(&mut etcd(&["put", "shop/b", "2"])).await.success();
    for denied in [
        &["get", "bank/a"][..],
        &["put", "bank/a", "2"],
        &["get", "", "--prefix"],
    ] {
        run(&mut etcd(denied))
            .await
            .fails(1, &["permission denied"]);
    }
    // The right to make backups is not the right to read all values.
    let save = ["snapshot", "save", snapshot.to_str().unwrap()];
    run(&mut etcd(&save)).await.fails(5, &["permission denied"]);
}
