//! Reads and writes the registry keys of an app, as the folders and files that [`windows_path`](crate::windows_path) describes.

use std::{
    collections::{BTreeMap, BTreeSet, btree_map},
    io,
};

use holdfast_client::limits;
use holdfast_os::{
    Access, DirectoryError, Owner,
    registry::{Key, Value},
    windows_names::folded,
};
use zeroize::Zeroizing;

use crate::{
    AppError, Entry, Kind, Scope,
    registry_value::{decode, encode},
    scan::Scanner,
    scope::split,
    windows_path::{VALUE, escape, is_registry_value, on_machine, shown, unescape},
};

/// Changes whose values were all found valid.
pub(crate) struct Prepared<'a> {
    /// The deepest first.
    deleted: Vec<&'a str>,
    /// With the type and the data of a value.
    added: Vec<(&'a str, &'a Entry, Option<Typed>)>,
}

type Typed = (u32, Zeroizing<Vec<u8>>);

impl Scanner<'_> {
    /// A key that does not exist is left out.
    pub(crate) fn add_key(&mut self, path: &str) -> Result<(), AppError> {
        let read = |key: Key| Ok((key.access()?, key.values()?, key.subkeys()?));
        let found = unless_missing(Key::open(&key_of(path)).and_then(read));
        let Some((access, values, subkeys)) = found.map_err(failed(path, "read"))? else {
            return Ok(());
        };
        if values.iter().any(Value::is_link) {
            self.refuse(path, "a link to another key");
            return Ok(());
        }
        self.add_entry(path, Kind::Folder, access)?;
        let values = values.iter().map(|value| (&value.name, Some(value)));
        for (name, value) in values.chain(subkeys.iter().map(|name| (name, None))) {
            let mark = String::from_iter(value.map(|_| VALUE));
            let below = self.spelled(format!("{path}/{mark}{}", escape(&name.to_string_lossy())));
            match value.map(|it| Zeroizing::new(encode(it.kind, &it.data))) {
                _ if !self.scope.contains(&below) => {}
                _ if name.to_str().is_none_or(|it| it.contains('\0')) => {
                    self.refuse(&below, "not named in plain text")
                }
                Some(content) if content.len() > limits::VALUE_BYTES => {
                    self.refuse(&below, "larger than 1 MiB as text")
                }
                Some(content) => {
                    let kind = self.add_content(&below, content);
                    self.add_entry(&below, kind, access)?;
                }
                None => self.add_key(&below)?,
            }
        }
        Ok(())
    }
}

