//! The agents as services of Windows: `kvagent` for the main settings, and `kvagent-NAME` for each app.

use std::{
    io,
    path::{Path, PathBuf},
    process::ExitCode,
    time::{Duration, Instant},
};

use holdfast_app::{AppName, Attachment, places};
use holdfast_client::identity::Enrolment;
use holdfast_os::{
    Access, Directory, Owner, guarded_fs, own_service, replace_file, services::Service,
};
use zeroize::Zeroizing;

use super::event_log::SOURCE;
use crate::{
    arguments::{Agents, Install, Run, Token, WindowsCommand, default_settings},
    error::{CommandError, Exit, chain},
    preflight,
};

/// Runs one of the commands for services.
pub(crate) async fn run(command: WindowsCommand) -> Result<ExitCode, CommandError> {
    match command {
        WindowsCommand::Service(run) => serve(run).await?,
        _ if !holdfast_os::is_administrator() => {
            let why = "this needs an administrator; repeat it in a prompt opened with \"Run as administrator\"";
            return Err(CommandError::new(Exit::Usage, why));
        }
        WindowsCommand::Install(install) => install.run().await?,
        WindowsCommand::Uninstall(agents) => agents.stop(true)?,
        WindowsCommand::Stop(agents) => agents.stop(false)?,
    }
    Ok(ExitCode::SUCCESS)
}

impl Install {
    async fn run(self) -> Result<(), CommandError> {
        let token = self
            .token_file
            .as_deref()
            .map(Token::read)
            .transpose()?
            .or(self.token);
        if let Some(Token(text)) = &token {
            Enrolment::new(text.as_str())
                .map_err(|error| CommandError::from_error(Exit::Usage, &error))?;
        }
        let folder =
            prepare_folder().map_err(|error| CommandError::from_error(Exit::Failed, &error))?;
        if let Some(Token(text)) = &token {
            write(&folder.join("token"), text)?;
            if !default_settings().exists() {
                write(&default_settings(), FIRST_SETTINGS)?;
            }
        }
        SOURCE
            .register()
            .map_err(failed("register the source kvagent of the event log"))?;
        let mut agents = self.agents.selected();
        agents.retain(|(_, settings)| self.agents.app.is_some() || settings.exists());
        if agents.is_empty() {
            anstream::println!(
                "there is no agent to run yet; give --token-file, or use `kvctl app attach`"
            );
        }
        // A problem with one agent does not affect the others.
        let mut problems = Vec::new();
        for (name, settings) in &agents {
            match install(name, settings).await {
                Ok(()) => anstream::println!("the service {name} runs with {}", settings.display()),
                Err(error) => problems.push(error.to_string()),
            }
        }
        if problems.is_empty() {
            Ok(())
        } else {
            Err(CommandError::new(Exit::Failed, problems.join("\n")))
        }
    }
}

impl Agents {
    fn selected(&self) -> Vec<(String, PathBuf)> {
        let of_app = |app: &AppName| {
            (
                format!("{MAIN}-{app}"),
                Attachment::file(app, Path::new("/")),
            )
        };
        if let Some(app) = &self.app {
            return vec![of_app(app)];
        }
        let files = places::settings(Path::new("/")).join("apps").read_dir();
        let apps = files.into_iter().flatten().flatten().filter_map(|file| {
            file.file_name()
                .to_str()?
                .strip_suffix(".toml")?
                .parse()
                .ok()
        });
        [(MAIN.to_owned(), default_settings())]
            .into_iter()
            .chain(apps.map(|app| of_app(&app)))
            .collect()
    }

    fn stop(&self, deletes: bool) -> Result<(), CommandError> {
        for (name, _) in self.selected() {
            let service = Service(&name);
            match service
                .stop(Instant::now() + TIMEOUT)
                .and_then(|_| if deletes { service.delete() } else { Ok(()) })
            {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                deleted => {
                    deleted.map_err(failed(&format!("stop or delete the service {name}")))?
                }
            }
            anstream::println!(
                "the service {name} is {}",
                if deletes { "deleted" } else { "stopped" }
            );
        }
        Ok(())
    }
}

