//! `secret history`: the versions of a secret with author, time and note.

use holdfast_client::{Key, Version};
use serde_json::{Value as Json, json};

use crate::{
    command::kv::history,
    convert::{
        arguments::parse_key,
        time,
        view::{KeyView, MetadataView, join},
    },
    error::CommandError,
    session::Session,
};

/// Show the stored versions of a secret, newest first, without their values
#[derive(Debug, clap::Args)]
pub(crate) struct History {
    /// Key of the secret
    #[arg(value_parser = parse_key)]
    key: Key,

    /// Show at most this many versions [default: all]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    limit: Option<u64>,
}

impl History {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let client = session.connect().await?;
        let history = history::read_all(&client, &self.key, self.limit, true).await?;
        let is_secret = |version: &Version| version.entry.is_secret();
        if !history.more && !history.versions.iter().any(is_secret) {
            return Err(CommandError::failed(format!(
                "no version of {} is a secret; `kvctl secret list` shows all secrets",
                self.key
            )));
        }
        let output = &session.output;
        if session.is_json() {
            let versions: Vec<_> = history.versions.iter().map(version_json).collect();
            let json = join(KeyView::new(&self.key), json!({ "versions": versions }));
            return output.json(&json);
        }
        let rows = history.versions.iter().map(|version| {
            let entry = &version.entry;
            [
                entry.modified.to_string(),
                entry.version.to_string(),
                time::short(entry.at),
                entry.author.clone(),
                shown_kind(version).to_owned(),
                entry.note.clone(),
            ]
        });
        let headings = [
            "REVISION",
            "VERSION",
            "WHEN (UTC)",
            "AUTHOR",
            "KIND",
            "NOTE",
        ];
        output.rows(headings, rows.collect())
    }
}

/// The kind, which also tells whether a secret was destroyed.
pub(crate) fn shown_kind(version: &Version) -> &'static str {
    if version.destroyed {
        "destroyed"
    } else {
        kind(version)
    }
}

/// Whether a version is a secret, a plaintext value or a deletion.
fn kind(version: &Version) -> &'static str {
    match version.deleted {
        true => "deleted",
        false if version.entry.is_secret() => "secret",
        false => "plain",
    }
}

fn version_json(version: &Version) -> Json {
    let metadata = MetadataView::new(&version.entry);
    join(
        metadata,
        json!({ "what": kind(version), "destroyed": version.destroyed }),
    )
}

#[cfg(test)]
mod tests {
    use holdfast_client::Value;

    use super::*;
    use crate::convert::entry;

    #[test]
    fn version_json_has_the_documented_structure_without_value() {
        let version = |value, deleted| Version {
            entry: entry::sample("a/b", value),
            deleted,
            destroyed: false,
            digest: vec![1],
        };
        let secret = version(Value::Sealed(Default::default()), false);
        assert_eq!(
            version_json(&secret).to_string(),
            r#"{"revision":7,"created":3,"version":2,"lease":"00000000000000ff","author":"client/admin","at":"2023-11-14T22:13:20.000Z","note":"why","what":"secret","destroyed":false}"#
        );
        let plain = version_json(&version(Value::from("hunter2"), false));
        assert_eq!(plain["what"], "plain");
        assert!(!plain.to_string().contains("hunter2"));
    }
}
