//! `export`: the keys with a prefix as a file.

use std::path::PathBuf;

use holdfast_client::{
    Entry, KeyRange, RangeOptions, Revision, Value,
    formats::{self, FileFormat, import_prefix},
    guarded_fs,
};

use crate::{
    convert::{
        arguments::{file_to_write, parse_revision},
        prefix::{self, PrefixArgument},
        text::count,
    },
    error::CommandError,
    selection::Selection,
    session::Session,
};

/// Export the keys with a prefix as a file that `import` reads
///
/// Keys in the file are relative to the prefix. Secrets are left out, with a warning. The export fails if
/// the format cannot represent a key or value.
#[derive(Debug, clap::Args)]
#[command(mut_arg(
    "prefix",
    prefix::required("Prefix of the keys; a missing trailing / is added. '' exports every key")
))]
pub(crate) struct Export {
    #[command(flatten)]
    prefix: PrefixArgument,

    /// File format: json, yaml, toml, env, properties, ini or reg
    #[arg(long)]
    format: FileFormat,

    /// File to write [default: standard output]
    #[arg(long = "out", visible_alias = "file", value_name = "FILE")]
    file: Option<PathBuf>,

    /// Export the keys as of this revision [default: the newest]
    #[arg(long, value_parser = parse_revision)]
    revision: Option<Revision>,
}

impl Export {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let prefix = import_prefix(self.prefix.as_str());
        let client = session.connect().await?.without_records();
        Selection::new(&client, &session.output, &self.prefix.keys())
            .warn_if_left_out("use `kvctl get`")
            .await;
        let mut options = RangeOptions {
            revision: self.revision,
            ..RangeOptions::default()
        };
        let mut range = KeyRange::prefix(prefix.clone());
        let (mut entries, mut secrets) = (Vec::new(), 0);
        // Page by page, because only keys and values are needed.
        let revision = loop {
            let page = client.range(range.clone(), options.clone()).await?;
            for entry in page.entries {
                match entry.is_secret() {
                    true => secrets += 1,
                    false => entries.push(relative(entry, &prefix)?),
                }
            }
            // All pages are of the same revision.
            options.revision = Revision::new(page.revision);
            match page.next {
                Some(next) if page.more => range = range.continue_from(next.to_bytes()),
                _ => break page.revision,
            }
        };
        if entries.is_empty() {
            return Err(CommandError::failed(match secrets {
                0 => format!(
                    "no keys have the prefix {prefix}; nothing was exported, `kvctl list` shows all keys"
                ),
                _ => format!(
                    "all keys with the prefix {prefix} are secrets, which are never exported; \
                     `kvctl secret get` opens one"
                ),
            }));
        }
        let written = formats::write_file(&entries, self.format)
            .map_err(|error| CommandError::from(error).context("nothing was exported"))?;
        match file_to_write(&self.file) {
            None => session.output.bytes(&written)?,
            Some(path) => guarded_fs::write(path, &written).map_err(|error| {
                CommandError::failed(format!("could not write {}: {error}", path.display()))
            })?,
        }
        if secrets > 0 {
            session.output.warn(format_args!(
                "{} left out: secrets are never exported, so importing this file restores only the rest",
                count(secrets, "secret")
            ));
        }
        let keys = count(entries.len() as u64, "key");
        session
            .output
            .info(format_args!("{keys} exported at revision {revision}"));
        Ok(())
    }
}

fn relative(entry: Entry, prefix: &str) -> Result<(String, Value), CommandError> {
    let name = entry
        .key
        .as_str()
        .and_then(|key| key.strip_prefix(prefix))
        .map(str::to_owned);
    match (name, entry.value) {
        (Some(name), Some(value)) => Ok((name, value)),
        _ => Err(CommandError::failed(format!(
            "{} is not UTF-8 and cannot be written to a file; nothing was exported, use a longer prefix",
            entry.key
        ))),
    }
}
