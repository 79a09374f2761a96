//! The commands that copy a backup off the node.

use std::path::Path;

use holdfast_kernel::dir::commands::Commands;

/// Each error says that a backup was not copied, and why.
pub(super) struct CopyCommands(Commands);

impl CopyCommands {
    /// Those that the node in this folder lists.
    pub(super) fn of(folder: &Path) -> Self {
        Self(Commands::new(folder, FILE, "command"))
    }

    /// Whether the node in this folder has a file with some. It is not read.
    pub(super) fn exist_in(folder: &Path) -> bool {
        folder
            .join(FILE)
            .metadata()
            .is_ok_and(|file| file.len() > 0)
    }

    pub(super) async fn names(&self) -> Result<Vec<String>, String> {
        self.0.names().await.map_err(not_copied)
    }

    /// Fails if there is none.
    pub(super) async fn required_names(&self) -> Result<Vec<String>, String> {
        let names = Some(self.names().await?).filter(|names| !names.is_empty());
        names.ok_or_else(|| {
            format!("this node has no copy command, so no backup was made; add one to {FILE} in its folder, or choose another node with `kvctl backup create --node`")
        })
    }

    /// Runs all of them, also after one has failed.
    pub(super) async fn run(&self, names: &[String], backup: &Path) -> Result<(), String> {
        let path = std::path::absolute(backup).unwrap_or_default();
        let mut outcome = Ok(());
        for name in names {
            let variable = ("HOLDFAST_BACKUP", &*path.to_string_lossy());
            outcome = outcome.and(self.0.run(name, variable, "").await.map(drop));
        }
        outcome.map_err(not_copied)
    }
}

pub(super) fn not_copied(why: impl std::fmt::Display) -> String {
    format!("a backup was not copied: {why}")
}

const FILE: &str = "backup-commands.toml";
