//! `kvd operator`: certificates of operators, made with the CA key in a voter's folder.

use std::{error::Error, path::PathBuf, time::SystemTime};

use clap::Subcommand;
use holdfast_kernel::dir::{CONTEXT, NodeDir};
use holdfast_seal::Protector;

use super::{absolute, secret_files::SecretFiles};
use crate::{
    cli::{issuer::Issuer, owner::AsOwner, run::forbid_core_dumps, service_dir, start::resolved},
    setup::operator::ADMIN,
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
        /// Folder for the context [default: `context` in the node's folder, unless its keys are protected]
        #[arg(long, value_name = "FOLDER")]
        out: Option<PathBuf>,
        #[command(flatten)]
        secrets: SecretFiles,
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
            secrets,
            passphrase_fd,
        } = self;
        forbid_core_dumps()?;
        let unlock = secrets.read()?.unlock()?;
        let is_outside = |out: &PathBuf| !resolved(out).starts_with(resolved(&dir));
        let stays_outside = out.as_ref().is_some_and(is_outside);
        let mut owner = AsOwner::of(&dir)?;
        let mut node = NodeDir::open_without_lock(owner.path())?;
        if node.protector() != Protector::File && !stays_outside {
            return Err(NEEDS_PLACE.into());
        }
        if node.has_sealed_keys() {
            node.unlock_with(owner.as_caller(|| unlock.ask_for(&node, passphrase_fd))??);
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

const NEEDS_PLACE: &str = "a context in the node's folder would defeat the protection of its keys; nothing was \
    written. Name a place outside that folder with --out FOLDER";
