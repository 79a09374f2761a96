//! `rollout start`.

use std::path::PathBuf;

use holdfast_client::{Client, Key, NewRollout, Rollout, Standing, formats::import_prefix};

use super::pace::{self, Pace};
use crate::{
    command::kv::import::{
        source::FileArguments,
        undecided::{PlaintextArguments, Undecided},
    },
    convert::{
        prefix::{self, PrefixArgument},
        text::count,
    },
    error::CommandError,
    schemas::Schemas,
    session::Session,
};

/// Start a rollout of the settings in a file
#[derive(Debug, clap::Args)]
#[command(mut_arg(
    "prefix",
    prefix::required("Prefix of the settings, as the services name it")
))]
pub(crate) struct Start {
    #[command(flatten)]
    prefix: PrefixArgument,

    /// File with the new values, as for `kvctl import`. Other keys stay as they are
    #[arg(long)]
    file: PathBuf,

    #[command(flatten)]
    reading: FileArguments,

    /// Encrypt the keys of the file that match, as for `kvctl import`. May be repeated
    #[arg(long, value_name = "PATTERN")]
    secret: Vec<String>,

    #[command(flatten)]
    plaintext: PlaintextArguments,

    #[command(flatten)]
    pace: Pace,

    /// Note that is stored in the history of each key [default: the file's name]
    #[arg(long, value_name = "TEXT")]
    note: Option<String>,

    /// Write even if the schema of a running service refuses it. The history records that
    #[arg(long)]
    force: bool,
}

impl Start {
    pub(super) async fn run(self, session: &Session, client: &Client) -> Result<(), CommandError> {
        let name = self.file.display();
        let (mut document, mut secrets) = self
            .reading
            .read_and_warn(
                client,
                &self.file,
                self.prefix.as_str(),
                &self.secret,
                &session.output,
            )
            .await?;
        let prefix = import_prefix(self.prefix.as_str());
        let undecided = Undecided::find(client, &prefix, &document, &self.plaintext).await?;
        undecided.ask(session, true, &mut secrets, &mut document)?;
        let mut values = Vec::new();
        for parameter in document.entries {
            let key = Key::try_from(format!("{prefix}{}", parameter.key));
            let key = key.map_err(|error| CommandError::failed(format!("{name}: {error}")))?;
            values.push((key, parameter.value));
        }
        let instances = instances(client, &prefix).await?;
        let schemas = Schemas::read_if_allowed(client, &prefix).await;
        schemas.warn_about_unknown(&session.output, values.iter().map(|(key, _)| key));
        crate::similar_keys::warn(&session.output, client, values.iter().map(|(key, _)| key)).await;
        let client = if self.force {
            client.ignoring_schemas()
        } else {
            client.clone()
        };
        let rollout = NewRollout {
            prefix: prefix.clone(),
            values,
            steps: self.pace.steps,
            wait: self.pace.wait,
            note: self.note.unwrap_or_else(|| format!("rollout of {name}")),
        };
        let started = client
            .rollouts()
            .start_with_secrets(rollout, secrets.into_pairs())
            .await?;
        if session.is_json() && !self.pace.follow {
            return session.output.json(&super::status::to_json(&started));
        }
        let reached = instances.map(|all| format!(" to {}", count(all as u64, "instance")));
        session.output.info(format_args!(
            "the rollout of {}{} began; `kvctl rollout status {prefix}` shows its progress",
            count(started.keys.len() as u64, "key"),
            reached.unwrap_or_default()
        ));
        if self.pace.follow {
            pace::follow(session, &client, &prefix).await
        } else {
            Ok(())
        }
    }
}

/// The number of running instances that take part. `None`: the caller may not list them.
pub(crate) async fn instances(
    client: &Client,
    prefix: &str,
) -> Result<Option<usize>, CommandError> {
    let Ok(fleet) = client.fleet().list(prefix.to_owned()).await else {
        return Ok(None);
    };
    let running = fleet.entries.iter().filter(|entry| {
        entry.standing() != Standing::Stale
            && entry.report.prefixes().any(|it| it == prefix.as_bytes())
            && entry
                .report
                .items
                .iter()
                .any(|item| item.name == Rollout::ITEM)
    });
    match running.count() {
        0 => Err(CommandError::failed(format!(
            "no running service reports that it reads {prefix} and supports rollouts; nothing was changed. \
             `kvctl fleet` lists the prefixes in use, `kvctl import` writes the values for everyone"
        ))),
        all => Ok(Some(all)),
    }
}
