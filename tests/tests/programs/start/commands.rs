//! What `--start` does, refuses and prints.

use std::{fs, net::TcpListener};

use holdfast_tests::harness::program;

use super::machine::{KIT, Machine, tokens};

#[tokio::test]
#[ignore = "ci: needs root"]
async fn printed_commands_lead_to_three_voters_that_hold_secrets() {
    let mut n1 = Machine::new();
    let printed = n1.init("").await.success();
    for text in [
        KIT,
        "--role witness",
        "kvctl app add NAME /etc/NAME --unit NAME.service",
    ] {
        assert!(printed.contains(text), "{printed}");
    }
    n1.ok("kvctl secret generate shop/password").await;
    let secret = n1.ok("kvctl secret get shop/password").await;
    let [second, third] = tokens(&printed).try_into().unwrap();
    let mut others = Vec::new();
    for (name, token) in [("n2", &second), ("n3", &third)] {
        let node = Machine::joined(name, token).await;
        let member = node.json(&format!("kvctl member show {name}")).await;
        assert_eq!(member["members"][0]["role"], "voter");
        assert_eq!(node.ok("kvctl secret get shop/password").await, secret);
        others.push(node);
    }
    // The token is used, and the port is taken.
    others[0].join("n2", &second).await.success();
    assert!(tokens(&n1.init("").await.success()).is_empty());
}

#[tokio::test]
#[ignore = "ci: needs root"]
async fn nothing_is_written_if_the_unit_cannot_run_the_node() {
    let (n1, tokens) = Machine::first().await;
    let mut machine = Machine::new();
    for (failure, words) in [
        ("no-systemd", "running systemd"),
        ("no-unit", "install the package"),
    ] {
        fs::write(machine.at(failure), "").unwrap();
        machine
            .init("")
            .await
            .fails(1, &[words, "nothing was written"]);
        machine.join("n2", &tokens[0]).await.fails(1, &[words]);
        fs::remove_file(machine.at(failure)).unwrap();
    }
    let elsewhere = machine.run("kvd init --start --dir other").await;
    elsewhere.fails(1, &["runs the node in", "--dir"]);
    let taken = TcpListener::bind(&machine.address).unwrap();
    machine
        .join("n2", &tokens[0])
        .await
        .fails(1, &["cannot listen"]);
    drop(taken);

    assert!(machine.init("--dry-run").await.success().contains(KIT));
    let planned = machine
        .join("n2", &format!("{} --dry-run", tokens[0]))
        .await;
    assert!(planned.success().contains(&machine.address));
    machine.assert_untouched();
    let members = n1.json("kvctl member list").await;
    assert_eq!(members["members"].as_array().unwrap().len(), 1);
}

#[tokio::test]
#[ignore = "ci: needs root"]
async fn repeated_commands_complete_the_same_nodes() {
    let (mut n1, mut n2) = (Machine::new(), Machine::new());
    fs::write(n1.at("failing"), "").unwrap();
    n1.init("").await.fails(1, &["journalctl", "repeat"]);
    let settings = n1.read("node/node.toml");
    fs::remove_file(n1.at("failing")).unwrap();
    let tokens = tokens(&n1.init("").await.success());
    assert_eq!(n1.read("node/node.toml"), settings);

    // As with two machines of the same host name.
    n2.join("n1", &tokens[0]).await.fails(1, &["--name"]);
    fs::write(n2.at("failing"), "").unwrap();
    n2.join("n2", &tokens[0]).await.fails(1, &["repeat"]);
    fs::remove_file(n2.at("failing")).unwrap();
    n2.join("n2", &tokens[0]).await.success();
    n2.ok("kvctl put a b").await;

    n2.join("n3", &tokens[0])
        .await
        .fails(1, &["--name differs"]);
    n2.start("init").await.fails(1, &["cluster differs"]);
    let (_other, foreign) = Machine::first().await;
    n2.join("n2", &foreign[0])
        .await
        .fails(1, &["cluster differs"]);
    let protected = n1.init("--key-protector passphrase").await;
    protected.fails(1, &["--key-protector differs"]);
}

#[tokio::test]
#[ignore = "ci: needs root"]
async fn a_node_joins_under_its_host_name_from_the_address_that_reaches_the_cluster() {
    let (mut n1, mut n2) = (Machine::new(), Machine::new());
    // Connections to this address come from 127.0.0.1.
    let expected = n1.address.clone();
    n1.address = expected.replace("127.0.0.1", "127.0.0.2");
    let join = format!("join --token {}", tokens(&n1.init("").await.success())[0]);
    let plain = n2.run(&format!("kvd {join} --dir node")).await;
    plain.fails(2, &["--name", "--listen"]);

    fs::write(n2.at("failing"), "").unwrap();
    let script =
        format!("echo Web-2.example > /proc/sys/kernel/hostname; kvd {join} --dir node --start");
    let joined = program::run(n2.command("unshare --uts sh -ec").arg(script)).await;
    joined.fails(1, &["did not start"]);
    fs::remove_file(n2.at("failing")).unwrap();
    n2.start(&join).await.success();
    let member = n1.json("kvctl member show web-2").await;
    assert_eq!(member["members"][0]["address"], expected);
}

#[tokio::test]
#[ignore = "ci: needs root"]
async fn the_first_node_gets_an_address_that_other_machines_reach() {
    let machine = Machine::new();
    fs::write(machine.at("hosts"), "127.0.1.1 n1\n").unwrap();
    // In a network of its own, without a way out.
    let plan = async |setup: &str, options: &str| {
        let script =
            format!("ip link set lo up; {setup}; kvd init --dir node --start --dry-run {options}");
        program::run(machine.command("unshare --net --mount sh -ec").arg(script)).await
    };
    plan("true", "")
        .await
        .fails(1, &["no default route", "--listen"]);
    let route = "ip address add 192.0.2.7/24 dev lo; ip route add default dev lo src 192.0.2.7";
    let routed = plan(route, "").await.success();
    assert!(routed.contains("reached at 192.0.2.7:7101"), "{routed}");
    let named = plan("mount --bind hosts /etc/hosts", "--listen n1:7101")
        .await
        .success();
    assert!(
        named.contains("listens on 0.0.0.0:7101 and is reached at n1:7101"),
        "{named}"
    );

    let without_start =
        "ip link set lo up; ip address add 192.0.2.7/24 dev lo; mount --bind hosts /etc/hosts
        kvd init --dir plain --listen n1:7101; kvd run --dir plain &
        until (: </dev/tcp/192.0.2.7/7101); do sleep 0.1; done";
    let mut shell = machine.command("unshare --net --pid --mount-proc --kill-child bash -ec");
    program::run(shell.arg(without_start)).await.success();
}
