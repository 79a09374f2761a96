//! `get`: reads a key.

use holdfast_client::{Key, ReadOptions, Revision, Value, ValueKind};
use serde_json::json;

use crate::{
    arguments::Format,
    arguments::spellings,
    convert::{
        arguments::{consistency, parse_key, parse_revision},
        text::escape,
        time, value,
        view::{EntryView, join},
    },
    error::CommandError,
    output::STRONG,
    session::Session,
};

/// Read the value of a key
#[derive(Debug, clap::Args)]
pub(crate) struct Get {
    /// Key to read
    #[arg(value_parser = parse_key)]
    key: Key,

    /// Read the value as of this revision [default: the newest]
    #[arg(long, value_parser = parse_revision)]
    revision: Option<Revision>,

    /// Read from the connected node, which may be outdated; works without a quorum
    #[arg(long)]
    local: bool,
}

impl Get {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let client = session.connect().await?;
        let options = ReadOptions {
            revision: self.revision,
            consistency: consistency(self.local),
        };
        let Some(found) = client.get_with(self.key.clone(), options).await? else {
            let missing = match self.revision {
                Some(revision) => format!("{} did not exist at revision {revision}", self.key),
                None => format!("{} does not exist", self.key),
            };
            let advice = match self.key.as_str().and_then(spellings::noun_of_plural) {
                Some(noun) => format!("`kvctl {noun} list` shows the {}", self.key),
                None if self.key.as_bytes().ends_with(b"/") => {
                    format!("`kvctl list {}` shows the keys below it", self.key)
                }
                None => "`kvctl list` shows all keys".to_owned(),
            };
            return Err(CommandError::failed(format!("{missing}; {advice}")));
        };
        session.warn_if_stale(found.origin, found.age);
        // An empty value or `null` could be mistaken for the secret.
        if found.entry.is_secret() {
            return Err(CommandError::failed(format!(
                "{0} is a secret; `kvctl secret get {0}` opens it",
                self.key
            )));
        }
        let output = &session.output;
        match output.format {
            Format::Raw => output.bytes(&found.value().to_canonical()),
            Format::Json => {
                let revision = json!({ "store_revision": found.revision });
                output.json(&join(EntryView::new(&found.entry), revision))
            }
            Format::Table => {
                let entry = &found.entry;
                if output.is_terminal() {
                    let shown = output.fit(value::show(found.value()));
                    output.line(format_args!("{STRONG}{shown}{STRONG:#}"))?;
                } else {
                    output.bytes(&as_file(found.value()))?
                }
                output.info(format_args!(
                    "{} · revision {} · version {} · {} · {}{}",
                    found.value().kind(),
                    entry.modified,
                    entry.version,
                    escape(&entry.author),
                    time::short(entry.at),
                    note(&entry.note),
                ));
                Ok(())
            }
        }
    }
}

fn note(note: &str) -> String {
    match note {
        "" => String::new(),
        note => format!(" · {}", escape(note)),
    }
}

/// The whole value for a file or a pipe; text ends with a newline.
fn as_file(value: &Value) -> Vec<u8> {
    let mut bytes = value.to_canonical().to_vec();
    if value.kind() != ValueKind::Bytes && !bytes.ends_with(b"\n") {
        bytes.push(b'\n');
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_get_the_whole_value() {
        let certificate = "-----BEGIN\n".to_owned() + &"x".repeat(1000) + "\n";
        assert_eq!(
            as_file(&Value::from(certificate.clone())),
            certificate.as_bytes()
        );
        assert_eq!(as_file(&Value::Integer(5)), b"5\n");
        assert_eq!(as_file(&Value::Bytes(vec![0, 255].into())), [0, 255]);
    }
}
