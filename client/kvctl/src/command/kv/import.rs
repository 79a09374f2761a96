//! `import`: writes the settings of a file under a prefix, or copies the keys of etcd.

pub(crate) mod earlier;
pub(crate) mod origin;
pub(crate) mod report;
pub(crate) mod secrets;
pub(crate) mod source;
pub(crate) mod undecided;

use std::path::PathBuf;

use holdfast_client::{
    Client, Key, Value,
    formats::{self, ImportPlan, Imported, Overlap, import_prefix},
};
use holdfast_model::layer::marks_null;

use self::{
    origin::Origins,
    report::Report,
    secrets::Secrets,
    source::{FileArguments, Source},
    undecided::{PlaintextArguments, Undecided},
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

    #[command(flatten)]
    pub(crate) plaintext: PlaintextArguments,

    /// Registry key that the prefix stands for, for .reg files with a part of its settings [default: that of the last
    /// import, or the deepest key that contains everything in the file]
    #[arg(long, value_name = "KEY")]
    root: Option<String>,

    /// Also delete the keys with the prefix that are not in the file, except secrets, leased keys and the overrides of other keys
    #[arg(long)]
    sync: bool,

    /// Do not ask before --sync or --from-etcd deletes keys. Refuse passwords that no pattern names, instead of asking
    #[arg(long)]
    pub(crate) yes: bool,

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
        source::warn(output, &content);
        let note = self.note.clone();
        let note = note.unwrap_or_else(|| origin::note(&name, &prefix, &content));
        let mut document = source::take_document(&mut content);
        let is_empty = document.entries.is_empty() && document.deletions.is_empty();
        let mut secrets = Secrets::take(&mut document, &prefix, &self.secret, output)?;
        let undecided = Undecided::find(&client, &prefix, &document, &self.plaintext).await?;
        if !self.dry_run {
            undecided.ask(session, !self.yes, &mut secrets, &mut document)?;
        } else if let Some(refusal) = undecided.refusal() {
            output.warn(format_args!("this would be refused: {refusal}"));
            // The preview then shows no password.
            secrets.take_named(&mut document, &prefix, &undecided.names)?;
        }
        let kept = secrets
            .spare(&client, &prefix, &mut document, output)
            .await?;
        secrets.warn_of_destroyed(&client, output).await;
        let origin = origin::change(&client, &prefix, &content, &origins).await?;
        let mut plan = formats::compare(&client, &prefix, document, self.sync).await?;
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
        Ok(imported?)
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
            .filter(|change| change.after.is_none() && !marks_null(change.key.as_bytes()));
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
    if !plan.nulled_secrets().is_empty() {
        let keys: Vec<_> = plan.nulled_secrets().iter().map(Key::to_string).collect();
        output.warn(format_args!(
            "these are null in the file, but secrets stay as they are: {}; `kvctl delete` removes a secret",
            keys.join(", ")
        ));
    }
    if !plan.leased().is_empty() {
        let keys: Vec<_> = plan.leased().iter().map(Key::to_string).collect();
        output.warn(format_args!(
            "these keys have a lease, so they stay as they are: {}; change them in the program that has written them",
            keys.join(", ")
        ));
    }
    let schemas = Schemas::read_if_allowed(client, prefix).await;
    let written = plan
        .changes()
        .iter()
        .filter(|change| change.after.is_some() && !marks_null(change.key.as_bytes()));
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
