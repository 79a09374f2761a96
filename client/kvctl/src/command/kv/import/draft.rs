//! The wanted and the stored state of one file. Imports, proposals, rollouts and the console all make their plan from it.

use holdfast_client::{
    Client,
    formats::{Dialect, FileContent, ImportPlan, Refusal, RemarkKind, Rest, Stored, Wanted},
    internal::spelling,
};

use super::{
    earlier,
    origin::{self, Origins},
    secrets::{self, SecretArguments},
    source::{self, Source},
};
use crate::{
    error::CommandError,
    output::Output,
    plan::{
        verdict::{Authors, Verdict},
        warnings,
    },
    session::Session,
};

/// What a person has asked for.
pub(crate) struct Options<'a> {
    /// Of the file.
    pub(crate) name: &'a str,
    /// Ends with its `/`.
    pub(crate) prefix: &'a str,
    pub(crate) secrets: &'a SecretArguments,
    pub(crate) extent: Extent,
    /// Whether the person has said which registry key the prefix stands for.
    pub(crate) names_root: bool,
}

/// How much of a file counts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Extent {
    /// Only its values.
    Values,
    /// Also its deletions, its `null` and its origin.
    File,
    /// Also that it lacks a key.
    Prefix,
}

pub(crate) struct Draft {
    pub(crate) prefix: String,
    pub(crate) default_note: String,
    pub(crate) root: Option<String>,
    pub(crate) dialect: Option<Dialect>,
    pub(crate) wanted: Wanted,
    pub(crate) stored: Stored,
}

impl<'a> Options<'a> {
    /// For the commands that delete nothing.
    pub(crate) fn for_values(name: &'a str, prefix: &'a str, secrets: &'a SecretArguments) -> Self {
        Self {
            name,
            prefix,
            secrets,
            extent: Extent::Values,
            names_root: false,
        }
    }
}

impl Draft {
    /// Reads the store, and compares the secrets that the caller may reveal.
    pub(crate) async fn make(
        client: &Client,
        source: Source,
        options: &Options<'_>,
        output: &Output,
    ) -> Result<Self, CommandError> {
        let mut draft = Self::without_reveals(client, source, options, output).await?;
        draft.stored.reveal(client, &draft.wanted).await?;
        Ok(draft)
    }

    pub(crate) async fn without_reveals(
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
        if options.extent == Extent::Values {
            leave_out_deletions(&mut content, output);
        }
        let mut document = source::take_document(&mut content);
        spelling::adopt(client, prefix, &mut document).await?;
        let is_empty = document.entries.is_empty() && document.deletions.is_empty();
        let mut wanted = options.secrets.wanted(prefix, document, output)?;
        if options.extent == Extent::Prefix {
            wanted.rest = Rest::DeleteSettings;
        }
        let stored = Stored::read(client, &wanted).await?;
        if options.extent != Extent::Values && !is_empty {
            wanted.origin = origin::to_store(client, prefix, &content, &origins, &stored).await;
        }
        // The plan speaks of the placeholders of secrets.
        content.variables.retain(|name| {
            let entry = stored.entries.get(format!("{prefix}{name}").as_bytes());
            !entry.is_some_and(|entry| entry.is_secret())
        });
        source::warn(output, &content);

        let draft = Self {
            prefix: prefix.to_owned(),
            default_note: origin::note(name, prefix, &content),
            root: content.registry_root,
            dialect: content.dialect,
            wanted,
            stored,
        };
        // A file that a failed command has left empty must not empty a configuration.
        if is_empty && !draft.plan().changes().is_empty() {
            return Err(CommandError::failed(format!(
                "{name} contains no settings, so --sync would delete all keys; nothing was changed. `kvctl delete \
                 --prefix` does that"
            )));
        }
        let is_guessed = |root: &&str| !options.names_root && !origins.has_root(root);
        if let Some(root) = draft.root.as_deref().filter(is_guessed) {
            check_guessed_root(root, options, &draft.plan(), output)?;
        }
        Ok(draft)
    }

    pub(crate) fn plan(&self) -> ImportPlan {
        ImportPlan::new(&self.wanted, &self.stored)
    }

    /// The plan after a person at a terminal has decided about its secrets.
    pub(crate) fn plan_with_answers(
        &mut self,
        session: &Session,
    ) -> Result<ImportPlan, CommandError> {
        let plan = self.plan();
        match session.prompt() {
            Some(prompt) if !plan.refusals().is_empty() => {
                secrets::ask(prompt, &session.output, &plan, &mut self.wanted)?;
                Ok(self.plan())
            }
            _ => Ok(plan),
        }
    }

    /// These refusals, each with the options that end it.
    pub(crate) fn verdict<'a>(&self, refusals: impl IntoIterator<Item = &'a Refusal>) -> Verdict {
        let mut verdict = Verdict::default();
        let advice = |cause, keys: &[&_]| secrets::advice(&self.prefix, cause, keys);
        verdict.refuse_keys(refusals, &Authors::new(), advice);
        verdict
    }

    /// Warns about everything that is probably a mistake.
    pub(crate) async fn warn(&self, output: &Output, client: &Client, plan: &ImportPlan) {
        warnings::warn(output, plan);
        warnings::warn_of_unread(output, client, &self.prefix, plan).await;
    }
}

fn leave_out_deletions(content: &mut FileContent, output: &Output) {
    if !std::mem::take(&mut content.document.deletions).is_empty() {
        output.warn("the deletions in the file are left out; `kvctl import` applies them");
    }
    let nulls = std::mem::take(&mut content.nulls);
    if !nulls.is_empty() {
        output.warn(format_args!(
            "left out, because null deletes a value: {}; `kvctl import` applies them",
            nulls.join(", ")
        ));
    }
}

/// The paths in registry files are absolute, so a file with a part of the settings may mean other keys.
fn check_guessed_root(
    root: &str,
    Options { prefix, extent, .. }: &Options<'_>,
    plan: &ImportPlan,
    output: &Output,
) -> Result<(), CommandError> {
    let mut changes = plan.changes().iter();
    if *extent == Extent::File && changes.clone().any(|change| change.after.is_none()) {
        return Err(CommandError::usage(format!(
            "the file deletes keys, so it must be clear which registry key {prefix} stands for; nothing was \
             imported. Name its registry key (--root in `kvctl`): '{root}', or the key above it that the first import had"
        )));
    }
    let is_other =
        |kind: &RemarkKind| matches!(kind, RemarkKind::ExtraSetting | RemarkKind::ExtraSecret);
    let has_other_keys = plan.remarks().iter().any(|remark| is_other(&remark.kind));
    if has_other_keys && plan.unchanged().is_empty() && changes.all(|it| it.before.is_none()) {
        output.warn(format_args!(
            "none of the file's keys exist under {prefix} yet: they are relative to {root}. If {prefix} stands for \
             another registry key, name that one (--root in `kvctl import`)"
        ));
    }
    Ok(())
}
