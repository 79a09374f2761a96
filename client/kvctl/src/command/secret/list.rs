//! `secret list`: lists secrets without opening them.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use holdfast_client::{Entry, RangeOptions, Timestamp};
use serde_json::{Value as Json, json};

use crate::{
    convert::{
        duration,
        prefix::{self, PrefixArgument},
        text::count,
        view::{KeyView, MetadataView, join},
    },
    error::CommandError,
    selection::Selection,
    session::Session,
};

/// List secrets with version, age and author, without opening them
#[derive(Debug, clap::Args)]
#[command(mut_arg(
    "prefix",
    prefix::optional(
        "A key and those below it; PREFIX* selects all that begin with it [default: all that you may list]"
    )
))]
pub(crate) struct List {
    #[command(flatten)]
    prefix: PrefixArgument,
}

impl List {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let client = session.connect().await?;
        let prefix = self.prefix.keys();
        let selection = Selection::new(&client, &session.output, &prefix);
        let options = RangeOptions {
            keys_only: true,
            ..RangeOptions::default()
        };
        let page = selection.read_allowed(options).await?;
        let secrets: Vec<&Entry> = page.entries.iter().filter(|one| one.is_secret()).collect();
        let output = &session.output;
        if session.is_json() {
            return output.json(&json!({
                "revision": page.revision,
                "count": secrets.len(),
                "entries": secrets.iter().map(|secret| entry_json(secret)).collect::<Vec<_>>(),
            }));
        }
        if secrets.is_empty() {
            let what = if prefix.is_empty() {
                "there are no secrets".to_owned()
            } else {
                format!("no secrets match {prefix}")
            };
            output.info(format_args!("{what} at revision {}", page.revision));
            return Ok(());
        }
        let rows = secrets.iter().map(|secret| {
            [
                secret.key.to_string(),
                secret.version.to_string(),
                secret.modified.to_string(),
                age(secret.at),
                secret.author.clone(),
            ]
        });
        output.rows(
            ["KEY", "VERSION", "REVISION", "AGE", "AUTHOR"],
            rows.collect(),
        )?;
        output.info(format_args!(
            "{} at revision {}",
            count(secrets.len() as u64, "secret"),
            page.revision
        ));
        Ok(())
    }
}

/// The fields of an entry without its value.
fn entry_json(secret: &Entry) -> Json {
    join(KeyView::new(&secret.key), MetadataView::new(secret))
}

/// Time since the version was written, by this machine's clock.
pub(crate) fn age(at: Timestamp) -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let at = Duration::from_millis(at.as_millis());
    duration::show(now.unwrap_or_default().saturating_sub(at))
}

#[cfg(test)]
mod tests {
    use holdfast_client::Value;

    use super::*;
    use crate::convert::entry;

    #[test]
    fn listed_secret_json_has_the_documented_structure_without_value() {
        let secret = entry::sample("a/b", Value::Sealed(Default::default()));
        assert_eq!(
            entry_json(&secret).to_string(),
            r#"{"key":"a/b","revision":7,"created":3,"version":2,"lease":"00000000000000ff","author":"client/admin","at":"2023-11-14T22:13:20.000Z","note":"why"}"#
        );
    }
}
