//! Starts `holdfast.service`, and waits for its node.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use holdfast_client::internal::local_node::{self, Answer};
use nix::unistd::Uid;

/// Fails unless this process can start a unit that runs the node in `dir`. Changes nothing.
pub(crate) fn check(dir: &Path) -> Result<(), String> {
    let unusable = |why: &str| {
        format!(
            "--start {why}; nothing was written. Without --start, you start the node yourself with `kvd run`"
        )
    };
    let shown = holdfast_os::systemctl::run(&["show", "--property=LoadState,ExecStart", UNIT])
        .map_err(|why| unusable(&format!("needs a running systemd ({why})")))?;
    if !shown.lines().any(|line| line == "LoadState=loaded") {
        return Err(unusable(&format!(
            "needs {UNIT}, which is missing or masked: install the package"
        )));
    }
    let mut words = shown.split([' ', '=']).skip_while(|word| *word != "--dir");
    if let Some(own) = words.nth(1).map(Path::new)
        && super::resolved(own) != super::resolved(dir)
    {
        return Err(unusable(&format!(
            "starts {UNIT}, which runs the node in {}: give that folder as --dir",
            own.display()
        )));
    }
    if Uid::effective().is_root() {
        Ok(())
    } else {
        Err(unusable("needs root: use sudo"))
    }
}

/// Enables and starts the unit. Returns when the node serves in its role.
pub(crate) fn start(dir: &Path) -> Result<Answer, String> {
    let failed = |why: String| {
        format!(
            "{why}. The node's folder is complete; see `journalctl -u holdfast`, then repeat this command"
        )
    };
    holdfast_os::systemctl::run(&["enable", "--now", UNIT])
        .map_err(|why| failed(format!("{UNIT} did not start ({why})")))?;
    let (begun, mut is_announced) = (Instant::now(), false);
    loop {
        let why = match local_node::ask(dir) {
            Ok(answer) => match answer.waiting {
                None => return Ok(answer),
                Some(why) => why,
            },
            Err(error) => format!("the node does not answer: {error}"),
        };
        if begun.elapsed() > TIMEOUT {
            return Err(failed(format!(
                "{UNIT} was started, but does not serve after {TIMEOUT:?}: {why}. Check that the nodes reach \
                 each other at their addresses"
            )));
        }
        if begun.elapsed() > QUIET && !is_announced {
            anstream::eprintln!("waiting: {why}");
            is_announced = true;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

pub(crate) const UNIT: &str = "holdfast.service";
const TIMEOUT: Duration = Duration::from_secs(120);
/// After this time, the user learns what the command waits for.
const QUIET: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
