//! What the help desk and the operator are told about keys, and what they can do about it.

use std::fs;

use holdfast_tests::harness::{Cluster, ClusterOptions, wait};

use super::{DISK, Subject};
use crate::{TIMEOUT, until};

impl Subject {
    async fn until_finding(&self, words: Option<&str>) {
        let found = wait::until("the finding", TIMEOUT, || async {
            let finding = self.admin.finding("escrow-in-doubt").await;
            let is_so = match (finding, words) {
                (Some(finding), Some(words)) => finding.to_string().contains(words),
                (finding, words) => finding.is_none() && words.is_none(),
            };
            is_so.then_some(())
        });
        found.await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_doubt_is_explained_and_stays_while_the_machine_is_off() {
    let mut subject = Subject::new("").await;
    subject.agent.start().unwrap();
    let first = subject.active_other_than("").await;
    let found = subject.desk.ok("escrow find pc-17").await;
    assert!(found.contains("unchecked"), "{found}");

    // A program that can check does not find the key, and cannot replace it.
    subject.agent.write_script("use", DISK).unwrap();
    subject.agent.write("broken", "").unwrap();
    subject.agent.start().unwrap();
    subject
        .until_finding(Some("pc-17 (contradicted, failing)"))
        .await;
    subject.agent.kill();
    let tried = subject.keys().await[0]["id"].as_str().unwrap().to_owned();
    let said = subject.desk.run("escrow reveal pc-17 --reason x").await;
    for words in [
        &format!("{first} (doubtful, confirmed 20"),
        "has not found it on its disk",
        &format!("if it does not work, reveal {tried}"),
    ] {
        assert!(said.stderr.contains(words), "{}", said.stderr);
    }
    let report = subject.desk.ok("escrow report").await;
    assert!(report.contains("exit status 1"), "{report}");
    subject.admin.ok("escrow accept pc-17").await;
    subject.until_finding(Some("pc-17 (contradicted")).await;

    fs::remove_file(subject.agent.join("broken")).unwrap();
    subject.agent.start().unwrap();
    subject.active_other_than(&first).await;
    assert_eq!(subject.keys().await[0]["checked"], true);
    subject.until_finding(None).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mistakes_in_the_settings_and_a_revoked_token_are_doubts() {
    let mut subject = Subject::new("").await;
    let settings = subject.agent.read("kvagent.toml");
    let copied = format!(
        "[[escrow]]\nname = \"copy\"\nexec = [{:?}]",
        subject.agent.join("use")
    );
    subject.agent.write_script("use", DISK).unwrap();
    subject
        .agent
        .write("kvagent.toml", &(settings.clone() + &copied))
        .unwrap();
    subject.agent.start().unwrap();
    let is_doubted = async |subject: &Subject, words: &str| {
        let is_so = || async {
            subject
                .desk
                .ok("escrow report")
                .await
                .contains(words)
                .then_some(())
        };
        wait::until(words, TIMEOUT, is_so).await.unwrap();
    };
    is_doubted(&subject, "two tables").await;

    subject.agent.write("kvagent.toml", &settings).unwrap();
    subject.agent.start().unwrap();
    is_doubted(&subject, "no table for copy").await;

    subject.agent.kill();
    fs::remove_dir_all(subject.agent.join("identity")).unwrap();
    let token = subject.admin.json("identity token --role machine").await;
    let revoke = format!("identity token revoke {}", token["id"].as_str().unwrap());
    subject.admin.ok(&revoke).await;
    subject
        .agent
        .write("token", token["token"].as_str().unwrap())
        .unwrap();
    subject.agent.start().unwrap();
    subject.until_finding(Some("refused")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_routine_replacement_waits_for_a_backup_also_across_a_restart() {
    // The test decides when there is a backup.
    let options = ClusterOptions {
        nodes: 1,
        settings: vec![("backup", "{ every_seconds = 0 }".to_owned())],
        ..ClusterOptions::default()
    };
    let cluster = Cluster::start_with(options).await.unwrap();
    let mut subject = Subject::on(cluster, "max_age = \"1s\"\nbackup_wait = \"2d\"").await;
    subject.agent.start().unwrap();
    let waiting = async |subject: &Subject, number| {
        let found = wait::until("a waiting key", TIMEOUT, || async {
            let keys = subject.keys().await;
            let is_waiting = keys.len() == number && keys[0]["state"] == "unconfirmed";
            (is_waiting && keys[1]["state"] == "active").then(|| keys[0]["id"].clone())
        });
        found.await.unwrap().as_str().unwrap().to_owned()
    };
    let next = waiting(&subject, 2).await;
    assert!(subject.problems_of("pc-17").await.is_empty());
    subject.agent.kill();
    let record = subject.agent.read("state/escrow/disk.json");
    subject.agent.start().unwrap();
    until("a check-in", || {
        subject.agent.read("state/escrow/disk.json") != record
    })
    .await;
    assert_eq!(subject.agent.read("all").lines().count(), 1);

    let backup = subject.backup().await;
    waiting(&subject, 3).await;
    let password = subject.agent.read("password");
    assert_eq!(subject.keys().await[1]["id"], next);
    assert!(!record.contains(&password));

    // A request does not wait.
    subject.admin.ok("escrow rotate pc-17").await;
    until("the requested key", || {
        subject.agent.read("password") != password
    })
    .await;
    subject.agent.kill();
    subject.restore(&backup).await;
    subject.until_finding(Some("pc-17 (unheard)")).await;
    let said = subject.desk.run("escrow reveal pc-17 --reason x").await;
    assert!(said.stderr.contains(&next), "{}", said.stderr);
    assert_eq!(subject.reveal(&next).await, password);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_name_never_selects_another_machine_and_no_machine_fills_the_store() {
    let mut subject = Subject::new("").await;
    let (admin, desk) = (subject.admin.clone(), subject.desk.clone());
    subject.agent.start().unwrap();
    let id = subject.active_other_than("").await;
    let settings = subject.agent.read("kvagent.toml");
    let renamed = settings.replace("node = \"n1\"", "node = \"sales\"");
    subject.agent.write("kvagent.toml", &renamed).unwrap();
    subject.agent.start().unwrap();
    let is_renamed = || async { (subject.keys().await[0]["host"] == "sales").then_some(()) };
    wait::until("the new name", TIMEOUT, is_renamed)
        .await
        .unwrap();
    let password = subject.agent.read("password");
    for name in ["Sales", "n1", "PC-17"] {
        assert_eq!(subject.reveal(name).await, password);
    }
    assert_eq!(subject.problems_of("pc-17").await, ["revealed"]);

    let client = subject.cluster.client().await.unwrap();
    let (secrets, other) = (client.secrets(), "escrow/PC-17/disk/OTHER");
    secrets.put(other, "other").await.unwrap();
    for name in ["pc-17", "PC-17", "Pc-17"] {
        let line = format!("escrow reveal {name} --reason x");
        desk.run(&line).await.fails(1, &["PC-17 and pc-17"]);
    }
    assert_eq!(subject.reveal(&id).await, password);
    secrets.put("escrow/n1/disk/NEW", "new").await.unwrap();
    assert_eq!(subject.reveal("n1").await, "new");

    desk.run(&format!("escrow rotate {id}"))
        .await
        .fails(1, &["may not write"]);
    admin
        .run("put holdfast/escrow/pc-17 forged")
        .await
        .fails(1, &["only nodes"]);
    for marker in ["A.active", "B.active"] {
        admin.ok(&format!("put escrow/old/disk/{marker} 1")).await;
    }
    let revives = admin.run("delete --prefix escrow/old/disk/B*").await;
    revives.fails(1, &["would count as active"]);
    admin.ok("delete --prefix escrow/old/").await;

    let context = subject.agent.join("identity/context.toml");
    let context = holdfast_client::Context::load(context).unwrap();
    let machine = holdfast_client::Client::connect(&context).await.unwrap();
    let fill = async |number| {
        let key = format!("escrow/pc-17/junk/{number}");
        machine.put(key, "x".repeat(1_000_000)).await
    };
    for number in 0..4 {
        fill(number).await.unwrap();
    }
    let refusal = fill(4).await.unwrap_err().to_string();
    assert!(refusal.contains("4 MiB"), "{refusal}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn one_node_is_enough_for_a_reveal_and_a_stolen_one_has_keys_replaced() {
    let mut subject = Subject::on(Cluster::start().await.unwrap(), "").await;
    let admin = subject.admin.clone();
    subject.agent.start().unwrap();
    let id = subject.active_other_than("").await;
    subject.agent.kill();
    subject.cluster.wait_until_converged().await.unwrap();
    subject.cluster.kill_all();
    subject.cluster.run(0).unwrap();
    let line = "escrow reveal pc-17 --reason no-majority --timeout 5s";
    let said = subject.desk.run(line).await;
    assert_eq!(said.stdout, subject.agent.read("password"), "{said:?}");
    assert!(said.stderr.contains("no majority"), "{}", said.stderr);
    subject.cluster.run(1).unwrap();
    subject.cluster.run(2).unwrap();
    subject.cluster.wait_until_converged().await.unwrap();
    let audited = admin.ok("audit report --identity desk").await;
    assert!(audited.contains("no-majority"), "{audited}");

    subject.cluster.kill(2);
    let stolen = subject.cluster.name(2);
    let line = format!("member remove {stolen} --compromised --cut-off-clients --yes");
    admin.ok(&line).await;
    subject.until_finding(Some("pc-17 (exposed)")).await;

    let token = admin.token("--role machine --name pc-17").await;
    subject.agent.write("token", &token).unwrap();
    subject.agent.start().unwrap();
    let replaced = wait::until("a new key", TIMEOUT, || async {
        let newest = admin.json("escrow find pc-17").await["keys"][0].clone();
        (newest["state"] == "active" && newest["id"] != id).then_some(())
    });
    let replaced = replaced.await;
    replaced.unwrap_or_else(|error| panic!("{error}: {}", subject.agent.log()));
    subject.until_finding(None).await;
}
