//! `kvd operator`: certificates of operators, made with the CA key in a voter's folder.

use std::{error::Error, path::PathBuf, time::SystemTime};

use clap::{Args, Subcommand};

use super::absolute;
use crate::cli::{
    operator::{self, ADMIN},
    service_dir,
};

#[derive(Debug, Args)]
#[command(arg_required_else_help = true)]
pub(super) struct OperatorArguments {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Write a context with a new key and certificate
    ///
    /// The operator keeps its roles. Revoke it instead if somebody else may have its old key.
    Renew {
        /// Folder of a voter
        #[arg(long, value_name = "DIR")]
        dir: PathBuf,
        /// Name of the operator
        #[arg(long, default_value = ADMIN)]
        name: String,
        /// Folder for the context [default: `context` in the node's folder]
        #[arg(long, value_name = "FOLDER")]
        out: Option<PathBuf>,
    },
}

impl OperatorArguments {
    pub(super) fn execute(self) -> Result<(), Box<dyn Error>> {
        let Action::Renew { dir, name, out } = self.action;
        let context = operator::renew(&dir, &name, out.as_deref(), SystemTime::now())?;
        service_dir::restore_owner(&dir)?;
        anstream::println!(
            "client/{name} has a new certificate.\n\n  export HOLDFAST_CONTEXT={}\n  kvctl status",
            absolute(&context).display()
        );
        Ok(())
    }
}
