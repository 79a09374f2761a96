//! The command line.

use std::{ffi::OsString, fmt, path::PathBuf};

use clap::{ArgAction, Parser, Subcommand};
use zeroize::Zeroizing;

use crate::{exec::OnChange, settings::DurationSetting};

/// Provides settings, secrets and certificates of a Holdfast cluster to the services of a node
#[derive(Debug, Parser)]
#[command(
    name = "kvagent",
    version = holdfast_model::version::for_people(),
    after_help = "Exit codes: 0 success, 1 failed or rejected, 2 invalid usage, 4 cluster unreachable. `exec` exits with the code of its command."
)]
pub struct Arguments {
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run the agent with everything in its settings, until it receives SIGTERM or SIGINT; SIGHUP reloads them
    #[command(after_help = "Example:\n  kvagent run --config /etc/holdfast/kvagent.toml")]
    Run(Run),
    /// For ExecReload= of the unit: make its agent apply new settings, and fail if it keeps the old ones
    #[command(hide = true)]
    Reload,
    /// Install sets of files, without the socket and the HTTP port
    #[command(after_help = "Example:\n  kvagent render --dry-run")]
    Render(Render),
    /// Run a command with keys as environment variables
    #[command(after_help = "Example:\n  kvagent exec --prefix shop/ --reveal -- ./shop")]
    Exec(Exec),
    /// Check the settings and templates, without connecting to a server unless --online is given
    #[command(after_help = "Example:\n  kvagent check --online")]
    Check(Check),
    /// List, restore or remove the copies of files that the agent has replaced, although it had not written them
    #[command(after_help = "Example:\n  kvagent copies --app shop")]
    Copies(Copies),
    /// Wait until this node has the cluster's current state, or after a time the last good one; fail if it has neither
    #[command(after_help = "Example:\n  kvagent wait --app shop --timeout 20s")]
    Wait(Wait),
    #[command(flatten)]
    Windows(WindowsCommand),
}

/// The commands that only Windows can run.
#[derive(Debug, Subcommand)]
pub(crate) enum WindowsCommand {
    /// On Windows: run the agent, and those of attached apps, as services. Repeat it after a change of the settings
    #[command(after_help = "Example:\n  kvagent install --token-file token.txt")]
    Install(Install),
    /// On Windows: stop and delete these services. Settings, files and certificates stay
    #[command(after_help = "Example:\n  kvagent uninstall")]
    Uninstall(Agents),
    /// For an upgrade, which could not create a deleted service again while any program has it open
    #[command(hide = true)]
    Stop(Agents),
    /// For the service manager
    #[command(hide = true)]
    Service(Run),
}

/// Arguments of `kvagent install`.
#[derive(Debug, clap::Args)]
pub(crate) struct Install {
    /// File with the token by which this machine enrols
    #[arg(long, value_name = "FILE", conflicts_with = "app")]
    pub(crate) token_file: Option<PathBuf>,

    /// The token itself, which other programs can see while this runs
    #[arg(long, value_name = "TOKEN", conflicts_with_all = ["app", "token_file"])]
    pub(crate) token: Option<Token>,

    #[command(flatten)]
    pub(crate) agents: Agents,
}

/// Selects the agents of this machine.
#[derive(Debug, clap::Args)]
pub(crate) struct Agents {
    /// Only the agent of this app
    #[arg(long, value_name = "NAME")]
    pub(crate) app: Option<holdfast_app::AppName>,
}

