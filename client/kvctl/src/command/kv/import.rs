//! `import`: writes the settings of a file under a prefix, or copies the keys of etcd.

pub(crate) mod earlier;
pub(crate) mod origin;
pub(crate) mod report;
pub(crate) mod secrets;
pub(crate) mod source;
mod suspicious;

use std::path::PathBuf;

use holdfast_client::{
    Client, Key, Value,
    formats::{self, FileContent, ImportPlan, Imported, Overlap, Parameter, import_prefix},
};

use self::{
    origin::Origins,
    report::Report,
    secrets::Secrets,
    source::{FileArguments, Source},
};
use crate::{
    convert::text::count,
    error::CommandError,
    etcd,
    output::Output,
    progress, prompt,
    schemas::{self, Schemas},
    session::Session,
    similar_keys,
};

/// Import the settings of a file under a prefix, or the keys of a running etcd
///
/// Writes what differs and the secrets as one revision. More than 512 keys are checked first and written in batches. Stops if
/// another client changes one of the keys meanwhile. Keys with the prefix that are not in the file are kept, unless you add --sync.
#[derive(Debug, clap::Args)]
pub(crate) struct Import {
    /// File to import, or a folder with a file for each key; - reads standard input
    #[arg(required_unless_present = "from_etcd")]
    file: Option<PathBuf>,

    /// Prefix of the imported keys; a missing trailing / is added. With --from-etcd, only keys with this prefix are
    /// copied, and they keep their names
    #[arg(
        long,
        required_unless_present = "from_etcd",
        default_value = "",
        hide_default_value = true
    )]
    pub(crate) prefix: String,

    #[command(flatten)]
    reading: FileArguments,

    /// Encrypt the keys that match, as `kvctl secret put` does. * stands for any characters, and letter case does not
    /// matter: '*password*'. May be repeated
    #[arg(long, value_name = "PATTERN")]
    secret: Vec<String>,

    /// Registry key that the prefix stands for, for .reg files with a part of its settings [default: that of the last
    /// import, or the deepest key that contains everything in the file]
    #[arg(long, value_name = "KEY")]
    root: Option<String>,

    /// Also delete the keys with the prefix that are not in the file, except secrets, leased keys and the overrides of other keys
    #[arg(long)]
    sync: bool,

    /// Do not ask before --sync or --from-etcd deletes keys, and do not offer to encrypt passwords
    #[arg(long)]
    pub(crate) yes: bool,

    /// What to do with null in JSON and YAML: skip, empty (import it as empty text), keep (as a value of the type json) or
    /// refuse
    #[arg(long, value_name = "ACTION", default_value = "skip")]
    null: NullAction,

    /// Show the changes without writing them
    #[arg(long)]
    pub(crate) dry_run: bool,

    /// Note that is stored in the history of each key [default: the file's name]
    #[arg(long, value_name = "TEXT")]
    pub(crate) note: Option<String>,

    /// Write even if the schema of a running service refuses it. The history records that
    #[arg(long)]
    pub(crate) force: bool,

    #[command(flatten)]
    pub(crate) etcd: etcd::EtcdArguments,
}

/// What happens to null.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum NullAction {
    Skip,
    Empty,
    Keep,
    Refuse,
}

