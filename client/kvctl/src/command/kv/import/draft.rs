//! The plan of an import, with its refusals and warnings. `kvctl import` and the console both make it here.

use std::collections::BTreeSet;

use holdfast_client::{
    Client, Key, Value,
    formats::{self, Dialect, ImportPlan, Overlap, Parameter},
    internal::spelling,
};
use holdfast_model::layer::marks_null;

use super::{
    earlier,
    origin::{self, Origins},
    secrets::{self, Secrets},
    source::{self, Source},
    undecided::{PlaintextArguments, Undecided},
};
use crate::{
    error::CommandError,
    output::Output,
    remarks,
    schemas::{self, Schemas},
    similar_keys,
};

/// What a person has asked for.
pub(crate) struct Options<'a> {
    /// Of the file.
    pub(crate) name: &'a str,
    /// Ends with its `/`.
    pub(crate) prefix: &'a str,
    pub(crate) secret_patterns: &'a [String],
    pub(crate) plaintext: &'a PlaintextArguments,
    /// Whether the person has said which registry key the prefix stands for.
    pub(crate) names_root: bool,
    pub(crate) is_sync: bool,
}

/// An import that lacks only the decision about the values that look like secrets.
#[derive(Clone)]
pub(crate) struct Draft {
    pub(crate) prefix: String,
    pub(crate) default_note: String,
    pub(crate) root: Option<String>,
    pub(crate) dialect: Option<Dialect>,
    pub(crate) undecided: Undecided,
    /// The undecided settings whose keys are no secrets yet. `plan` has their plaintext.
    pub(crate) offered: Vec<Parameter>,
    plan: ImportPlan,
    secrets: Secrets,
    equal_secrets: usize,
}

/// An import that can be written.
pub(crate) struct Decided {
    pub(crate) prefix: String,
    pub(crate) plan: ImportPlan,
    /// The keys that the plan encrypts.
    pub(crate) secrets: Vec<Key>,
    /// The number of values and secrets that the store already has.
    pub(crate) unchanged: usize,
}

impl Draft {
    /// Compares a file with the store, and writes nothing.
    pub(crate) async fn make(
        client: &Client,
        Source { mut content, file }: Source,
        options: &Options<'_>,
        output: &Output,
    ) -> Result<Self, CommandError> {
        let Options { name, prefix, .. } = *options;
        let origins = match file {
            Some((file, bytes)) => {
                earlier::follow(client, &file, &bytes, &mut content, output).await?
            }
            None => Origins::default(),
        };
        source::warn(output, &content);
        let mut document = source::take_document(&mut content);
        spelling::adopt(client, prefix, &mut document).await?;
        let is_empty = document.entries.is_empty() && document.deletions.is_empty();

        let mut secrets = Secrets::take(&mut document, prefix, options.secret_patterns, output)?;
        let mut undecided = Undecided::find(client, prefix, &document, options.plaintext).await?;
        // No import replaces a secret with plaintext.
        secrets.take_named(&mut document, prefix, &undecided.stored_secrets)?;
        let names = BTreeSet::from_iter(&undecided.names);
        let offered = document.entries.iter().filter(|it| names.contains(&it.key));
        let offered = offered.cloned().collect();
        let kept = secrets.spare(client, prefix, &mut document, output).await?;
        let equal = secrets.take_equal(client).await;
        undecided.leave_out(&equal);

        let origin = origin::change(client, prefix, &content, &origins).await?;
        let mut plan = formats::compare(client, prefix, document, options.is_sync).await?;
        plan.keep(&kept);
        plan.set_origin(origin.filter(|_| !is_empty));
        // A file that a failed command has left empty must not empty a configuration.
        if is_empty && !plan.changes().is_empty() {
            return Err(CommandError::failed(format!(
                "{name} contains no settings, so --sync would delete all keys; nothing was changed. `kvctl delete \
                 --prefix` does that"
            )));
        }
        let root = content.registry_root.as_deref();
        if let Some(root) = root.filter(|root| !options.names_root && !origins.has_root(root)) {
            check_guessed_root(root, options, &plan, output)?;
        }
        Ok(Self {
            prefix: prefix.to_owned(),
            default_note: origin::note(name, prefix, &content),
            root: content.registry_root,
            dialect: content.dialect,
            undecided,
            offered,
            plan,
            secrets,
            equal_secrets: equal.len(),
        })
    }

