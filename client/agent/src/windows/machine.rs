//! The part of `kvagent check` that tries on this machine what the tests under Wine cannot prove.
//!
//! Each point is confirmed, or stays unproven with the reason. Only a result that exposes secrets is an error.

use std::{
    error::Error,
    fs, io,
    process::{Command, Stdio},
};

use holdfast_os::{Access, Directory, Owner, Start as _, event_log::Level, services::Service};

use super::{certificates, event_log::SOURCE, service::name_for};
use crate::{install::RecordFile, settings::Settings};

type Outcome = Result<(), Box<dyn Error>>;

/// Prints a line for each point, and returns the problems.
pub(crate) fn check_machine(settings: &Settings) -> Vec<String> {
    let (owner, mode) = (Owner::current(), 0o700);
    let name = format!(".kvagent-check-{}", std::process::id());
    let place = settings
        .state
        .ancestors()
        .find(|it| it.is_dir())
        .unwrap_or(&settings.state);
    let scratch = Directory::open(place)
        .and_then(|parent| Ok((parent.make(&name, Access { owner, mode })?, parent)));
    let (folder, parent) = match scratch {
        Ok(both) => both,
        Err(error) => return vec![format!("state: {error}")],
    };
    let is_private = folder.access().is_ok_and(Access::is_private);
    print(
        "a private file names exactly its accounts",
        names_accounts(&folder),
    );
    print(
        "a file inherits the accounts of its folder",
        inherits(&folder),
    );
    print("junctions are not followed", refuses_junction(&folder));
    drop(folder);
    drop(parent.remove_all(&name));
    print("the event log keeps the agent's messages", keeps_events());
    if let Some(name) = name_for(&settings.file) {
        print(
            &format!("the service {name} starts with the machine and after a failure"),
            restarts(&name),
        );
    }
    for set in settings
        .sets
        .iter()
        .filter(|it| it.certificate.as_ref().is_some_and(|it| it.store))
    {
        let version = RecordFile::read_unlocked(&settings.state, &set.name)
            .installed
            .and_then(|it| it.version);
        let outcome = match version.map(|it| certificates::drift(set, &set.paths()[0].join(it))) {
            None => Err("it is not installed yet".into()),
            Some(drift) => require(drift.is_empty(), &drift.join(", ")),
        };
        print(
            &format!(
                "the machine's store has {}, and its account may use it",
                set.table()
            ),
            outcome,
        );
    }
    let why = format!(
        "state: all users can read private files in {}; use a drive with NTFS or ReFS",
        place.display()
    );
    Vec::from_iter((!is_private).then_some(why))
}

fn print(point: &str, outcome: Outcome) {
    match outcome {
        Ok(()) => anstream::println!("confirmed: {point}"),
        Err(why) => anstream::println!("unproven:  {point}: {why}"),
    }
}

fn names_accounts(folder: &Directory) -> Outcome {
    let access = for_services(0o640)?;
    folder.create_file("named", access)?;
    require(
        folder.stat("named")?.is_some_and(|it| it.access == access),
        OTHER_DACL,
    )
}

fn inherits(folder: &Directory) -> Outcome {
    let access = for_services(0o750)?;
    let inner = folder.make("inner", access)?;
    fs::write(inner.path().join("new"), "")?;
    require(
        inner
            .stat("new")?
            .is_some_and(|it| it.access.is_private() && it.access.owner == access.owner),
        OTHER_DACL,
    )
}

fn refuses_junction(folder: &Directory) -> Outcome {
    fs::create_dir(folder.path().join("target"))?;
    let made = output(
        Command::new("cmd.exe")
            .args(["/d", "/c", "mklink", "/j", "junction", "target"])
            .current_dir(folder.path()),
    );
    require(
        made.is_ok() && folder.path().join("junction").is_symlink(),
        "none could be created",
    )?;
    require(folder.enter("junction").is_err(), "one was followed")
}

fn keeps_events() -> Outcome {
    require(SOURCE.is_registered(), "`kvagent install` has not run")?;
    let text = format!("kvagent check {}", crate::install::now_ms());
    SOURCE.report(Level::Information, &text)?;
    let query = "/q:*[System[Provider[@Name='kvagent']]]";
    let events = output(Command::new("wevtutil.exe").args([
        "qe",
        "Application",
        query,
        "/c:50",
        "/rd:true",
    ]))?;
    require(events.contains(&text), "a message could not be read back")
}

fn restarts(name: &str) -> Outcome {
    require(
        Service(name).starts_automatically()?,
        "its start is not automatic; run `kvagent install`",
    )?;
    require(
        Service(name).restarts_after_failure()?,
        "it has no such recovery action",
    )
}

/// With two accounts that every machine has.
fn for_services(mode: u32) -> Result<Access, Box<dyn Error>> {
    let owner = Owner::resolve(Some("LocalService"), Some("NetworkService"))?;
    Ok(Access { owner, mode })
}

fn output(command: &mut Command) -> io::Result<String> {
    command.stdin(Stdio::null()).stderr(Stdio::null());
    let output = command.stdout(Stdio::piped()).start()?.wait_with_output()?;
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn require(holds: bool, otherwise: &str) -> Outcome {
    holds.then_some(()).ok_or_else(|| otherwise.into())
}

const OTHER_DACL: &str = "another DACL was read back";
