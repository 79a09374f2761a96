//! Makes a file fit the keys that earlier imports have written to its prefix.
//!
//! A file often has only a part of the settings. Read by itself, it could get another root, dialect or spelling.

use std::collections::{HashMap, HashSet};

use holdfast_client::{
    Client, KeyRange, RangeOptions, ReadError,
    formats::{Deletion, FileContent, FileFormat, Format, SettingsFile},
    internal::origin,
};
use holdfast_model::layer::describes_import;

use super::origin::Origins;
use crate::{error::CommandError, output::Output};

/// What a prefix contains.
#[derive(Default)]
struct Earlier {
    origins: Origins,
    /// Relative to the prefix.
    names: Vec<String>,
}

/// Reads the file again if the prefix says more about it than the file does. Returns the origins of the prefix.
pub(crate) async fn follow(
    client: &Client,
    file: &SettingsFile,
    bytes: &[u8],
    content: &mut FileContent,
    output: &Output,
) -> Result<Origins, CommandError> {
    if !matches!(
        file.format,
        FileFormat::Typed(Format::Reg) | FileFormat::Ini | FileFormat::Dotnet
    ) {
        return Ok(Origins::default());
    }
    let earlier = match Earlier::read(client, file).await {
        // Commands that need this right fail by themselves.
        Err(ReadError::Denied { .. }) => Earlier::default(),
        earlier => earlier?,
    };
    earlier.follow_origin(file, bytes, content, output)?;
    let mut file = file.clone();
    file.dialect = content.dialect;
    earlier.follow_spelling(&file, content, output);
    Ok(earlier.origins)
}

impl Earlier {
    async fn read(client: &Client, file: &SettingsFile) -> Result<Self, ReadError> {
        let prefix = file.prefix.as_str();
        let options = RangeOptions::keys_only();
        let mut pages = client.pages(KeyRange::prefix(prefix), options);
        let mut earlier = Self::default();
        while let Some(page) = pages.next().await? {
            for entry in page
                .entries
                .iter()
                .filter(|entry| !describes_import(entry.key.as_bytes()))
            {
                earlier.origins.add(prefix, entry);
                let name = entry.key.as_str().and_then(|key| key.strip_prefix(prefix));
                earlier.names.extend(name.map(str::to_owned));
            }
        }
        if !earlier.names.is_empty() {
            earlier.origins.read(client, file, None).await?;
        }
        Ok(earlier)
    }

    fn follow_origin(
        &self,
        file: &SettingsFile,
        bytes: &[u8],
        content: &mut FileContent,
        output: &Output,
    ) -> Result<(), CommandError> {
        let (prefix, own) = (&file.prefix, origin::of(content));
        let is_named = file.dialect.is_some() || file.registry_root.is_some();
        let mut noted = file.clone();
        (noted.dialect, noted.registry_root) = (None, None);
        self.origins.apply_to(&mut noted);
        let Some(known) = noted
            .registry_root
            .clone()
            .or(noted.dialect.map(|dialect| dialect.to_string()))
        else {
            return if is_named {
                Ok(())
            } else {
                self.check_root(prefix, content)
            };
        };
        if known.eq_ignore_ascii_case(&own) {
            return Ok(());
        }
        match noted.read(bytes).ok().filter(|_| !is_named) {
            Some(read) if content.dialect.is_some() => {
                output.warn(format_args!(
                    "the file looks like one for {own}, but is read for {known}, as the last import to {prefix} was; \
                     a dialect that you name decides (--dialect in `kvctl`)"
                ));
                *content = read;
            }
            Some(read) => {
                output.info(format_args!("{prefix} stands for {known}, as in the last import"));
                *content = read;
            }
            None => output.warn(format_args!(
                "{prefix} stood for {known}; after an import of this file, exports of all its keys follow this file. Use \
                 another prefix if both are needed"
            )),
        }
        Ok(())
    }

    /// Without an origin: refuses a registry file whose keys exist just as well below a part of its root.
    fn check_root(&self, prefix: &str, content: &FileContent) -> Result<(), CommandError> {
        let Some(root) = &content.registry_root else {
            return Ok(());
        };
        let existing: HashSet<String> = self.names.iter().map(|name| name.to_lowercase()).collect();
        let found = |folder: &str| {
            let keys = content
                .document
                .entries
                .iter()
                .map(|entry| format!("{folder}{}", entry.key).to_lowercase());
            keys.filter(|key| existing.contains(key)).count()
        };
        let own = found("").max(1);
        let mut splits = root
            .rmatch_indices('\\')
            .map(|(at, _)| (&root[..at], root[at + 1..].replace('\\', "/") + "/"));
        match splits.find(|(_, folder)| found(folder) >= own) {
            Some((above, folder)) => Err(CommandError::usage(format!(
                "the file's keys exist in {prefix}{folder}, so it must be clear which registry key {prefix} stands for; \
                 nothing was imported. Name its registry key (--root in `kvctl import`): '{above}' or '{root}'"
            ))),
            None => Ok(()),
        }
    }

    /// Gives names the letter case that the prefix has, where the program ignores it. Warns about other second spellings.
    fn follow_spelling(&self, file: &SettingsFile, content: &mut FileContent, output: &Output) {
        let document = &mut content.document;
        if file.format == FileFormat::Ini {
            let own: HashSet<&str> = document
                .entries
                .iter()
                .map(|entry| entry.key.as_str())
                .collect();
            let others = self
                .names
                .iter()
                .filter(|name| !own.contains(name.as_str()));
            let others: HashMap<String, &String> =
                others.map(|name| (file.setting(name), name)).collect();
            let pair = |key: &str| Some(format!("{} (as {key})", others.get(&file.setting(key))?));
            let pairs: Vec<String> = document
                .entries
                .iter()
                .filter_map(|entry| pair(&entry.key))
                .collect();
            if !pairs.is_empty() {
                output.warn(format_args!(
                    "the file spells these settings of {} in another way, so the old values may win: {}; delete the old \
                     keys (`kvctl import --sync` does that)",
                    file.prefix,
                    pairs.join(", ")
                ));
            }
            return;
        }
        // Also the folders, each with its slash.
        let paths = self
            .names
            .iter()
            .flat_map(|name| ends(name).map(|end| &name[..end]));
        let spellings: HashMap<String, &str> =
            paths.map(|path| (file.setting(path), path)).collect();
        let deleted = document
            .deletions
            .iter_mut()
            .map(|deletion| match deletion {
                Deletion::Key(name) | Deletion::Tree(name) => name,
            });
        for name in document
            .entries
            .iter_mut()
            .map(|entry| &mut entry.key)
            .chain(deleted)
        {
            let known = ends(name)
                .filter_map(|end| Some((end, *spellings.get(&file.setting(&name[..end]))?)));
            if let Some((end, spelling)) = known.last() {
                name.replace_range(..end, spelling);
            }
        }
    }
}

/// The ends of the folders of a name, and its own.
fn ends(name: &str) -> impl Iterator<Item = usize> {
    name.match_indices('/')
        .map(|(at, _)| at + 1)
        .chain([name.len()])
}