    /// Also encrypts a value that does not look like a secret.
    pub(crate) fn encrypt(&mut self, key: &Key, value: &Value) {
        self.secrets.insert(key.clone(), value);
    }

    /// `encrypts` gets the position of each offered setting.
    pub(crate) fn decide(
        mut self,
        encrypts: impl Fn(usize) -> bool,
    ) -> Result<Decided, CommandError> {
        for (position, parameter) in self.offered.iter().enumerate() {
            if encrypts(position) {
                self.secrets.push(&self.prefix, parameter)?;
            }
        }
        Ok(Decided {
            secrets: self.secrets.add_to(&mut self.plan),
            unchanged: self.plan.unchanged() + self.equal_secrets,
            prefix: self.prefix,
            plan: self.plan,
        })
    }
}

impl Decided {
    /// The number of keys that it writes or deletes.
    pub(crate) fn keys(&self) -> usize {
        self.plan.changes().len() + self.secrets.len()
    }

    /// Warns about everything that is probably a mistake.
    pub(crate) async fn warn(&self, output: &Output, client: &Client) -> Result<(), CommandError> {
        let Self { plan, secrets, .. } = self;
        let plain = plan.changes().iter().filter(|change| {
            change
                .after
                .as_ref()
                .is_some_and(|value| !secrets::is_blank(value))
        });
        let stored = Vec::from_iter(plain.map(|change| &change.key).chain(secrets));
        secrets::warn_about_destroyed(output, client, &self.prefix, stored).await?;
        warn_about_plan(output, plan);
        let schemas = Schemas::read_if_allowed(client, &self.prefix).await;
        let written = plan
            .changes()
            .iter()
            .filter(|change| change.after.is_some() && !marks_null(change.key.as_bytes()));
        schemas.warn_about_unknown(output, written.clone().map(|change| &change.key));
        let added = written.filter(|change| change.before.is_none());
        let added = Vec::from_iter(added.map(|change| &change.key).chain(secrets));
        similar_keys::warn(output, client, added).await;
        let changed = plan.changes().iter().map(|change| &change.key);
        remarks::warn_before(output, client, Vec::from_iter(changed.chain(secrets))).await;
        Ok(())
    }

    /// Warns about what services would not accept of a dry run.
    pub(crate) async fn warn_about_refused(&self, output: &Output, client: &Client) {
        let changes = self.plan.changes().iter();
        let changes = changes.map(|change| (&change.key, change.after.as_ref()));
        let sealed = Value::Sealed(Default::default());
        let changes = changes.chain(self.secrets.iter().map(|key| (key, Some(&sealed))));
        schemas::warn_about_refused(output, client, changes.collect::<Vec<_>>()).await;
    }
}

/// The paths in registry files are absolute, so a file with a part of the settings may mean other keys.
fn check_guessed_root(
    root: &str,
    Options {
        prefix, is_sync, ..
    }: &Options<'_>,
    plan: &ImportPlan,
    output: &Output,
) -> Result<(), CommandError> {
    let mut changes = plan.changes().iter();
    if !is_sync && changes.clone().any(|change| change.after.is_none()) {
        return Err(CommandError::usage(format!(
            "the file deletes keys, so it must be clear which registry key {prefix} stands for; nothing was \
             imported. Add --root '{root}', or the key above it that the first import had"
        )));
    }
    if plan.kept() > 0 && plan.unchanged() == 0 && changes.all(|change| change.before.is_none()) {
        output.warn(format_args!(
            "none of the file's keys exist under {prefix} yet: they are relative to {root}. If {prefix} stands for \
             another registry key, name it with --root"
        ));
    }
    Ok(())
}

fn warn_about_plan(output: &Output, plan: &ImportPlan) {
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
            "these keys have a lease or belong to a rotated login, so they stay as they are: {}; change them in the program that has written them",
            keys.join(", ")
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
        "{key} has a value, and {below} is below it{more}: JSON, YAML and TOML files cannot contain both; for those, delete \
         or rename one of them"
    ));
}
