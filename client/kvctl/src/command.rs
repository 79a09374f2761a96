//! The commands. Each has a file of its own with its arguments and its implementation.
//!
//! * `kv`: keys, values, their history, import and export.
//! * `secret`: encrypted values.
//! * `transit`: named keys for the data of services.
//! * `escrow`: secrets that machines have deposited.
//! * `certificate`: certificates of services.
//! * `config`: layered configuration, its schemas, emergency overrides, rollouts, and which services use which revision.
//! * `service`: services that fail over between nodes.
//! * `access`: identities, roles and grants.
//! * `cluster`: members, CA, keyring, backups, audit log, status and alerts.

pub(crate) mod access;
pub(crate) mod certificate;
pub(crate) mod cluster;
pub(crate) mod completion;
pub(crate) mod config;
mod context;
pub(crate) mod escrow;
pub(crate) mod kv;
pub(crate) mod lock;
pub(crate) mod secret;
pub(crate) mod service;
mod transit;

use std::process::ExitCode;

use clap::Subcommand;

use self::{
    access::{can, enroll, grant, identity, role},
    cluster::{alert, audit, backup, ca, check, keyring, member, status},
    config::{explain, fleet, overrides, rollout, schema},
    kv::{
        change, delete, diff, edit, export, get, history, import, list, put, rollback, txn, watch,
    },
};
use crate::{arguments::Arguments, console, error::CommandError, session::Session};

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    Put(put::Put),
    #[command(visible_alias = "show")]
    Get(get::Get),
    #[command(visible_alias = "ls")]
    List(list::List),
    #[command(visible_alias = "rm")]
    Delete(delete::Delete),
    Edit(edit::Edit),
    Txn(txn::Txn),
    History(history::History),
    Diff(diff::Diff),
    Rollback(rollback::Rollback),
    Watch(watch::Watch),
    Change(change::Change),
    Import(import::Import),
    Export(export::Export),
    Secret(secret::Secret),
    Transit(transit::Transit),
    Escrow(escrow::Escrow),
    Certificate(certificate::Certificate),
    Keyring(keyring::Keyring),
    Audit(audit::Audit),
    Backup(backup::Backup),
    Service(service::ServiceCommand),
    Lock(lock::Lock),
    Member(member::Member),
    Ca(ca::Ca),
    Role(role::Role),
    Grant(grant::Grant),
    Identity(identity::Identity),
    #[command(visible_alias = "enrol")]
    Enroll(enroll::Enroll),
    Can(can::Can),
    Explain(explain::Explain),
    Schema(schema::Schema),
    Rollout(rollout::Rollout),
    Fleet(fleet::Fleet),
    #[command(name = "override")]
    Overrides(overrides::Overrides),
    Status(status::Status),
    Check(check::Check),
    Alert(alert::Alert),
    Console(console::ConsoleCommand),
    Context(context::ContextCommand),
    Completion(completion::Completion),
    /// Show the version of kvctl
    Version,
}

/// Runs the command and returns the exit code of the process.
pub(crate) async fn run(arguments: Arguments) -> Result<ExitCode, CommandError> {
    let session = Session::new(arguments.common);
    let result = dispatch(arguments.command, &session).await;
    session.close().await;
    result
}

async fn dispatch(command: Command, session: &Session) -> Result<ExitCode, CommandError> {
    match command {
        Command::Put(command) => command.run(session).await?,
        Command::Get(command) => command.run(session).await?,
        Command::List(command) => command.run(session).await?,
        Command::Delete(command) => command.run(session).await?,
        Command::Edit(command) => command.run(session).await?,
        Command::Txn(command) => command.run(session).await?,
        Command::History(command) => command.run(session).await?,
        Command::Diff(command) => command.run(session).await?,
        Command::Rollback(command) => command.run(session).await?,
        Command::Watch(command) => command.run(session).await?,
        Command::Change(command) => command.run(session).await?,
        Command::Import(command) => command.run(session).await?,
        Command::Export(command) => command.run(session).await?,
        Command::Secret(command) => command.run(session).await?,
        Command::Transit(command) => command.run(session).await?,
        Command::Escrow(command) => command.run(session).await?,
        Command::Certificate(command) => command.run(session).await?,
        Command::Keyring(command) => command.run(session).await?,
        Command::Audit(command) => return command.run(session).await,
        Command::Backup(command) => command.run(session).await?,
        Command::Service(command) => command.run(session).await?,
        Command::Lock(command) => return command.run(session).await,
        Command::Member(command) => command.run(session).await?,
        Command::Ca(command) => command.run(session).await?,
        Command::Role(command) => command.run(session).await?,
        Command::Grant(command) => command.run(session).await?,
        Command::Identity(command) => command.run(session).await?,
        Command::Enroll(command) => command.run(session).await?,
        Command::Can(command) => return command.run(session).await,
        Command::Explain(command) => command.run(session).await?,
        Command::Schema(command) => return command.run(session).await,
        Command::Rollout(command) => command.run(session).await?,
        Command::Fleet(command) => return command.run(session).await,
        Command::Overrides(command) => return command.run(session).await,
        Command::Check(command) => return command.run(session).await,
        Command::Alert(command) => return command.run(session).await,
        Command::Status(command) => return command.run(session).await,
        Command::Console(command) => command.run(session).await?,
        Command::Context(command) => command.run(session).await?,
        Command::Completion(command) => command.run(session)?,
        Command::Version => session
            .output
            .line(concat!("kvctl ", env!("CARGO_PKG_VERSION")))?,
    }
    Ok(ExitCode::SUCCESS)
}
