//! The folders that `tests/releases/listed.txt` has written with `kvd run --members` open as the same cluster.

use std::fs;

use holdfast_tests::releases::Release;

use super::{ca::replace_ca, shell::Shell};

#[tokio::test]
async fn listed_nodes_of_earlier_releases_continue_their_cluster() {
    for archive in Release::all_recorded("listed.tar.gz") {
        eprintln!("opening {}", archive.display());
        let mut shell = Shell::new(None, None);
        shell.set("DATA", archive.display());
        shell.succeed("tar -xzf \"$DATA\" --no-same-owner").await;
        shell.succeed("move_nodes").await;
        replace_ca(&["n1", "n2", "n3"].map(|node| shell.folder.join(node)));
        // As the steps of the upgrade say.
        shell.succeed("cp -r n1/context admin").await;
        for node in 1..=3 {
            let run = format!("kvd run --dir n{node} --advertise $N{node} $(list_options) &");
            shell.run(&run).await;
        }
        shell.succeed("retry kvctl status --wait healthy").await;

        shell.succeed("retry test ! -e n1/context").await;
        let recorded = fs::read_to_string(shell.folder.join("identity")).unwrap();
        assert_eq!(shell.succeed("cluster_identity").await, recorded);
        let values = "command kvctl -o raw get color && command kvctl -o raw secret get password";
        assert_eq!(shell.succeed(values).await.replace('\n', ""), "redhunter2");
        shell.succeed("kvctl put color blue").await;

        // The recovery secret still gives the key that the release has derived from it.
        shell.succeed("kvctl backup create --out shop.backup").await;
        shell.succeed(DRILL).await;
    }
}

const DRILL: &str =
    "kvd verify-backup shop.backup --authority n1/tls/ca.crt --shares-file recovery-secret --drill";
