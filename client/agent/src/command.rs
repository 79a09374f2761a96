//! The commands. Each has its own file.

mod check;
mod copies;
mod exec;
mod render;
pub(crate) mod run;
mod wait;

use std::process::ExitCode;

use crate::{
    arguments::{Arguments, Command},
    error::CommandError,
};

pub(crate) async fn run(arguments: Arguments) -> Result<ExitCode, CommandError> {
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
