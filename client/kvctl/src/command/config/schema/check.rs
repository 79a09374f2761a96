//! `schema check`: would services accept the settings in a file?

use std::{collections::BTreeMap, path::PathBuf, process::ExitCode};

use holdfast_client::{Key, KeyRange, Place, RangeOptions, Value, formats::import_prefix};
use holdfast_model::secret::placeholder;
use serde_json::json;

use crate::{
    command::kv::import::source::FileArguments, convert::text::count, error::CommandError,
    schemas::Schemas, session::Session,
};

/// Check whether services would accept the settings in a file. Writes nothing
///
/// The file is checked together with the present values of the other keys. Exits with 1 if there is a problem,
/// or if no schema applies.
#[derive(Debug, clap::Args)]
pub(crate) struct Check {
    /// File with settings, as for `kvctl import`
    file: PathBuf,

    /// Prefix that the settings would be imported to
    #[arg(long)]
    prefix: String,

    #[command(flatten)]
    reading: FileArguments,

    /// Treat the keys of the file that match as secrets, as `kvctl import` does. Only their names are checked. May be repeated
    #[arg(long, value_name = "PATTERN")]
    secret: Vec<String>,
}

impl Check {
    pub(super) async fn run(self, session: &Session) -> Result<ExitCode, CommandError> {
        let client = session.connect().await?;
        let (document, secrets) = self
            .reading
            .read_and_warn(
                &client,
                &self.file,
                &self.prefix,
                &self.secret,
                &session.output,
            )
            .await?;
        let prefix = import_prefix(&self.prefix);
        let range = KeyRange::prefix(&prefix);
        let present = client.range_all(range, RangeOptions::default()).await?;
        let leases = present.entries.iter().map(|it| (it.key.clone(), it.lease));
        let leases: BTreeMap<_, _> = leases.collect();
        let present = present.entries.into_iter();
        let mut entries: BTreeMap<Key, Value> = present
            .filter_map(|entry| Some((entry.key, entry.value?)))
            .collect();
        let mut keys = Vec::new();
        for parameter in document.entries {
            let key = Key::try_from(format!("{prefix}{}", parameter.key));
            let key = key.map_err(|error| CommandError::failed(error.to_string()))?;
            keys.push(key.clone());
            // A problem would quote the value.
            if !matches!(entries.get(&key), Some(Value::Sealed(_))) {
                entries.insert(key, parameter.value);
            }
        }
        for (key, _) in secrets.into_pairs() {
            keys.push(key.clone());
            entries.insert(key, placeholder());
        }
        let schemas = Schemas::read(&client, &prefix)
            .await?
            .in_force(&client, &session.output)
            .await;
        schemas.warn_about_unknown(&session.output, &keys);
        let mut problems = Vec::new();
        let mut services = 0;
        for checker in schemas.iter() {
            let schema = checker.schema();
            if !schema.prefix.starts_with(&prefix) && !prefix.starts_with(&schema.prefix) {
                continue;
            }
            services += 1;
            let lease = |key| leases.get(key).copied().flatten();
            let read =
                (entries.iter()).filter(|(key, value)| schema.covers(key, lease(*key), value));
            for problem in checker.check(&Place::default(), read) {
                let service = format!("{} {}", schema.service, schema.version);
                problems.push((format!("{}{problem}", schema.prefix), service));
            }
        }
        if services == 0 {
            return Err(CommandError::failed(format!(
                "no schema applies to {prefix}, so nothing was checked; `kvctl schema list` shows the prefixes that have one"
            )));
        }
        if session.is_json() {
            let all = problems
                .iter()
                .map(|(problem, service)| json!({ "problem": problem, "service": service }));
            session.output.json(&json!({
                "schemas": services,
                "problems": all.collect::<Vec<_>>(),
            }))?;
        } else {
            for (problem, service) in &problems {
                session.output.line(format_args!("{problem} ({service})"))?;
            }
            session.output.info(format_args!(
                "{} checked against {}: {}",
                count(keys.len() as u64, "key"),
                count(services, "schema"),
                count(problems.len() as u64, "problem")
            ));
        }
        Ok(if problems.is_empty() {
            ExitCode::SUCCESS
        } else {
            ExitCode::FAILURE
        })
    }
}
