//! Explains a change that has failed its trial.
//!
//! What a service writes may quote a password. So it is read only from the journal of this machine, and goes only to the terminal.

use std::{
    path::Path,
    process::Stdio,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use holdfast_app::{App, AppName, Attachment, Definition, Revert, windows_path::shown};
use holdfast_model::advice::quoted;
use holdfast_os::Start as _;
use tokio::{process::Command, time::timeout};

use super::units;

/// Where a change has come from.
#[derive(Clone, Copy)]
pub(crate) enum Origin {
    /// From the files on this machine, which still have it.
    KeptFiles,
    /// From the files on this machine, which the revert has replaced.
    ReplacedFiles,
    /// From an editor.
    Editor,
    /// From an earlier revision.
    History,
}

/// The message, with the lines of [`local_cause`].
pub(crate) fn explain(
    app: &App,
    definition: &Definition,
    revert: &Revert,
    cause: &[String],
    origin: Origin,
) -> String {
    let name = app.name();
    let mut lines = vec![format!("the change was reverted: {}", revert.reason)];
    let log = definition.log_command(name);
    match (&revert.node, cause) {
        (None, _) => {}
        (Some(node), []) => lines.push(format!(
            "The service's own error is on {node}; run there: `{log}`"
        )),
        (Some(node), cause) => {
            lines.push(format!(
                "The service has written this on {node} (`{log}` has more):"
            ));
            lines.extend(cause.iter().map(|line| format!("  {line}")));
        }
    }
    let revision = revert.revision;
    lines.push(match (origin, &revert.paths[..]) {
        (_, []) => format!("The store still has the same files, and `kvctl app rollback {name}` undoes their last change."),
        (Origin::KeptFiles, _) => format!(
            "Your edit is still in the files on this machine. Correct it and push again, or undo it with `kvctl app discard {name}`."
        ),
        (Origin::ReplacedFiles, _) => format!(
            "This machine has the stored files again. `kvctl app discard {name} --to {revision}` brings your edit back."
        ),
        (Origin::Editor, [path, ..]) => format!(
            "`kvctl app edit {name} {} --revision {revision}` opens the rejected edit again.",
            quoted(&shown(path))
        ),
        (Origin::History, _) => "The service keeps its present files.".to_owned(),
    });
    if !revert.paths.is_empty() {
        let option = app.option_advice("\nIf the service was down before, add --now.");
        return lines.join("\n") + option;
    }
    lines.join("\n")
}

/// What the service and its commands have written during the trial. Empty unless this machine has made it.
pub(super) async fn local_cause(
    name: &AppName,
    definition: &Definition,
    revert: &Revert,
) -> Vec<String> {
    let attachment = Attachment::read(&Attachment::file(name, Path::new("/")));
    let is_here = attachment.is_ok_and(|it| it.is_some_and(|it| revert.node == Some(it.node)));
    if !is_here {
        return Vec::new();
    }
    let agent = format!("kvagent@{name}.service");
    let units = definition.units().chain([agent.as_str()]);
    // Unlike --unit, this leaves out what systemd says about them.
    own_lines(&journal(revert, units.map(|unit| format!("_SYSTEMD_UNIT={unit}"))).await)
}

/// What AppArmor or SELinux has denied on this machine during the trial, and what is still to be allowed here.
pub(super) async fn denials(
    name: &AppName,
    definition: &Definition,
    revert: &Revert,
) -> Vec<String> {
    let Ok(Some(attachment)) = Attachment::read(&Attachment::file(name, Path::new("/"))) else {
        return Vec::new();
    };
    let mut lines = units::missing_permissions(&attachment, definition);
    if revert.node == Some(attachment.node) {
        let of_kernel = journal(
            revert,
            ["_TRANSPORT=kernel", "_TRANSPORT=audit"].map(str::to_owned),
        )
        .await;
        let denials = denials_in(&of_kernel).into_iter().take(MAX_DENIALS);
        lines.splice(
            ..0,
            denials.map(|line| format!("the kernel has denied this meanwhile: {line}")),
        );
    }
    lines
}

/// The journal can get each denial in two ways, with different beginnings.
fn denials_in(journal: &str) -> Vec<&str> {
    let mut denials = Vec::new();
    for line in journal.lines() {
        let start = line
            .find(r#"apparmor="DENIED""#)
            .or(line.find("avc:  denied"));
        let denial = start.map(|start| &line[start..]);
        denials.extend(denial.filter(|it| !denials.contains(it)));
    }
    denials
}

/// The matching messages from the time of the trial. Empty if the journal cannot be read.
async fn journal(revert: &Revert, matches: impl IntoIterator<Item = String>) -> String {
    let mut journal = Command::new("journalctl");
    journal
        .args(["--quiet", "--no-pager", "--output=cat"])
        .arg(format!("--since={}", journal_time(revert.began)))
        .arg(format!("--until={}", journal_time(revert.ended)))
        .args(matches)
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .kill_on_drop(true);
    let Ok(child) = journal.start() else {
        return String::new();
    };
    match timeout(JOURNAL_TIMEOUT, child.wait_with_output()).await {
        Ok(Ok(output)) => String::from_utf8_lossy(&output.stdout).into_owned(),
        _ => String::new(),
    }
}

/// The first different lines that are not of the agent's own log. A check that is repeated writes the same again.
fn own_lines(journal: &str) -> Vec<String> {
    let mut lines = Vec::new();
    for line in journal
        .lines()
        .filter(|line| !line.is_empty() && !is_of_agent(line))
    {
        if lines.len() < MAX_LINES && !lines.iter().any(|known| known == line) {
            lines.push(line.to_owned());
        }
    }
    lines
}

/// Such a line has a time, a level, and perhaps spans before the module.
fn is_of_agent(line: &str) -> bool {
    let mut words = line.split_whitespace();
    let has_time = words
        .next()
        .is_some_and(|it| it.parse::<jiff::Timestamp>().is_ok());
    has_time && words.any(|it| it.starts_with("kvagent::") || it.starts_with("holdfast_"))
}

fn journal_time(time: SystemTime) -> String {
    let time = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    format!("@{}.{:06}", time.as_secs(), time.subsec_micros())
}

const MAX_DENIALS: usize = 4;
const MAX_LINES: usize = 20;
const JOURNAL_TIMEOUT: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_denial_is_shown_once() {
        let denial = r#"apparmor="DENIED" operation="open" profile="named""#;
        let journal = format!("AVC {denial}\neth0: link up\naudit: type=1400 {denial}\n");
        assert_eq!(denials_in(&journal), [denial]);
    }

    #[test]
    fn only_what_the_service_has_written_is_shown_and_only_once() {
        let journal = "2026-01-02T03:04:05.678901Z  INFO kvagent::reconcile: installed set=shop\n\
            shop.conf:3: unknown option\n\
            2026-01-02T03:04:06.000000Z ERROR shop: cannot start\n\
            shop.conf:3: unknown option\n";
        let expected = [
            "shop.conf:3: unknown option",
            "2026-01-02T03:04:06.000000Z ERROR shop: cannot start",
        ];
        assert_eq!(own_lines(journal), expected);
    }
}
