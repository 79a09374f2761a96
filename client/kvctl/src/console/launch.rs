//! Opens the operator's browser.
//!
//! Every local user can read the arguments of a process. The browser therefore gets the path of a file that only the
//! operator can read, and that file posts the token.

use std::{
    io::{self, Write as _},
    process::Stdio,
};

use holdfast_os::{Start as _, interactive};
use maud::{DOCTYPE, html};
use tempfile::TempPath;
use tokio::process::Command;

use crate::error::CommandError;

/// Starts the browser. The returned file must exist until the browser has signed in.
pub(super) fn open(origin: &str, token: &str) -> Result<TempPath, CommandError> {
    let browser = std::env::var("BROWSER")
        .ok()
        .filter(|name| !name.is_empty());
    let browser = browser.as_deref().unwrap_or(interactive::BROWSER);
    let failed = |error| {
        CommandError::failed(format!(
            "could not start {browser}: {error}; open the address in a browser and enter the token"
        ))
    };
    let file = sign_in_file(origin, token).map_err(failed)?;
    let mut command = Command::new(browser);
    command
        .arg(&file)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    // Ctrl-c must not close the operator's other tabs.
    interactive::detach(&mut command);
    command.start().map_err(failed)?;
    Ok(file)
}

fn sign_in_file(origin: &str, token: &str) -> io::Result<TempPath> {
    let page = html! {
        (DOCTYPE)
        title { "Holdfast" }
        form method="post" action={ (origin) "/" } {
            input type="hidden" name="token" value=(token);
            button { "Open the console" }
        }
        script { "document.forms[0].submit()" }
    };
    let mut file = tempfile::Builder::new()
        .prefix("kvctl-console-")
        .suffix(".html")
        .make(|path| holdfast_os::create_file(path, 0o600))?;
    file.write_all(page.into_string().as_bytes())?;
    Ok(file.into_temp_path())
}
