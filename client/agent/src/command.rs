//! The commands. Each has its own file.

mod check;
mod copies;
mod exec;
mod render;
pub(crate) mod run;
mod wait;

use std::{path::Path, process::ExitCode};

use holdfast_os::guarded_fs;

use crate::{
    arguments::{Arguments, Command},
    error::CommandError,
};

pub(crate) async fn run(arguments: Arguments) -> Result<ExitCode, CommandError> {
    match &arguments.command {
        // Windows refuses such settings when it loads them.
        _ if cfg!(windows) => {}
        Command::Run(run) => warn_if_shared(&run.config),
        Command::Render(render) => warn_if_shared(&render.config),
        Command::Check(check) => warn_if_shared(&check.config),
        _ => {}
    }
    match arguments.command {
        Command::Run(run) => run::run(&run).await,
        Command::Render(render) => render::run(&render).await,
        Command::Reload => crate::reload::request().await,
        Command::Exec(exec) => exec::run(exec).await,
        Command::Copies(copies) => copies::run(&copies),
        Command::Check(check) => check::run(&check).await,
        Command::Wait(wait) => wait::run(&wait).await,
        #[cfg(windows)]
        Command::Windows(command) => crate::windows::run(command).await,
        #[cfg(not(windows))]
        Command::Windows(_) => Err(CommandError::new(
            crate::error::Exit::Usage,
            "this command is for Windows; here, use `systemctl enable --now kvagent`",
        )),
    }
}

/// Settings name hooks, so no check of paths can limit their author.
fn warn_if_shared(settings: &Path) {
    if settings.is_file() && guarded_fs::is_shared(settings) {
        anstream::eprintln!(
            "warning: another user can change {}, and so act as root; keep the settings where only root \
             can change them",
            settings.display()
        );
    }
}
