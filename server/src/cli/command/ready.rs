//! `kvd ready`: a probe that asks the node's local socket.

use std::{error::Error, path::PathBuf};

use clap::Args;
use holdfast_client::internal::local_node;

use crate::cli::service_dir;

#[derive(Debug, Args)]
pub(super) struct ReadyArguments {
    /// Folder of the node
    #[arg(long, value_name = "DIR", env = service_dir::variable(), default_value = service_dir::PATH)]
    dir: PathBuf,
}

impl ReadyArguments {
    pub(super) fn execute(self) -> Result<(), Box<dyn Error>> {
        let answer = local_node::ask(&self.dir).map_err(|error| {
            format!(
                "no node answers for {}: {error}; start it, or name its folder with --dir",
                self.dir.display()
            )
        })?;
        if let Some(why) = answer.waiting {
            return Err(format!("{} is not ready: {why}", answer.node).into());
        }
        anstream::println!("{} is ready", answer.node);
        Ok(())
    }
}
