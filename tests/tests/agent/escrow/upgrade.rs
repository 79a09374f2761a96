//! Agents, nodes and `kvctl` are upgraded in any order, and no key has to be replaced for that.

use holdfast_tests::{
    harness::{Cluster, ClusterOptions, program, wait},
    releases::Release,
};

use super::{DISK, Subject};
use crate::TIMEOUT;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: builds earlier releases"]
async fn escrow_works_with_programs_of_an_earlier_release() {
    let release = Release("c8c4945".to_owned());
    let options = ClusterOptions {
        nodes: 1,
        program: Some(release.program("kvd")),
        ..ClusterOptions::default()
    };
    let cluster = Cluster::start_with(options).await.unwrap();
    let mut subject = Subject::on(cluster, "after_reveal = \"1s\"").await;
    subject.agent.write_script("use", DISK).unwrap();
    let (mut id, earlier_agent) = (String::new(), release.program("kvagent"));
    for upgrades_node in [false, true] {
        if upgrades_node {
            subject.cluster.upgrade();
            subject.cluster.stop(0).unwrap();
            subject.cluster.run(0).unwrap();
            wait::until_upgraded(&subject.cluster).await.unwrap();
        }
        for is_earlier in [false, true, false] {
            if is_earlier {
                subject.agent.start_program(&earlier_agent, &[])
            } else {
                subject.agent.start()
            }
            .unwrap();
            id = subject.active_other_than(&id).await;
            subject.agent.kill();
            assert!(subject.problems_of("pc-17").await.is_empty());
            let is_checked = upgrades_node && !is_earlier;
            assert_eq!(subject.keys().await[0]["checked"], is_checked);

            let mut kvctl = tokio::process::Command::new(release.program("kvctl"));
            kvctl.args(["escrow", "reveal", "pc-17", "--reason", "test", "--context"]);
            let revealed = program::run(kvctl.arg(&subject.desk.context)).await;
            assert_eq!(revealed.stdout, subject.agent.read("password"));
            let is_marked = || async { subject.problems_of("pc-17").await.pop() };
            let problem = wait::until("the mark", TIMEOUT, is_marked).await;
            assert_eq!(problem.unwrap(), "revealed");
        }
    }
    assert_eq!(subject.keys().await.len(), 6);
}
