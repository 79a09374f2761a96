//! `edit`: changes a value in the user's editor.

use std::{fs, path::Path, process::Command};

use holdfast_client::{Expected, Key, PutOptions, SecretPutOptions, Value, ValueKind, secret};
use holdfast_model::advice::quoted;
use holdfast_os::{Start as _, interactive};
use serde_json::json;

use super::diff;
use crate::{
    command,
    convert::{
        arguments::{ArgExt as _, parse_key},
        value::{self, RawValue},
        view::{KeyView, join},
    },
    error::CommandError,
    new_password::NewValue,
    schemas::Schemas,
    session::Session,
};

/// Edit the value of a key in $VISUAL or $EDITOR
///
/// Shows what changed. If somebody else changed the key meanwhile, nothing is written, and the edited text is kept
/// in a file.
#[derive(Debug, clap::Args)]
pub(crate) struct Edit {
    /// Key to edit
    #[arg(value_parser = parse_key)]
    key: Key,

    /// Note that is stored in the key's history
    #[arg(long, optional_text())]
    note: String,

    /// Write even if the schema of a running service refuses it. The history records that
    #[arg(long)]
    force: bool,
}

impl Edit {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let client = session.connect_to_write(self.force).await?;
        let Some(found) = client.get(self.key.clone()).await? else {
            return Err(CommandError::failed(format!(
                "{0} does not exist; `kvctl put {0}` creates it",
                self.key
            )));
        };
        let before = found.value();
        if matches!(before.kind(), ValueKind::Sealed | ValueKind::Bytes) {
            return Err(CommandError::failed(format!(
                "{} is not text; nothing was changed, use `kvctl put --file` or `kvctl secret put`",
                self.key
            )));
        }
        let schemas = Schemas::read_if_allowed(&client, &self.key.to_string()).await;
        for expectation in schemas.expectations(&self.key) {
            session.output.info(expectation.describe());
        }
        let folder = private_folder()?;
        let file = folder.path().join("value");
        fs::write(&file, before.to_canonical()).map_err(|error| file_error(&file, &error))?;
        run_editor(&file)?;
        let edited = fs::read(&file).map_err(|error| file_error(&file, &error))?;
        // Editors end the last line, which a number or a word does not need.
        let edited = match edited
            .strip_suffix(b"\r\n")
            .filter(|_| cfg!(windows))
            .or(edited.strip_suffix(b"\n"))
        {
            Some(line) if !before.to_canonical().ends_with(b"\n") => line.to_vec(),
            _ => edited,
        };
        let keep = |error: CommandError| {
            let kept = folder.keep().join("value");
            error.context(format_args!("the edited text is in {}", kept.display()))
        };
        let after = match value::parse(RawValue::Bytes(edited), Some(before.kind())) {
            Ok(after) => after,
            Err(error) => return Err(keep(error)),
        };
        if after == *before {
            session.output.info("no changes; nothing was written");
            return Ok(());
        }
        // The edited file is not kept, because it has the password.
        if self.new_value(&after).ask(session, &client).await? {
            let options = SecretPutOptions {
                expected: Some(Expected::At(found.entry.modified)),
                lease: found.entry.lease,
                note: self.note.clone(),
            };
            let (secrets, secret) = (client.secrets(), secret::from_value(&after));
            let written = secrets.put_with(self.key.clone(), secret, options).await?;
            return command::secret::written(session, &self.key, written);
        }
        let options = PutOptions {
            expected: Some(Expected::At(found.entry.modified)),
            keep_lease: found.entry.lease.is_some(),
            note: self.note.clone(),
            ..PutOptions::default()
        };
        let written = client.put_with(self.key.clone(), after.clone(), options);
        let written = written.await.map_err(|error| keep(error.into()))?;
        self.show(session, before, &after, written.revision.get())
    }

    fn new_value<'a>(&'a self, value: &'a Value) -> NewValue<'a> {
        let key = &self.key;
        let advice = format!(
            "To encrypt it, use `kvctl secret put {}`. To let all readers see it, use `kvctl put` with --plaintext",
            quoted(&key.to_string())
        );
        NewValue { key, value, advice }
    }

    fn show(
        &self,
        session: &Session,
        before: &Value,
        after: &Value,
        revision: u64,
    ) -> Result<(), CommandError> {
        if session.is_json() {
            let json = join(KeyView::new(&self.key), json!({ "revision": revision }));
            return session.output.json(&json);
        }
        diff::show(&session.output, &self.key, Some(before), Some(after))?;
        session
            .output
            .info(format_args!("{} written at revision {revision}", self.key));
        Ok(())
    }
}

/// For the file that the editor gets.
pub(crate) fn private_folder() -> Result<tempfile::TempDir, CommandError> {
    let mut folder = tempfile::Builder::new();
    if let Some(permissions) = interactive::private_folder_permissions() {
        folder.permissions(permissions);
    }
    let folder = folder.prefix("kvctl-edit-").tempdir();
    #[cfg(windows)]
    let folder = folder.and_then(|folder| {
        let (owner, mode) = (holdfast_os::Owner::current(), 0o700);
        let opened = holdfast_os::Directory::open(&holdfast_os::real_path(folder.path())?);
        let protected = opened.and_then(|it| it.set_access(holdfast_os::Access { owner, mode }));
        protected.map(|()| folder).map_err(std::io::Error::other)
    });
    folder.map_err(|error| file_error(&std::env::temp_dir(), &error))
}

/// Runs the editor, which may be a command with options, as a shell would.
pub(crate) fn run_editor(file: &Path) -> Result<(), CommandError> {
    let named = |name| std::env::var(name).ok().filter(|editor| !editor.is_empty());
    let editor = named("VISUAL").or_else(|| named("EDITOR"));
    let editor = editor.unwrap_or_else(|| interactive::EDITOR.to_owned());
    let (program, options) = match editor.trim().strip_prefix('"') {
        _ if Path::new(&editor).is_file() => (&*editor, ""),
        Some(quoted) => quoted.split_once('"').unwrap_or((quoted, "")),
        None => editor.trim().split_once(' ').unwrap_or((editor.trim(), "")),
    };
    let status = Command::new(program)
        .args(options.split_whitespace())
        .arg(file)
        .start()
        .and_then(|mut child| child.wait());
    match status {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(CommandError::failed(format!(
            "{editor} ended with {status}; nothing was written"
        ))),
        Err(error) => Err(CommandError::usage(format!(
            "could not start {editor}: {error}; nothing was written, set $EDITOR to your editor"
        ))),
    }
}

pub(crate) fn file_error(path: &Path, error: &std::io::Error) -> CommandError {
    CommandError::failed(format!(
        "could not use {}: {error}; nothing was written",
        path.display()
    ))
}