impl<'a> Prepared<'a> {
    pub(crate) fn new<'c>(
        changes: &[(&'a String, &'a Option<Entry>)],
        content: impl Fn(&str) -> Option<&'c [u8]>,
    ) -> Result<Self, AppError> {
        let (mut deleted, mut added) = (Vec::new(), Vec::new());
        for (path, entry) in changes {
            let Some(entry) = entry else {
                deleted.insert(0, path.as_str());
                continue;
            };
            let value = match &entry.kind {
                Kind::File(digest, _) => content(digest).and_then(decode),
                Kind::Folder | Kind::Link(_) => None,
            };
            if value.is_none() && !entry.is_folder() {
                let why = format!(
                    "the stored content of {} is no registry value; use `kvctl app rollback`",
                    shown(path)
                );
                return Err(AppError::Invalid(why));
            }
            added.push((
                path.as_str(),
                entry,
                value.map(|(kind, data)| (kind, data.into())),
            ));
        }
        Ok(Self { deleted, added })
    }

    /// The service may have made a key a link to one outside the app.
    fn check_links(&self, scope: &Scope) -> Result<(), AppError> {
        let paths = self
            .deleted
            .iter()
            .chain(self.added.iter().map(|(path, ..)| path));
        let above = paths.flat_map(|path| path.match_indices('/').map(|(at, _)| &path[..at]));
        for path in BTreeSet::from_iter(above)
            .into_iter()
            .filter(|it| scope.contains(it))
        {
            let values = unless_missing(Key::open(&key_of(path)).and_then(|it| it.values()));
            if values
                .map_err(failed(path, "read"))?
                .iter()
                .flatten()
                .any(Value::is_link)
            {
                return Err(AppError::Invalid(format!(
                    "{} is a link to another key; remove it",
                    shown(path)
                )));
            }
        }
        Ok(())
    }

    /// `before_loss` is that of [`install`](crate::install).
    pub(crate) fn apply(
        &self,
        scope: &Scope,
        owner: Owner,
        before_loss: &mut impl FnMut(&str, &Kind, Access, &[u8]) -> Result<(), AppError>,
    ) -> Result<(), AppError> {
        self.check_links(scope)?;
        let mut present = Present::default();
        for path in &self.deleted {
            if !is_registry_value(path) {
                unless_missing(Key::remove_if_empty(&key_of(path)))
                    .map_err(failed(path, "delete"))?;
            } else if present.announce(path, before_loss)? {
                let removed = Key::create(&key_of(split(path).0))
                    .and_then(|(key, _)| key.remove(&name_of(path)));
                unless_missing(removed).map_err(failed(path, "delete"))?;
            }
        }
        for (path, entry, value) in &self.added {
            let key_path = if value.is_some() { split(path).0 } else { path };
            let access = Access {
                owner,
                mode: entry.mode,
            };
            let open = || {
                let (key, existed) = Key::create(&key_of(key_path))?;
                let is_new_top = !existed && scope.paths().iter().any(|own| own == path);
                if is_new_top || (access.is_private() && !key.access()?.is_private()) {
                    key.set_access(access)?;
                }
                Ok(key)
            };
            let key = open().map_err(failed(key_path, "write"))?;
            if let Some((kind, data)) = value {
                present.announce(path, before_loss)?;
                key.set(&name_of(path), *kind, data)
                    .map_err(failed(path, "write"))?;
            }
        }
        // Otherwise, old values would count as local changes after a power loss.
        let is_changed = !self.deleted.is_empty() || !self.added.is_empty();
        for path in scope
            .paths()
            .iter()
            .filter(|it| is_changed && scope.is_in_registry(it))
        {
            let parent = Key::open(&key_of(split(path).0));
            unless_missing(parent.and_then(|it| it.sync())).map_err(failed(path, "sync"))?;
        }
        Ok(())
    }
}

/// The values of each key that was looked at, by their folded names.
#[derive(Default)]
struct Present(BTreeMap<String, BTreeMap<String, Value>>);

impl Present {
    /// Passes the value at a path to `before_loss`. Returns whether there is one.
    fn announce(
        &mut self,
        path: &str,
        before_loss: &mut impl FnMut(&str, &Kind, Access, &[u8]) -> Result<(), AppError>,
    ) -> Result<bool, AppError> {
        let values = match self.0.entry(key_of(split(path).0)) {
            btree_map::Entry::Occupied(known) => known.into_mut(),
            btree_map::Entry::Vacant(new) => {
                let values = unless_missing(Key::open(new.key()).and_then(|it| it.values()));
                let values = values.map_err(failed(path, "read"))?.into_iter().flatten();
                new.insert(
                    values
                        .map(|it| (folded(&it.name.to_string_lossy()), it))
                        .collect(),
                )
            }
        };
        let Some(value) = values.remove(&folded(&name_of(path))) else {
            return Ok(false);
        };
        let content = Zeroizing::new(encode(value.kind, &value.data));
        // A copy that is restored then leaves the permissions of its key as they are.
        let access = Access {
            owner: Owner::current(),
            mode: 0o644,
        };
        before_loss(path, &Kind::of(&content), access, &content).map(|()| true)
    }
}

/// The path of a key below its hive.
fn key_of(path: &str) -> String {
    let path = on_machine(path).display().to_string();
    path.split_once('\\').unwrap_or_default().1.to_owned()
}

fn name_of(value: &str) -> String {
    unescape(&split(value).1[1..])
}

fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

fn failed(path: &str, action: &'static str) -> impl FnOnce(io::Error) -> DirectoryError {
    move |cause| DirectoryError::Io {
        path: shown(path).into(),
        action,
        cause,
    }
}