/// A token to enrol with. `Debug` does not show it.
#[derive(Clone)]
pub(crate) struct Token(#[cfg_attr(not(windows), expect(dead_code))] pub(crate) Zeroizing<String>);

impl From<String> for Token {
    fn from(text: String) -> Self {
        Self(Zeroizing::new(text))
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token(..)")
    }
}

/// Arguments of `kvagent wait`.
#[derive(Debug, clap::Args)]
pub(crate) struct Wait {
    /// Settings file of the agent
    #[arg(long, value_name = "FILE", default_value_os_t = default_settings())]
    pub(crate) config: PathBuf,

    /// Use the settings of this app's agent instead
    #[arg(long, value_name = "NAME", conflicts_with = "config")]
    pub(crate) app: Option<holdfast_app::AppName>,

    /// Time after which the last good state suffices; units: ms, s, m, h
    #[arg(long, value_name = "TIME", default_value = "30s")]
    pub(crate) timeout: DurationSetting,
}

/// Arguments of `kvagent run`.
#[derive(Debug, clap::Args)]
pub(crate) struct Run {
    /// Settings file of the agent
    #[arg(long, value_name = "FILE", default_value_os_t = default_settings())]
    pub(crate) config: PathBuf,
}

/// Arguments of `kvagent render`.
#[derive(Debug, clap::Args)]
pub(crate) struct Render {
    /// Settings file of the agent
    #[arg(long, value_name = "FILE", default_value_os_t = default_settings())]
    pub(crate) config: PathBuf,

    /// Install only this set; repeat the option for several [default: all sets]
    #[arg(long = "set", value_name = "NAME", action = ArgAction::Append)]
    pub(crate) sets: Vec<String>,

    /// Install each set once, run its hook if it changed, and exit
    #[arg(long)]
    pub(crate) once: bool,

    /// Show the changes as a unified diff without installing them; secrets are not shown
    #[arg(long)]
    pub(crate) dry_run: bool,
}

/// Run a command with keys as environment variables
///
/// The key PREFIX/db/port becomes the variable db__port: the parts of the name are joined with `__`. Numbers and
/// booleans are written as text, lists with one item per line, bytes as base64. These variables replace inherited
/// ones with the same name. The command is not started if a prefix has no keys, if two keys have the same name,
/// or if a key is a secret and --reveal is missing.
///
/// The signals TERM, INT, HUP, USR1, USR2, QUIT and WINCH are forwarded to the command. kvagent exits with the
/// command's exit code, with 128 plus the signal number if a signal ended it, with 127 if the program does not
/// exist, and with 126 if it cannot be started. After TERM, the command has --grace to exit before it is killed.
/// A command that keeps running for that time after INT or QUIT is assumed to have handled the signal. If kvagent
/// itself is killed with SIGKILL, the command keeps running.
#[derive(Debug, clap::Args)]
pub(crate) struct Exec {
    /// Prefix of the keys that become variables; repeat the option for several
    #[arg(long = "prefix", value_name = "PREFIX", required = true, action = ArgAction::Append)]
    pub(crate) prefixes: Vec<String>,

    /// Context file: the cluster's address and your certificate [default: $HOLDFAST_CONTEXT, or else the user's]
    #[arg(long, value_name = "FILE")]
    pub(crate) context: Option<PathBuf>,

    /// Node name whose overrides (KEY@node:NAME) apply [default: the host name]
    #[arg(long, value_name = "NAME")]
    pub(crate) node: Option<String>,

    /// Role whose overrides (KEY@role:NAME) apply; repeat the option for several, in order of increasing precedence
    #[arg(long = "role", value_name = "NAME", action = ArgAction::Append)]
    pub(crate) roles: Vec<String>,

    /// Folder for an encrypted cache, with which the command can be started while all servers are down. Without
    /// it, starting requires a server
    #[arg(long, value_name = "DIR")]
    pub(crate) state: Option<PathBuf>,

    /// Include secrets; all processes of the same user can read the environment
    #[arg(long)]
    pub(crate) reveal: bool,

    /// Variable that may change how programs run, such as PATH or LD_PRELOAD; repeat the option for several.
    /// Others of this kind are refused
    #[arg(long = "allow-variable", value_name = "NAME", action = ArgAction::Append)]
    pub(crate) allow_variables: Vec<String>,

    /// Action when the variables change: nothing, restart, or signal=NAME, such as signal=HUP
    ///
    /// The environment of a running process cannot change, so after a signal the command must read the new values
    /// in another way. Changes that leave the variables equal, or that cannot be applied, cause no action.
    #[arg(long, value_name = "ACTION", default_value = "nothing")]
    pub(crate) on_change: OnChange,

    /// Time for the command to exit before it is killed; units: ms, s, m, h
    #[arg(long, value_name = "TIME", default_value = "10s")]
    pub(crate) grace: DurationSetting,

    /// Time without further changes before a change is applied, to combine several changes; units: ms, s, m, h
    #[arg(long, value_name = "TIME", default_value = "500ms")]
    pub(crate) settle: DurationSetting,

    /// Instance name in `kvctl fleet`; should stay the same after a restart [default: node and program name]
    #[arg(long, value_name = "NAME")]
    pub(crate) instance: Option<String>,

    /// Command to run and its arguments, after --; no shell is involved
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub(crate) command: Vec<OsString>,
}

/// Arguments of `kvagent check`.
#[derive(Debug, clap::Args)]
pub(crate) struct Check {
    /// Settings file of the agent
    #[arg(long, value_name = "FILE", default_value_os_t = default_settings())]
    pub(crate) config: PathBuf,

    /// Also build the files from the cluster's current values, and report keys that they cannot contain
    #[arg(long)]
    pub(crate) online: bool,

    /// Unit of systemd in whose sandbox the agent will run [default: kvagent.service, if it uses this file]
    #[arg(long, value_name = "UNIT")]
    pub(crate) unit: Option<String>,
}

/// Arguments of `kvagent copies`.
#[derive(Debug, clap::Args)]
pub(crate) struct Copies {
    /// Settings file of the agent
    #[arg(long, value_name = "FILE", default_value_os_t = default_settings())]
    pub(crate) config: PathBuf,

    /// Use the settings of this app's agent instead
    #[arg(long, value_name = "NAME", conflicts_with = "config")]
    pub(crate) app: Option<holdfast_app::AppName>,

    /// Put this copy back at its path, and remove it from the list
    #[arg(long, value_name = "ID")]
    pub(crate) restore: Option<String>,

    /// Write the copy to this new file instead, and keep it in the list
    #[arg(long, value_name = "FILE", requires = "restore")]
    pub(crate) to: Option<PathBuf>,

    /// Delete this copy, or `all`
    #[arg(long, value_name = "ID", conflicts_with = "restore")]
    pub(crate) remove: Option<String>,
}

/// Default path of the settings file.
pub(crate) fn default_settings() -> PathBuf {
    holdfast_app::places::settings("/".as_ref()).join("kvagent.toml")
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn command_line_definition_is_valid() {
        Arguments::command().debug_assert();
    }

    #[test]
    fn dry_run_does_not_require_once() {
        let words = ["kvagent", "render", "--dry-run", "--set", "a", "--set", "b"];
        let arguments = Arguments::try_parse_from(words).unwrap();
        let Command::Render(render) = arguments.command else {
            panic!("{arguments:?}");
        };
        assert!(render.dry_run);
        assert_eq!(render.sets, ["a", "b"]);
    }
}
