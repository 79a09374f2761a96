//! `kvd operator`: certificates of operators, made with the CA key in a voter's folder.

use std::{error::Error, path::PathBuf, time::SystemTime};

use clap::Subcommand;
use holdfast_kernel::dir::{CONTEXT, NodeDir, node_key};

use super::absolute;
use crate::{
    cli::{owner::AsOwner, service_dir},
    setup::operator::{ADMIN, Issuer},
};

#[derive(Debug, Subcommand)]
pub(super) enum OperatorArguments {
    /// Write a context with a new key and certificate
    ///
    /// The operator keeps its roles. Revoke it instead if somebody else may have its old key.
    #[command(after_help = "Example:\n  kvd operator renew --dir /var/lib/holdfast")]
    Renew {
        /// Folder of a voter
        #[arg(long, value_name = "DIR", env = service_dir::variable())]
        dir: PathBuf,
        /// Name of the operator
        #[arg(long, default_value = ADMIN)]
        name: String,
        /// Folder for the context [default: `context` in the node's folder]
        #[arg(long, value_name = "FOLDER")]
        out: Option<PathBuf>,
        /// Read the passphrase of the node key from this file descriptor instead of $HOLDFAST_PASSPHRASE
        /// or a prompt
        #[arg(long, value_name = "N")]
        passphrase_fd: Option<u32>,
    },
}

impl OperatorArguments {
    pub(super) fn execute(self) -> Result<(), Box<dyn Error>> {
        let Self::Renew {
            dir,
            name,
            out,
            passphrase_fd,
        } = self;
        let mut owner = AsOwner::of(&dir)?;
        let mut node = NodeDir::open_without_lock(owner.path())?;
        if node.has_sealed_keys() {
            node.unlock_with(owner.as_caller(|| node_key::unlock(&node, passphrase_fd))??);
        }
        let issuer = Issuer::load(&node)?;
        let mut folder = owner.path().join(CONTEXT);
        if let Some(out) = &out {
            drop(owner);
            owner = AsOwner::of_new(out)?;
            folder = owner.path().to_owned();
        }
        issuer.renew(&folder, &name, SystemTime::now())?;
        let context = out
            .unwrap_or_else(|| dir.join(CONTEXT))
            .join(format!("{name}.toml"));
        anstream::println!(
            "client/{name} has a new certificate.\n\n  export HOLDFAST_CONTEXT={}\n  kvctl status",
            absolute(&context).display()
        );
        Ok(())
    }
}
