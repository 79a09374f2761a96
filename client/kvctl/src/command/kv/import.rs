//! `import`: writes the parameters of a file under a prefix, or copies the keys of etcd.

pub(crate) mod report;
pub(crate) mod secrets;
pub(crate) mod source;

use std::path::PathBuf;

use holdfast_client::{
    Client, Value,
    formats::{
        self, FileContent, FileFormat, ImportPlan, Imported, Overlap, Parameter, ReadOptions,
        TextEncoding, import_prefix,
    },
};

use self::{report::Report, secrets::Secrets};
use crate::{
    convert::text::count,
    error::CommandError,
    etcd,
    output::Output,
    progress, prompt,
    schemas::{self, Schemas},
    session::Session,
};

/// Import the parameters of a file under a prefix, or the keys of a running etcd
///
/// Writes only what differs, in transactions of up to 512 keys. Stops if another client changes one of the
/// keys meanwhile. Keys with the prefix that are not in the file are kept, unless you add --sync.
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

    /// File format: json, yaml, toml, env, properties, ini, reg, consul (`consul kv export`) or etcd (`etcdctl get -w
    /// json`) [default: by the file's name and beginning]
    #[arg(long)]
    format: Option<FileFormat>,

    /// Encoding of the file, such as windows-1252 [default: UTF-8 or UTF-16, whichever it is]
    #[arg(long, value_name = "NAME")]
    encoding: Option<TextEncoding>,

    /// Encrypt the keys that match, as `kvctl secret put` does. * stands for any characters, and letter case does not
    /// matter: '*password*'. May be repeated
    #[arg(long, value_name = "PATTERN")]
    secret: Vec<String>,

    /// Registry key that the prefix stands for, for .reg files with a part of its parameters [default: the deepest key
    /// that contains everything in the file]
    #[arg(long, value_name = "KEY")]
    root: Option<String>,

    /// Also delete the keys with the prefix that are not in the file, except secrets
    #[arg(long)]
    sync: bool,

    /// Do not ask before --sync or --from-etcd deletes keys
    #[arg(long)]
    pub(crate) yes: bool,

    /// What to do with null in JSON and YAML, which no parameter can be: skip, empty (import it as empty text) or refuse
    #[arg(long, value_name = "ACTION", default_value = "skip")]
    null: NullAction,

    /// Show the changes without writing them
    #[arg(long)]
    pub(crate) dry_run: bool,

    /// Note that is stored in the history of each key [default: the file's name]
    #[arg(long, value_name = "TEXT")]
    pub(crate) note: Option<String>,

    /// Write also what a running service does not accept. The history says so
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
    Refuse,
}

impl Import {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let Some(file) = &self.file else {
            return etcd::run(&self, session).await;
        };
        let options = ReadOptions {
            encoding: self.encoding,
            registry_root: self.root.clone(),
        };
        let mut content = source::read(file, self.format, &options)?;
        self.handle_nulls(session, &mut content)?;
        let document = &mut content.document;
        let name = file.display();
        if document.entries.is_empty() && document.deletions.is_empty() {
            return Err(CommandError::failed(format!(
                "{name} contains no parameters; nothing was imported"
            )));
        }
        let secrets = Secrets::take(document, &self.prefix, &self.secret)?;
        let client = session.connect_to_write(self.force).await?;
        let document = std::mem::take(document);
        let mut plan = formats::compare(&client, &self.prefix, document, self.sync).await?;
        plan.keep(&secrets.keys.iter().cloned().collect());
        self.check_root(session, content.registry_root.as_deref(), &plan)?;
        warn(&session.output, &client, &self.prefix, &content, &plan).await;
        let secret_keys = secrets.keys.clone();
        let mut done = None;
        if !self.dry_run {
            self.confirm_sync(session, &plan)?;
            let note = self.note.clone();
            let note = note.unwrap_or_else(|| format!("import of {name}"));
            let secrets_at = secrets.store(&session.output, &client, &note).await?;
            let bar = progress::bar(session, Some(plan.changes().len() as u64), "keys");
            let imported = plan.apply_with(&client, &note, |done| bar.set_position(done as u64));
            let imported = imported.await;
            bar.finish_and_clear();
            let imported = imported?;
            done = Some(Imported {
                revision: imported.revision.or(secrets_at),
                ..imported
            });
        } else {
            warn_about_refused(&session.output, &client, &plan).await;
        }
        let report = Report {
            prefix: &import_prefix(&self.prefix),
            plan: &plan,
            secrets: &secret_keys,
            done,
        };
        report.show(session)
    }

    /// The paths in registry files are absolute, so a file with a part of the parameters may mean other keys.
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

    fn handle_nulls(
        &self,
        session: &Session,
        content: &mut FileContent,
    ) -> Result<(), CommandError> {
        let nulls = std::mem::take(&mut content.nulls);
        if nulls.is_empty() {
            return Ok(());
        }
        match self.null {
            NullAction::Skip => session.output.warn(format_args!(
                "left out, because they are null: {}; --null empty imports them as empty text",
                nulls.join(", ")
            )),
            NullAction::Empty => {
                let empty = nulls.into_iter().map(|key| Parameter {
                    key,
                    value: Value::Text(String::new()),
                    line: None,
                });
                content.document.entries.extend(empty);
            }
            NullAction::Refuse => {
                return Err(CommandError::failed(format!(
                    "these are null, which no parameter can be: {}; nothing was imported",
                    nulls.join(", ")
                )));
            }
        }
        Ok(())
    }
}

/// Warns about everything in an import that is probably a mistake.
pub(crate) async fn warn(
    output: &Output,
    client: &Client,
    prefix: &str,
    content: &FileContent,
    plan: &ImportPlan,
) {
    warn_about_content(output, content);
    warn_about_overlaps(output, plan.overlaps());
    secrets::warn_about_plain(output, plan.changes());
    let schemas = Schemas::read_if_allowed(client, prefix).await;
    let written = plan
        .changes()
        .iter()
        .filter(|change| change.after.is_some());
    schemas.warn_about_unknown(output, written.map(|change| &change.key));
}

/// Warns about what services would not accept of a dry run.
pub(crate) async fn warn_about_refused(output: &Output, client: &Client, plan: &ImportPlan) {
    let changes = plan
        .changes()
        .iter()
        .map(|change| (&change.key, change.after.as_ref()));
    schemas::warn_about_refused(output, client, changes.collect::<Vec<_>>()).await;
}

/// Names what other programs would read differently.
fn warn_about_content(output: &Output, content: &FileContent) {
    if !content.variables.is_empty() {
        output.warn(format_args!(
            "variables are kept as they are written, ${{NAME}}: {}; write their values instead if your program does not \
             replace them",
            content.variables.join(", ")
        ));
    }
    if !content.comments.is_empty() {
        output.warn(format_args!(
            "; and # inside a line are part of the value: {}; give comments lines of their own",
            content.comments.join(", ")
        ));
    }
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
        "{key} has a value, and {below} is below it{more}: JSON, YAML and TOML files cannot contain both, so delete or \
         rename one of them"
    ));
}
