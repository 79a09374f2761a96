//! Random edits, kills and outages: the nodes converge, and no content is lost that had settled.

use std::collections::BTreeSet;

use holdfast_tests::{harness::wait, nightly, scenario};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use rustix::process::Signal;

use super::{Machine, attached, tree};
use crate::TIMEOUT;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn capturing_nodes_converge_and_lose_no_settled_content() {
    let seed = scenario::seed();
    println!("HOLDFAST_SEED={seed}");
    let mut random = StdRng::seed_from_u64(seed);
    let (mut cluster, first, second) = attached(&["--capture"]).await;
    let mut third = Machine::new(&cluster, "n3");
    third.app("attach", &[]).await.success();
    third.start();
    third.until_status("").await;
    let mut machines = [first, second, third];

    for round in 0..nightly::or(5, 60) {
        let (victim, fault) = (random.random_range(0..3), random.random_range(0..5));
        match fault {
            0 => machines[victim].agent = None,
            // For the others, this is a partition.
            1 => machines[victim]
                .agent
                .as_mut()
                .unwrap()
                .signal(Signal::STOP),
            2 => cluster.kill(0),
            _ => {}
        }
        // Each machine writes a file once in a round, so only an agent can remove that content.
        let mut written = Vec::new();
        for machine in &machines {
            let name = ["a", "b", "sub/c", "sub/d"][random.random_range(0..4)];
            let content = format!("{round} {}", machine.name);
            machine.write(name, &content);
            written.push((name, content));
            tokio::time::sleep(std::time::Duration::from_millis(
                random.random_range(0..500),
            ))
            .await;
        }
        match fault {
            0 | 3 => machines[victim].start(),
            1 => machines[victim]
                .agent
                .as_mut()
                .unwrap()
                .signal(Signal::CONT),
            2 => cluster.run(0).unwrap(),
            _ => {}
        }
        let agree = || async {
            for machine in &machines {
                machine
                    .app("diff", &["--names"])
                    .await
                    .code
                    .filter(|code| *code == 0)?;
            }
            machines
                .iter()
                .all(|it| tree(&it.path("")) == tree(&machines[0].path("")))
                .then_some(())
        };
        let logs = || machines.each_ref().map(Machine::log).join("\n");
        wait::until("the same files", TIMEOUT, agree)
            .await
            .unwrap_or_else(|_| panic!("round {round}\n{}", logs()));

        let mut found = stored_contents(&machines[0], written.len()).await;
        for machine in &machines {
            found.extend(machine.kept().await.into_iter().map(|(_, content)| content));
            machine.copies(&["--remove", "all"]).await;
        }
        for (name, content) in written {
            assert!(
                found.contains(&content),
                "{content:?} of {name} is lost\n{}",
                logs()
            );
        }
    }
}

/// Those of the latest revisions.
async fn stored_contents(machine: &Machine, revisions: usize) -> BTreeSet<String> {
    let (history, mut contents) = (
        machine
            .admin
            .json(&format!("app history shop --limit {revisions}"))
            .await,
        BTreeSet::new(),
    );
    for version in history["versions"].as_array().unwrap() {
        let (revision, folder) = (&version["revision"], machine.root.join("export"));
        machine
            .admin
            .ok(&format!(
                "app export shop --revision {revision} --root {}",
                folder.display()
            ))
            .await;
        contents.extend(
            tree(&folder)
                .into_iter()
                .flat_map(|(.., content)| String::from_utf8(content)),
        );
        std::fs::remove_dir_all(folder).unwrap();
    }
    contents
}