/// The name of the service that uses these settings, if they are in their usual place.
pub(super) fn name_for(settings: &Path) -> Option<String> {
    let all = Agents { app: None }.selected().into_iter();
    all.filter(|(_, file)| file == settings)
        .map(|(name, _)| name)
        .next()
}

/// An agent that runs keeps running if the settings are invalid.
async fn install(name: &str, settings: &Path) -> Result<(), CommandError> {
    let service = Service(name);
    let arguments = vec!["service".into(), "--config".into(), settings.into()];
    let registered =
        std::env::current_exe().and_then(|own| service.register(DESCRIPTION, &own, arguments));
    registered.map_err(failed(&format!("create the service {name}")))?;
    let deadline = || Instant::now() + TIMEOUT;
    if service.is_stopped().is_ok_and(|is_stopped| !is_stopped) {
        preflight::load(settings, None).await?;
        // What one administrator owns, SYSTEM would refuse. The new file belongs to all of them.
        write(
            settings,
            &guarded_fs::read_to_string(settings).map_err(failed("read the settings"))?,
        )?;
        service
            .stop(deadline())
            .map_err(failed(&format!("stop the service {name}")))?;
    }
    let Err(error) = service.start(START_TRIAL, deadline()) else {
        return Ok(());
    };
    preflight::load(settings, None).await?;
    let why = format!(
        "could not start the service {name}: {error}; the event log Application has the cause"
    );
    Err(CommandError::new(Exit::Failed, why))
}

async fn serve(run: Run) -> Result<(), CommandError> {
    let runtime = tokio::runtime::Handle::current();
    let main = move || {
        crate::logging::start();
        let ended = runtime.block_on(crate::command::run::run(&run));
        let log = |error: &CommandError| tracing::error!(settings = %run.config.display(), "the agent has stopped: {error}");
        ended
            .inspect_err(log)
            .map_or_else(|error| error.number(), |_| 0)
    };
    let served = tokio::task::spawn_blocking(|| own_service::run(main)).await;
    served.map_err(io::Error::other).flatten().map_err(|error| {
        let why = format!(
            "only the service manager runs this ({error}); use `kvagent install`, or `kvagent run`"
        );
        CommandError::new(Exit::Usage, why)
    })
}

/// One that an administrator has created lets every user add files.
fn prepare_folder() -> Result<PathBuf, holdfast_os::DirectoryError> {
    let (owner, mode) = (Owner::current(), 0o755);
    let folder = Directory::create(&places::settings(Path::new("/")), Access { owner, mode })?;
    if folder.access()?.is_world_writable() {
        folder.set_access(Access { owner, mode })?;
    }
    Ok(folder.path().to_owned())
}

fn write(file: &Path, text: &str) -> Result<(), CommandError> {
    let written =
        guarded_fs::entry(file).and_then(|file| replace_file(file, text.as_bytes(), 0o600));
    written.map_err(failed(&format!("write {}", file.display())))
}

fn failed(action: &str) -> impl FnOnce(io::Error) -> CommandError {
    move |error| {
        CommandError::new(
            Exit::Failed,
            format!("could not {action}: {}", chain(&error)),
        )
    }
}

impl Token {
    fn read(file: &Path) -> Result<Self, CommandError> {
        let content = Zeroizing::new(
            guarded_fs::read(file).map_err(failed(&format!("read {}", file.display())))?,
        );
        // A token is ASCII. This also reads the UTF-16 that `>` writes in PowerShell.
        let characters = content
            .iter()
            .filter(|it| it.is_ascii_graphic())
            .map(|it| char::from(*it));
        Ok(Self(Zeroizing::new(characters.collect())))
    }
}

const MAIN: &str = "kvagent";
const DESCRIPTION: &str =
    "Keeps settings, secrets and certificates from a Holdfast cluster up to date.";
const FIRST_SETTINGS: &str =
    "# After a change, run `kvagent install`.\r\n\r\n[enroll]\r\ntoken_file = 'token'\r\n";
const START_TRIAL: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(60);
