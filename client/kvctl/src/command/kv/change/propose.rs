//! `change propose`.

use std::path::PathBuf;

use holdfast_client::{Client, Key, Value, ValueKind, formats::import_prefix, secret};
use holdfast_model::advice::quoted;

use crate::{
    command::kv::{
        import::{
            source::FileArguments,
            undecided::{PlaintextArguments, Undecided},
        },
        put,
    },
    convert::{
        arguments::{ArgExt as _, parse_key},
        value::{self, RawValue},
    },
    error::CommandError,
    new_password::NewValue,
    plain_write::PlainWrite,
    schemas,
    session::Session,
};

/// Propose a value for a key, or all settings of a file
#[derive(Debug, clap::Args)]
#[command(mut_arg("plaintext", with_optional_pattern))]
pub(crate) struct Propose {
    /// Key to change
    #[arg(value_parser = parse_key, required_unless_present = "file", conflicts_with = "file")]
    key: Option<Key>,

    /// New value
    #[arg(allow_hyphen_values = true, conflicts_with = "delete")]
    value: Option<String>,

    /// Type of the value [default: that of the present value, of the key that it overrides or of its schema, or text]
    #[arg(long = "type", value_name = "TYPE")]
    kind: Option<ValueKind>,

    /// Propose to delete the key
    #[arg(long)]
    delete: bool,

    /// File with the new values, as for `kvctl import`
    #[arg(long, requires = "prefix")]
    file: Option<PathBuf>,

    /// Prefix of the settings in the file
    #[arg(long, requires = "file")]
    prefix: Option<String>,

    #[command(flatten)]
    reading: FileArguments,

    /// Encrypt the keys of the file that match, as for `kvctl import`. May be repeated
    #[arg(
        long,
        value_name = "PATTERN",
        requires = "file",
        conflicts_with = "key"
    )]
    secret: Vec<String>,

    #[command(flatten)]
    plaintext: PlaintextArguments,

    /// Note for the reviewer and the history
    #[arg(long, optional_text())]
    note: String,
}

impl Propose {
    pub(super) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let client = session.connect().await?;
        let (mut values, mut secrets) = (Vec::new(), Vec::new());
        let prefix = match (&self.key, &self.file) {
            (Some(key), _) => {
                let value = match (&self.value, self.delete) {
                    (Some(text), _) => {
                        let write = PlainWrite::check(&client, key).await?;
                        let inherited = write.inherited_kind().map(|(_, kind)| kind);
                        let present = client.get(key.clone()).await?;
                        let present = present.map(|found| found.value().kind());
                        let raw = RawValue::Argument(text.clone());
                        Some(match self.kind.or(present).or(inherited) {
                            None => put::parse_as_expected(raw, key, &client).await?,
                            Some(ValueKind::Sealed) => {
                                return Err(CommandError::usage(format!(
                                    "{key} is a secret; use `kvctl secret put {key} --propose`"
                                )));
                            }
                            kind => value::parse(raw, kind)?,
                        })
                    }
                    (None, true) => None,
                    (None, false) => {
                        return Err(CommandError::usage(
                            "give the new value, or --delete; --plaintext belongs behind the value",
                        ));
                    }
                };
                match value {
                    Some(value) if self.encrypts(session, &client, key, &value).await? => {
                        secrets.push((key.clone(), secret::from_value(&value)));
                    }
                    value => values.push((key.clone(), value)),
                }
                super::folder(key)
            }
            (None, Some(file)) => {
                let prefix = import_prefix(self.prefix.as_deref().unwrap_or_default());
                let (mut document, mut taken) = self
                    .reading
                    .read_and_warn(&client, file, &prefix, &self.secret, &session.output)
                    .await?;
                let undecided =
                    Undecided::find(&client, &prefix, &document, &self.plaintext).await?;
                undecided.ask(session, true, &mut taken, &mut document)?;
                secrets = taken.into_pairs();
                for parameter in document.entries {
                    let key = Key::try_from(format!("{prefix}{}", parameter.key));
                    let key = key.map_err(|error| CommandError::failed(error.to_string()))?;
                    values.push((key, Some(parameter.value)));
                }
                prefix
            }
            (None, None) => return Err(CommandError::usage("give a key, or a file with --file")),
        };
        let changes = values.iter().map(|(key, value)| (key, value.as_ref()));
        let sealed = Value::Sealed(Default::default());
        let changes = changes.chain(secrets.iter().map(|(key, _)| (key, Some(&sealed))));
        schemas::warn_about_refused(&session.output, &client, changes).await;
        let written = values
            .iter()
            .filter(|(_, value)| value.is_some())
            .map(|(key, _)| key);
        crate::similar_keys::warn(&session.output, &client, written).await;
        let proposed = client
            .changes()
            .propose_with_secrets(prefix, values, secrets, self.note)
            .await?;
        super::proposed(session, &proposed)
    }

    async fn encrypts(
        &self,
        session: &Session,
        client: &Client,
        key: &Key,
        value: &Value,
    ) -> Result<bool, CommandError> {
        if self.plaintext.covers(key)? {
            return Ok(false);
        }
        let advice = format!(
            "To encrypt it, use `kvctl secret put {} --propose`. To let all readers see it, add --plaintext",
            quoted(&key.to_string())
        );
        NewValue { key, value, advice }.ask(session, client).await
    }
}

/// The empty pattern matches no key of a file.
fn with_optional_pattern(option: clap::Arg) -> clap::Arg {
    option.num_args(0..=1).default_missing_value("").help(
        "Store the value as plaintext, although it looks like a secret. With --file, it takes a pattern, as for `kvctl import`",
    )
}
