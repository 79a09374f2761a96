//! `list`: lists keys and values.

use holdfast_client::{Page, RangeOptions, Revision};
use serde_json::json;

use crate::{
    arguments::Format,
    convert::{
        arguments::{consistency, parse_revision},
        entry::type_and_value,
        prefix::{self, PrefixArgument},
        text::count,
        view::EntryView,
    },
    error::CommandError,
    selection::Selection,
    session::Session,
};

/// List keys and their values
#[derive(Debug, clap::Args)]
#[command(mut_arg(
    "prefix",
    prefix::optional(
        "A key and those below it; PREFIX* selects all that begin with it [default: all]"
    )
))]
pub(crate) struct List {
    #[command(flatten)]
    prefix: PrefixArgument,

    /// List the keys without their values
    #[arg(long)]
    keys: bool,

    /// Also list the records of Holdfast, such as schemas and certificates
    #[arg(long)]
    records: bool,

    /// List at most this many keys [default: all]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    limit: Option<u64>,

    /// List the keys as of this revision [default: the newest]
    #[arg(long, value_parser = parse_revision)]
    revision: Option<Revision>,

    /// Read from the connected node, which may be outdated; works without a quorum
    #[arg(long)]
    local: bool,
}

impl List {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let client = session.connect().await?;
        let client = if self.records {
            client
        } else {
            client.without_records()
        };
        let prefix = self.prefix.keys();
        let options = RangeOptions {
            limit: self.limit.unwrap_or(0),
            keys_only: self.keys,
            revision: self.revision,
            consistency: consistency(self.local),
            ..RangeOptions::default()
        };
        let selection = Selection::new(&client, &session.output, &prefix);
        let page = selection.read(options).await?;
        session.warn_if_stale(page.origin, page.age);
        self.show(session, &page)
    }

    fn show(&self, session: &Session, page: &Page) -> Result<(), CommandError> {
        let output = &session.output;
        let entries = &page.entries;
        if session.is_json() {
            return output.json(&json!({
                "revision": page.revision,
                "count": page.count,
                "more": page.more,
                "entries": entries.iter().map(EntryView::new).collect::<Vec<_>>(),
            }));
        }
        if entries.is_empty() {
            let prefix = self.prefix.keys();
            let what = if prefix.is_empty() {
                "there are no keys".to_owned()
            } else {
                format!("no keys match {prefix}")
            };
            output.info(format_args!("{what} at revision {}", page.revision));
            return Ok(());
        }
        if self.keys || output.format == Format::Raw {
            return entries.iter().try_for_each(|entry| match &entry.value {
                Some(value) if !self.keys => output.line(format_args!(
                    "{}\t{}",
                    entry.key,
                    crate::convert::value::show(value)
                )),
                _ => output.line(&entry.key),
            });
        }
        let rows = entries.iter().map(|entry| {
            let [kind, value] = type_and_value(entry);
            [
                entry.key.to_string(),
                kind,
                value,
                entry.modified.to_string(),
                entry.author.clone(),
            ]
        });
        output.rows(
            ["KEY", "TYPE", "VALUE", "REVISION", "AUTHOR"],
            rows.collect(),
        )?;
        let shown = if page.more {
            format!("{} of {}", entries.len(), count(page.count, "key"))
        } else {
            count(page.count, "key")
        };
        output.info(format_args!("{shown} at revision {}", page.revision));
        Ok(())
    }
}
