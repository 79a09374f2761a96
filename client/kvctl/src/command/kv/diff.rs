//! `diff`: changes between two revisions.

use holdfast_client::{
    Client, Difference, HistoryOptions, Key, KeyRange, RevealOptions, Revision, Value, secret,
};
use serde_json::{Value as Json, json};
use similar::{ChangeTag, TextDiff};

use crate::{
    arguments::Format,
    convert::{
        arguments::{parse_key, parse_revision},
        prefix::Prefix,
        text::escape,
        value,
        view::{EntryView, KeyView, join},
    },
    error::CommandError,
    output::{BAD, GOOD, Output, STRONG},
    selection::Selection,
    session::Session,
};

/// Show what changed between two revisions
#[derive(Debug, clap::Args)]
pub(crate) struct Diff {
    /// Key to compare; without revisions, its newest version is compared with the one before
    #[arg(value_parser = parse_key)]
    key: Key,

    /// Older revision
    #[arg(value_parser = parse_revision, requires = "to", required_if_eq("prefix", "true"))]
    from: Option<Revision>,

    /// Newer revision [default: the newest]
    #[arg(value_parser = parse_revision)]
    to: Option<Revision>,

    /// Also compare the keys below KEY/, or with KEY* all that begin with it
    #[arg(long)]
    prefix: bool,

    #[command(flatten)]
    reveal: Reveal,
}

// Whether a difference shows the values of secrets.
#[derive(Debug, clap::Args)]
pub(crate) struct Reveal {
    /// Show the values of secrets. The audit log records your name
    #[arg(long)]
    reveal: bool,

    /// Reason for the audit log
    #[arg(long, value_name = "TEXT", requires = "reveal")]
    reason: Option<String>,
}

impl Reveal {
    /// Replaces a secret by its value at a revision, if the user has asked for that.
    pub(crate) async fn open(
        &self,
        client: &Client,
        key: &Key,
        revision: u64,
        value: &mut Option<Value>,
    ) -> Result<(), CommandError> {
        if !self.reveal || !matches!(value, Some(Value::Sealed(_))) {
            return Ok(());
        }
        let options = RevealOptions {
            revision: Revision::new(revision),
            reason: self.reason.clone().unwrap_or_default(),
            ..RevealOptions::default()
        };
        let secret = client
            .secrets()
            .reveal_with(key.clone(), options)
            .await?
            .secret;
        *value = Some(
            secret::to_value(&secret).unwrap_or_else(|| match secret.text() {
                Ok(text) => text.into(),
                Err(_) => secret.expose().clone().into(),
            }),
        );
        Ok(())
    }
}

impl Diff {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let client = session.connect().await?.without_records();
        let (from, to) = match (self.from, self.to) {
            (Some(from), to) => (from, to),
            (None, _) => (self.version_before(&client).await?, None),
        };
        let output = &session.output;
        let prefix = Prefix::of_key(&self.key);
        let mut diff = if self.prefix {
            Selection::new(&client, output, &prefix)
                .diff(from, to)
                .await?
        } else {
            client.diff(KeyRange::single(&self.key), from, to).await?
        };
        for difference in &mut diff.differences {
            for entry in difference.before.iter_mut().chain(&mut difference.after) {
                let revision = entry.modified.get();
                self.reveal
                    .open(&client, &entry.key, revision, &mut entry.value)
                    .await?;
            }
        }
        match output.format {
            Format::Json => output.json(&json!({
                "from": diff.from,
                "to": diff.to,
                "differences": diff.differences.iter().map(difference_json).collect::<Vec<_>>(),
            })),
            Format::Table | Format::Raw => {
                if diff.differences.is_empty() {
                    let (from, to) = (diff.from, diff.to);
                    output.info(format_args!(
                        "no differences between revisions {from} and {to}"
                    ));
                }
                diff.differences.iter().try_for_each(|difference| {
                    let value = |entry: &Option<holdfast_client::Entry>| {
                        entry.as_ref().and_then(|entry| entry.value.clone())
                    };
                    let (before, after) = (value(&difference.before), value(&difference.after));
                    show(output, &difference.key, before.as_ref(), after.as_ref())
                })
            }
        }
    }

    /// The revision of the second newest version.
    async fn version_before(&self, client: &Client) -> Result<Revision, CommandError> {
        let options = HistoryOptions {
            limit: 2,
            ..HistoryOptions::default()
        };
        let history = client.key_history(self.key.clone(), options).await?;
        match &history.versions[..] {
            [_, before, ..] => Ok(before.entry.modified),
            [only] => Err(CommandError::failed(format!(
                "{} has only one version, at revision {}; there is nothing to compare it with",
                self.key, only.entry.modified
            ))),
            [] => Err(CommandError::failed(format!(
                "no versions of {} are kept",
                self.key
            ))),
        }
    }
}

fn difference_json(difference: &Difference) -> Json {
    let sides = json!({
        "before": difference.before.as_ref().map(EntryView::new),
        "after": difference.after.as_ref().map(EntryView::new),
    });
    join(KeyView::new(&difference.key), sides)
}

/// Prints the change of one key: text line by line, other types as a whole.
pub(crate) fn show(
    output: &Output,
    key: &Key,
    before: Option<&Value>,
    after: Option<&Value>,
) -> Result<(), CommandError> {
    output.line(format_args!("{STRONG}{key}{STRONG:#}"))?;
    if let (Some(Value::Text(before)), Some(Value::Text(after))) = (before, after)
        && (before.contains('\n') || after.contains('\n'))
    {
        for change in TextDiff::from_lines(before, after).iter_all_changes() {
            let line = escape(change.value().trim_end_matches('\n'));
            let line = output.fit(line);
            match change.tag() {
                ChangeTag::Delete => output.line(format_args!("{BAD}  - {line}{BAD:#}"))?,
                ChangeTag::Insert => output.line(format_args!("{GOOD}  + {line}{GOOD:#}"))?,
                ChangeTag::Equal => output.line(format_args!("    {line}"))?,
            }
        }
        return Ok(());
    }
    let of_other_kind = before.map(Value::kind) != after.map(Value::kind);
    let shown = |value: &Value| {
        if of_other_kind && !matches!(value, Value::Sealed(_)) {
            format!("{} ({})", output.fit(value::show(value)), value.kind())
        } else {
            output.fit(value::show(value))
        }
    };
    if let Some(before) = before {
        output.line(format_args!("{BAD}  - {}{BAD:#}", shown(before)))?;
    }
    if let Some(after) = after {
        output.line(format_args!("{GOOD}  + {}{GOOD:#}", shown(after)))?;
    }
    Ok(())
}