impl Import {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let Some(file) = &self.file else {
            return etcd::run(&self, session).await;
        };
        let (output, prefix) = (&session.output, import_prefix(&self.prefix));
        let Source {
            mut content,
            file: read,
        } = self.reading.read(file, &prefix, self.root.clone())?;
        let name = file.display();
        if let (Some(dialect), None) = (content.dialect, self.reading.dialect) {
            output.info(format_args!("{name} is read in the dialect {dialect}"));
        }
        let client = session.connect_to_write(self.force).await?;
        let origins = match read {
            Some((file, bytes)) => {
                earlier::follow(&client, &file, &bytes, &mut content, output).await?
            }
            None => Origins::default(),
        };
        self.handle_nulls(&mut content)?;
        source::warn(output, &content);
        let note = self.note.clone();
        let note = note.unwrap_or_else(|| origin::note(&name, &prefix, &content));
        let is_empty = content.document.entries.is_empty() && content.document.deletions.is_empty();
        let mut secrets = Secrets::take(&mut content.document, &prefix, &self.secret, output)?;
        if let Some(prompt) = session.prompt().filter(|_| !self.dry_run && !self.yes) {
            secrets.offer_more(prompt, &mut content.document, &prefix, output)?;
        }
        let kept = secrets
            .spare(&client, &prefix, &mut content.document, output)
            .await?;
        secrets.warn_of_destroyed(&client, output).await;
        let origin = origin::change(&client, &prefix, &content, &origins).await?;
        let mut plan = formats::compare(&client, &prefix, content.document, self.sync).await?;
        plan.keep(&kept);
        plan.set_origin(origin.filter(|_| !is_empty));
        let secret_keys = secrets.add_to(&mut plan);
        // A file that a failed command has left empty must not empty a configuration.
        if is_empty && !plan.changes().is_empty() {
            return Err(CommandError::failed(format!(
                "{name} contains no settings, so --sync would delete all keys; nothing was changed. `kvctl delete \
                 --prefix` does that"
            )));
        }
        let root = content.registry_root.as_deref();
        self.check_root(session, root.filter(|root| !origins.has_root(root)), &plan)?;
        warn(output, &client, &prefix, &plan, &secret_keys).await;
        let done = if self.dry_run {
            None
        } else {
            Some(
                self.write(session, &client, &plan, &secret_keys, &note)
                    .await?,
            )
        };
        if self.dry_run {
            warn_about_refused(output, &client, &plan, &secret_keys).await;
        }
        let report = Report {
            prefix: &prefix,
            plan: &plan,
            secrets: &secret_keys,
            done,
        };
        report.show(session)
    }

    async fn write(
        &self,
        session: &Session,
        client: &Client,
        plan: &ImportPlan,
        secrets: &[Key],
        note: &str,
    ) -> Result<Imported, CommandError> {
        self.confirm_sync(session, plan)?;
        let keys = plan.changes().len() + secrets.len();
        let bar = progress::bar(session, Some(keys as u64), "keys");
        let imported = plan.apply_with(client, note, |done| bar.set_position(done as u64));
        let imported = imported.await;
        bar.finish_and_clear();
        let imported = imported?;
        secrets::warn_about_history(&session.output, client, secrets).await;
        Ok(imported)
    }

    /// The paths in registry files are absolute, so a file with a part of the settings may mean other keys.
    fn check_root(
        &self,
        session: &Session,
        root: Option<&str>,
        plan: &ImportPlan,
    ) -> Result<(), CommandError> {
        let Some(root) = root.filter(|_| self.root.is_none()) else {
            return Ok(());
        };
        let prefix = import_prefix(&self.prefix);
        let mut changes = plan.changes().iter();
        if !self.sync && changes.clone().any(|change| change.after.is_none()) {
            return Err(CommandError::usage(format!(
                "the file deletes keys, so it must be clear which registry key {prefix} stands for; nothing was \
                 imported. Add --root '{root}', or the key above it that the first import had"
            )));
        }
        if plan.kept() > 0 && plan.unchanged() == 0 && changes.all(|change| change.before.is_none())
        {
            session.output.warn(format_args!(
                "none of the file's keys exist under {prefix} yet: they are relative to {root}. If {prefix} stands for \
                 another registry key, name it with --root"
            ));
        }
        Ok(())
    }

    /// Shows what will be deleted, and asks.
    fn confirm_sync(&self, session: &Session, plan: &ImportPlan) -> Result<(), CommandError> {
        let deleted = plan
            .changes()
            .iter()
            .filter(|change| change.after.is_none());
        let deleted: Vec<String> = deleted.map(|change| change.key.to_string()).collect();
        if !self.sync || deleted.is_empty() {
            return Ok(());
        }
        session
            .output
            .info(format_args!("not in the file: {}", deleted.join(", ")));
        let question = format!("Delete {}?", count(deleted.len() as u64, "key"));
        prompt::confirm_unless(self.yes, &question)
    }

    fn handle_nulls(&self, content: &mut FileContent) -> Result<(), CommandError> {
        let value = match self.null {
            NullAction::Empty => Value::Text(String::new()),
            NullAction::Keep => Value::Json("null".to_owned()),
            NullAction::Refuse if !content.nulls.is_empty() => {
                return Err(CommandError::failed(format!(
                    "these are null: {}; nothing was imported",
                    content.nulls.join(", ")
                )));
            }
            NullAction::Skip | NullAction::Refuse => return Ok(()),
        };
        let nulls = content.nulls.drain(..).map(|key| Parameter {
            key,
            value: value.clone(),
            line: None,
        });
        content.document.entries.extend(nulls);
        Ok(())
    }
}

/// Warns about everything in an import that is probably a mistake.
pub(crate) async fn warn(
    output: &Output,
    client: &Client,
    prefix: &str,
    plan: &ImportPlan,
    secrets: &[Key],
) {
    if let batches @ 2.. = plan.revisions() {
        output.warn(format_args!(
            "this is too large for one revision, so it takes {batches} batches, and services may see the states between \
             them; if it stops, import again for the rest"
        ));
    }
    warn_about_overlaps(output, plan.overlaps());
    if !plan.leased().is_empty() {
        let keys: Vec<_> = plan.leased().iter().map(Key::to_string).collect();
        output.warn(format_args!(
            "these keys have a lease, so they stay as they are: {}; change them in the program that has written them",
            keys.join(", ")
        ));
    }
    let values = plan
        .changes()
        .iter()
        .filter_map(|change| Some((change.key.to_string(), change.after.as_ref()?)));
    suspicious::warn(output, &import_prefix(prefix), values, |pattern| {
        format!("--secret '{pattern}' encrypts the first")
    });
    let schemas = Schemas::read_if_allowed(client, prefix).await;
    let written = plan
        .changes()
        .iter()
        .filter(|change| change.after.is_some());
    schemas.warn_about_unknown(output, written.clone().map(|change| &change.key));
    let added = written.filter(|change| change.before.is_none());
    similar_keys::warn(
        output,
        client,
        Vec::from_iter(added.map(|change| &change.key).chain(secrets)),
    )
    .await;
}

/// Warns about what services would not accept of a dry run.
pub(crate) async fn warn_about_refused(
    output: &Output,
    client: &Client,
    plan: &ImportPlan,
    secrets: &[Key],
) {
    let changes = plan
        .changes()
        .iter()
        .map(|change| (&change.key, change.after.as_ref()));
    let sealed = Value::Sealed(Default::default());
    let changes = changes.chain(secrets.iter().map(|key| (key, Some(&sealed))));
    schemas::warn_about_refused(output, client, changes.collect::<Vec<_>>()).await;
}

fn warn_about_overlaps(output: &Output, overlaps: &[Overlap]) {
    let Some(Overlap { key, below }) = overlaps.first() else {
        return;
    };
    let more = match overlaps.len() {
        1 => String::new(),
        all => format!(", and {} more such keys", all - 1),
    };
    output.warn(format_args!(
        "{key} has a value, and {below} is below it{more}: JSON, YAML and TOML files cannot contain both; for those, delete \
         or rename one of them"
    ));
}
