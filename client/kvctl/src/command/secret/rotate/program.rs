//! The program that changes a login.

#![cfg_attr(
    windows,
    allow(
        dead_code,
        unused_imports,
        reason = "it has no guard, and refuses the command"
    )
)]

use std::{ffi::OsString, time::Duration};

use holdfast_client::{
    Client,
    rotation::{Login, Revoked},
};

use crate::{convert::duration, error::CommandError};

pub(super) struct Program<'a> {
    pub(super) client: &'a Client,
    pub(super) command: &'a [OsString],
}

/// Fails before a rotation begins that this program could not continue.
pub(super) fn check(command: &[OsString]) -> Result<(), CommandError> {
    if cfg!(windows) {
        return Err(CommandError::usage(
            "`kvctl secret rotate` is not available on Windows; nothing was changed. A program can rotate a password with the SDK",
        ));
    }
    match command.first() {
        Some(name) if holdfast_os::find_program(name).is_none() => {
            Err(CommandError::usage(format!(
                "{} is missing or not executable; nothing was changed",
                name.display()
            )))
        }
        _ => Ok(()),
    }
}

impl Program<'_> {
    pub(super) async fn set(&self, login: Login) -> Result<(), CommandError> {
        match self.run("set", login).await? {
            0 => Ok(()),
            code => Err(exited(code)),
        }
    }

    pub(super) async fn revoke(&self, login: Login) -> Result<Revoked, CommandError> {
        match self.run("revoke", login).await? {
            0 => Ok(Revoked::Ended),
            IN_USE => Ok(Revoked::InUse),
            code => Err(exited(code)),
        }
    }

    /// Returns the exit code.
    #[cfg(unix)]
    async fn run(&self, verb: &str, login: Login) -> Result<i32, CommandError> {
        use holdfast_guard::Ending;

        let now = if login.is_urgent { "1" } else { "" };
        let variables = [
            ("HOLDFAST_USER", login.user),
            ("HOLDFAST_OLD_USER", login.old_user),
            ("HOLDFAST_NOW", now.to_owned()),
        ];
        let command = crate::leased_command::LeasedCommand {
            client: self.client,
            lease: &login.lease,
            what: "the lock of this rotation".to_owned(),
            command: [self.command, &[verb.into()]].concat(),
            variables: variables
                .map(|(name, value)| (name.to_owned(), value))
                .into(),
            input: Some(login.password),
        };
        let limit = tokio::time::Instant::now() + TIME_LIMIT;
        match command.run(tokio::time::sleep_until(limit), None).await {
            Ok(Ending::Exited(0)) => Ok(0),
            _ if tokio::time::Instant::now() >= limit => Err(CommandError::failed(format!(
                "the program was stopped after {}",
                duration::show(TIME_LIMIT)
            ))),
            Ok(Ending::Exited(code)) => Ok(code),
            Ok(Ending::Signalled(signal)) => Err(CommandError::failed(format!(
                "the program was ended by signal {signal}"
            ))),
            Ok(Ending::NotStarted(why) | Ending::Other(why)) => Err(CommandError::failed(why)),
            Err(error) => Err(error),
        }
    }

    #[cfg(windows)]
    async fn run(&self, _: &str, _: Login) -> Result<i32, CommandError> {
        check(self.command).map(|()| 0)
    }
}

fn exited(code: i32) -> CommandError {
    CommandError::failed(format!("the program exited with {code}"))
}

/// `EX_TEMPFAIL`.
const IN_USE: i32 = 75;
const TIME_LIMIT: Duration = Duration::from_mins(5);
