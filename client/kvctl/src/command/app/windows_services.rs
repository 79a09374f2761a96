//! The services of Windows that an app has on this machine: its agent, and the one that `--unit` names.

use std::path::Path;

use holdfast_app::{AppName, Attachment, Definition};
use holdfast_os::{Owner, services::Service};

use super::agent_settings::{kvagent, output_of, write_settings};
use crate::{error::CommandError, session::Session};

/// Fails unless this process can change services, and that of the app exists.
pub(super) fn check(_: &AppName, definition: &Definition) -> Result<(), CommandError> {
    if !holdfast_os::is_administrator() {
        return Err(CommandError::usage(
            "this needs an administrator; nothing was changed, repeat it in a prompt opened with \"Run as administrator\"",
        ));
    }
    let Some(unit) = &definition.unit else {
        return Ok(());
    };
    let account = Service(unit).account().map_err(|error| {
        CommandError::failed(format!(
            "{unit}: {error}; nothing was changed. Install the service first, and give its name, which `sc query state= all` shows"
        ))
    })?;
    Owner::resolve(Some(&account), None).map(drop).map_err(|_| {
        CommandError::failed(format!(
            "{unit} runs as {account}, which Windows cannot find now; nothing was changed, check the connection to the domain"
        ))
    })
}

/// A service of Windows has one name.
pub(super) fn resolve_aliases(_: &Session, _: &mut Definition) -> Result<(), CommandError> {
    Ok(())
}

/// Each node finds the account of the service by itself.
pub(super) fn inspect(_: &Session, _: &mut Definition, _: bool) -> Result<(), CommandError> {
    Ok(())
}

/// That of the service, as an identifier, so that the agent needs no domain controller when it starts.
pub(super) fn account(definition: &Definition) -> Option<String> {
    let name = Service(definition.unit.as_ref()?).account().ok()?;
    Some(Owner::resolve(Some(&name), None).ok()?.names().0)
}

/// Where the messages of its agent are.
pub(super) fn log(_: &AppName) -> String {
    "the source kvagent in the event log Application".to_owned()
}

/// Writes the settings, and starts the agent as a service.
pub(super) fn attach(
    attachment: &Attachment,
    definition: &Definition,
    file: &Path,
) -> Result<(), CommandError> {
    write_settings(attachment, definition, file)?;
    output_of(kvagent().args(["install", "--app", attachment.app.name.as_str()])).map(drop)
}

/// Does nothing, because this node may be passive.
pub(super) fn start_service(_: &Definition) -> Result<(), CommandError> {
    Ok(())
}

/// No service is stopped by `detach`.
pub(super) fn how_to_start(_: &str, _: &AppName) -> String {
    String::new()
}

/// Stops the agent and deletes its service. No service has had failover.
pub(super) fn detach(name: &AppName, _keeps_service: bool) -> Result<Vec<String>, CommandError> {
    output_of(kvagent().args(["uninstall", "--app", name.as_str()])).map(|_| Vec::new())
}

/// Only AppArmor and SELinux need any.
pub(super) fn missing_permissions(_: &Attachment, _: &Definition) -> Vec<String> {
    Vec::new()
}
