//! `kvagent copies`: lists, restores and removes the copies of replaced files.

use std::{error::Error, io::Write as _, path::Path, process::ExitCode};

use holdfast_app::{Attachment, Changes, Entry, Kind, Owners, Scope, install};
use holdfast_client::ClientOptions;
use holdfast_os::{create_file, guarded_fs};
use holdfast_proto::Timestamp;

use crate::{
    arguments,
    error::{CommandError, Exit, chain},
    install::{Copies, Original},
    settings::Settings,
};

pub(crate) fn run(arguments: &arguments::Copies) -> Result<ExitCode, CommandError> {
    let of_app = arguments
        .app
        .as_ref()
        .map(|app| Attachment::file(app, Path::new("/")));
    let file = of_app.as_ref().unwrap_or(&arguments.config);
    // A detached app keeps its copies.
    let detached = Attachment::detached_file(file);
    let settings = Settings::load(if !file.exists() && detached.exists() {
        &detached
    } else {
        file
    })?;
    let client = crate::agent::connect(
        settings.context.as_deref(),
        None,
        true,
        ClientOptions::default(),
    )?;
    let sets = Copies::all(&client, &settings.state);
    let all = sets
        .iter()
        .flat_map(|(set, copies)| copies.ids().into_iter().map(move |id| (set, copies, id)));
    let Some(wanted) = arguments.restore.as_ref().or(arguments.remove.as_ref()) else {
        list(all);
        return Ok(ExitCode::SUCCESS);
    };
    let removes_all = arguments.remove.as_deref() == Some("all");
    let selected: Vec<_> = all.filter(|(.., id)| removes_all || id == wanted).collect();
    if selected.is_empty() && !removes_all {
        let why = format!("there is no copy {wanted}; the same command without options lists all");
        return Err(CommandError::new(Exit::Failed, why));
    }
    for (set, copies, id) in selected {
        let is_app = settings
            .sets
            .iter()
            .any(|it| it.name.to_file_name() == *set && it.app.is_some());
        let is_managed = !is_app
            && settings
                .sets
                .iter()
                .any(|it| it.name.to_file_name() == *set);
        let done = match (&arguments.remove, &arguments.to) {
            (Some(_), _) => copies
                .remove(&id)
                .map(|()| format!("{id} is removed"))
                .map_err(Into::into),
            (None, Some(to)) => write_to(copies, &id, to),
            (None, None) if is_managed => {
                Err("the agent would replace it again; add --to FILE".into())
            }
            (None, None) if settings.sets.iter().any(|it| it.name.to_file_name() == *set && it.captures()) => restore(copies, &id).map(|done| {
                format!("{done}. If the service runs on this node, reload it now, and the agent publishes the file; otherwise run `kvctl app push {set}`")
            }),
            (None, None) if is_app => restore(copies, &id).map(|done| {
                format!("{done} on this node; `kvctl app push {set}` gives it to the others")
            }),
            (None, None) => restore(copies, &id),
        };
        let failed = |error: Box<dyn Error>| {
            CommandError::new(Exit::Failed, format!("{id}: {}", chain(&*error)))
        };
        anstream::println!("{}", done.map_err(failed)?);
    }
    Ok(ExitCode::SUCCESS)
}

fn list<'a>(all: impl Iterator<Item = (&'a String, &'a Copies, String)>) {
    let describe = |(set, copies, id): (&String, &Copies, String)| match copies.read(&id) {
        Ok((original, _)) => {
            let at = Timestamp::from_millis(original.at_ms).to_short_text();
            (
                original.at_ms,
                format!("{id:25}  {at}  {set}  {:?}", original.path),
            )
        }
        Err(error) => (
            0,
            format!(
                "{id:25}  cannot be opened: {error}; it needs its file in copy-keys, or the private key of an agent of an earlier release"
            ),
        ),
    };
    let mut lines: Vec<_> = all.map(describe).collect();
    lines.sort();
    anstream::println!("{:25}  {:19}  SET  PATH", "ID", "REPLACED (UTC)");
    for (_, line) in lines {
        anstream::println!("{line}");
    }
}

fn write_to(copies: &Copies, id: &str, to: &Path) -> Result<String, Box<dyn Error>> {
    let (original, content) = copies.read(id)?;
    if let Some(target) = original.link {
        return Ok(format!(
            "{:?} was a link to {target:?}; nothing was written",
            original.path
        ));
    }
    let created = guarded_fs::entry(to).and_then(|to| create_file(to, 0o600));
    let mut file = created.map_err(|error| format!("cannot create {}: {error}", to.display()))?;
    file.write_all(content.expose())?;
    Ok(format!(
        "{} has the copy of {:?}",
        to.display(),
        original.path
    ))
}

/// What is at the path now becomes a copy in turn.
fn restore(copies: &Copies, id: &str) -> Result<String, Box<dyn Error>> {
    let (original, content) = copies.read(id)?;
    let (path, access) = (
        holdfast_app::windows_path::stored(&original.path),
        original.access(),
    );
    let entry = Entry {
        kind: original
            .link
            .map_or_else(|| Kind::of(content.expose()), Kind::Link),
        mode: access.mode,
        user: access.owner.uid.to_string(),
        group: access.owner.gid.to_string(),
        captured_by: None,
        echoes: None,
    };
    let (scope, changes) = (
        Scope::of_path(Path::new("/"), &path),
        Changes::from([(path, Some(entry))]),
    );
    let content = |_: &str| Some(&content.expose()[..]);
    install(
        &scope,
        &changes,
        Owners::by_name(),
        content,
        |_, kind, access, content| {
            copies.keep_entry(
                Original::new(original.path.clone(), access),
                kind,
                content,
                false,
            )
        },
    )?;
    copies.remove(id)?;
    Ok(format!("{:?} is restored", original.path))
}
