//! Finds and stores the [origin] of a prefix: the root of a `.reg` file, or the dialect of an INI file.
//!
//! Earlier releases keep it only in the note of an import, as in `import of my.cnf (db/: mysql)`. So imports still write
//! such notes, and a note counts if it is newer than the key of the origin.

use std::fmt::Display;

use holdfast_client::{
    Capability, Client, Condition, Entry, Key, KeyRange, Operation, RangeOptions, ReadError,
    Relation, Revision, Target, Transaction, Value,
    formats::{Change, Current, FileContent, FileFormat, Format, SettingsFile, origin},
};
use holdfast_model::cluster_version;

use crate::error::CommandError;

/// The default note of an import.
pub(crate) fn note(name: impl Display, prefix: &str, content: &FileContent) -> String {
    let origin = origin::of(content);
    // The end of a long path says more.
    let name = name.to_string();
    let name = &name[name.ceil_char_boundary(name.len().saturating_sub(MAX_NAME_BYTES))..];
    let note = format!("import of {name} ({prefix}: {origin})");
    if origin.is_empty() || note.len() > holdfast_client::limits::NOTE_BYTES {
        format!("import of {name}")
    } else {
        note
    }
}

/// The write that stores the origin of a file, unless the prefix has it already.
pub(crate) async fn change(
    client: &Client,
    prefix: &str,
    content: &FileContent,
) -> Result<Option<Change>, CommandError> {
    let text = origin::of(content);
    let format = match (&content.registry_root, content.dialect) {
        (Some(_), _) => Format::Reg.into(),
        (None, Some(dialect)) => dialect.format(),
        (None, None) => FileFormat::Ini,
    };
    let Some(key) = key(prefix, format).filter(|_| !text.is_empty()) else {
        return Ok(None);
    };
    let info = client.cluster().info().await;
    if !info.is_ok_and(|info| info.version >= cluster_version::IMPORT_ORIGINS)
        || is_denied(client, Capability::Write, &key).await
    {
        return Ok(None);
    }
    let before = client.get(key.clone()).await?.map(|found| Current {
        key: key.clone(),
        modified: found.entry.modified.get(),
        value: found.value().clone(),
    });
    let after = Value::Text(text);
    let differs = before.as_ref().is_none_or(|before| before.value != after);
    Ok(differs.then_some(Change {
        key,
        before,
        after: Some(after),
    }))
}

fn key(prefix: &str, format: FileFormat) -> Option<Key> {
    Key::try_from(origin::key(prefix, format)?).ok()
}

/// Asks instead of trying, because the audit log records each denied attempt.
async fn is_denied(client: &Client, capability: Capability, key: &Key) -> bool {
    let decision = client
        .access()
        .can("", capability, Some(KeyRange::single(key)))
        .await;
    decision.is_ok_and(|decision| !decision.allowed)
}

/// For an import that changes no value: the key to write again, if the notes do not name its origin yet.
pub(crate) fn key_to_note(
    origins: &Origins,
    prefix: &str,
    content: &FileContent,
    note: &str,
) -> Option<Key> {
    let origin = origin::of(content);
    let is_known = [&origins.root, &origins.dialect]
        .into_iter()
        .flatten()
        .any(|(_, known)| *known == origin);
    let is_needed = (content.dialect.is_some() || content.registry_root.is_some())
        && note.ends_with(&format!(": {origin})"))
        && !is_known;
    let first = content.document.entries.first().filter(|_| is_needed)?;
    Key::try_from(format!("{prefix}{}", first.key).as_str()).ok()
}

/// Gives a key a new note, without changing its value. Returns whether it did.
pub(crate) async fn renote(client: &Client, key: &Key, note: &str) -> Result<bool, CommandError> {
    let entry = client.get(key.clone()).await?.map(|found| found.entry);
    let Some(Entry {
        value: Some(value),
        lease: None,
        modified,
        ..
    }) = entry
    else {
        return Ok(false);
    };
    let is_unchanged = Condition::new(
        KeyRange::single(key),
        Relation::Equal,
        Target::Modified(modified.get()),
    );
    let transaction = Transaction::new()
        .when(is_unchanged)
        .then(Operation::put(key, value));
    Ok(client.transact(transaction, note).await?.succeeded)
}

/// The newest origins of a prefix, each with its revision.
#[derive(Default)]
pub(crate) struct Origins {
    root: Option<(Revision, String)>,
    dialect: Option<(Revision, String)>,
}

impl Origins {
    pub(crate) fn add(&mut self, prefix: &str, entry: &Entry) {
        let Some(note) = entry.note.strip_suffix(')') else {
            return;
        };
        for (above, below) in origin::folders(prefix) {
            if let Some((_, text)) = note.split_once(&format!(" ({above}: ")) {
                self.insert(entry.modified, origin::below(text, below));
            }
        }
    }

    /// After the notes, adds the stored origin of the file's prefix. If nothing else tells, that of a folder above it counts.
    pub(crate) async fn read(
        &mut self,
        client: &Client,
        file: &SettingsFile,
        revision: Option<Revision>,
    ) -> Result<(), ReadError> {
        for (above, below) in origin::folders(&file.prefix) {
            let Some(key) = key(above, file.format) else {
                continue;
            };
            if !below.is_empty()
                && (self.of(file).is_some() || is_denied(client, Capability::Read, &key).await)
            {
                break;
            }
            let options = RangeOptions {
                revision,
                ..RangeOptions::default()
            };
            let entries = match client.range(KeyRange::single(&key), options).await {
                Err(ReadError::Denied { .. }) => break,
                Err(_) if !below.is_empty() => break,
                page => page?.entries,
            };
            if let [
                Entry {
                    value: Some(Value::Text(text)),
                    modified,
                    ..
                },
            ] = &entries[..]
            {
                self.insert(*modified, origin::below(text, below));
            }
        }
        Ok(())
    }

    fn insert(&mut self, revision: Revision, text: String) {
        let known = if origin::is_root(&text) {
            &mut self.root
        } else {
            &mut self.dialect
        };
        *known = known.take().max(Some((revision, text)));
    }

    fn of(&self, file: &SettingsFile) -> Option<&str> {
        let known = match file.format {
            FileFormat::Ini => &self.dialect,
            _ => &self.root,
        };
        known.as_ref().map(|(_, text)| text.as_str())
    }

    /// Whether an earlier import had this root.
    pub(crate) fn has_root(&self, root: &str) -> bool {
        let known = self.root.as_ref();
        known.is_some_and(|(_, known)| known.eq_ignore_ascii_case(root))
    }

    /// Completes what the options leave open.
    pub(crate) fn apply_to(&self, file: &mut SettingsFile) {
        if let Some(text) = self.of(file) {
            origin::apply(text, file);
        }
    }
}

const MAX_NAME_BYTES: usize = 512;
