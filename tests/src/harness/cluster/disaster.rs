//! The loss of nodes, recovering a survivor, and restoring a backup.

use std::fs;

use anyhow::Context as _;
use holdfast_client::Role;

use super::{Cluster, succeed};
use crate::harness::program::{self, ProgramOutput};

impl Cluster {
    /// Kills all nodes and deletes their folders.
    pub fn destroy_all(&mut self) -> anyhow::Result<()> {
        self.kill_all();
        for node in &self.nodes {
            fs::remove_dir_all(&node.dir)
                .with_context(|| format!("deleting {}", node.dir.display()))?;
        }
        Ok(())
    }

    /// Runs `kvd recover` on the folder of a node.
    pub async fn recover(&self, node: usize, arguments: &[&str]) -> ProgramOutput {
        let mut command = tokio::process::Command::from(self.kvd(node));
        command.arg("recover").arg("--dir").arg(self.dir(node));
        program::run(command.args(arguments)).await
    }

    /// Restores the first node with `kvd restore` and these arguments, at its old address, and starts it.
    /// [`Cluster::add_node`] adds the others again.
    pub async fn restore(&mut self, arguments: &[&str]) -> anyhow::Result<String> {
        self.nodes.truncate(1);
        let mut command = self.kvd(0);
        let node = &self.nodes[0];
        command
            .arg("restore")
            .arg("--dir")
            .arg(&node.dir)
            .args(["--name", &node.name, "--listen", &node.listen])
            .args(["--advertise", &node.advertise, "--http", &node.http])
            .args(arguments);
        if self.options.etcd {
            command.args(["--etcd-listen", &node.etcd[0]]);
        }
        let said = succeed(&mut command)?;
        self.write_missing_context()?;
        self.begin(0, Role::Voter).await?;
        Ok(said)
    }
}
