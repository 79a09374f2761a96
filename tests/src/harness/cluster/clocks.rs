//! Steps of the wall clocks of running nodes, by libfaketime. Timers are not affected.

use std::{fs, path::PathBuf};

use super::Cluster;
use crate::harness::clock;

impl Cluster {
    /// Within two seconds, the clock of a node is this many seconds ahead, or behind if negative. 0 is the right time.
    pub fn set_clock(&self, node: usize, ahead_seconds: i64) -> anyhow::Result<()> {
        anyhow::ensure!(
            self.options.wrong_clocks,
            "the cluster was started without `wrong_clocks`"
        );
        let new = self.folder.join("new.clock");
        fs::write(&new, format!("{ahead_seconds:+}\n"))?;
        Ok(fs::rename(new, self.clock_file(node))?)
    }

    /// Like [`Cluster::set_clock`], for all nodes.
    pub fn set_clocks(&self, ahead_seconds: i64) -> anyhow::Result<()> {
        (0..self.len()).try_for_each(|node| self.set_clock(node, ahead_seconds))
    }

    /// From its next start on, all clocks of a node run at this multiple of their speed. Replaces its own environment.
    pub fn slew_clock(&mut self, node: usize, rate: Option<f64>) -> anyhow::Result<()> {
        self.nodes[node].environment = rate.map(clock::slewed).transpose()?.unwrap_or_default();
        Ok(())
    }

    /// The variables that give a process, such as an agent, the clock of a node.
    pub fn clock_environment(&self, node: usize) -> Vec<(&'static str, String)> {
        if !self.options.wrong_clocks {
            return Vec::new();
        }
        let library = clock::library().expect("libfaketime is installed");
        vec![
            ("LD_PRELOAD", library.display().to_string()),
            (
                "FAKETIME_TIMESTAMP_FILE",
                self.clock_file(node).display().to_string(),
            ),
            ("FAKETIME_CACHE_DURATION", "1".to_owned()),
            ("FAKETIME_DONT_FAKE_MONOTONIC", "1".to_owned()),
            ("NO_FAKE_STAT", "1".to_owned()),
        ]
    }

    /// Without this file, the clock is right.
    fn clock_file(&self, node: usize) -> PathBuf {
        self.folder.join(format!("{}.clock", self.name(node)))
    }
}
