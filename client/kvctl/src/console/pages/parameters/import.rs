//! Importing a file. The dry run makes a plan, and the confirmation applies that same plan.

use std::{collections::BTreeSet, path::Path};

use holdfast_client::{
    Client, Key, KeyRange,
    formats::{
        self, Dialect, FileContent, FileFormat, ImportPlan, Parameter, SettingsFile, import_prefix,
    },
};
use maud::{Markup, html};

use super::encryption;
use crate::{
    command::kv::import::{
        self, origin,
        report::ChangeCounts,
        secrets::Secrets,
        source::{self, FileArguments},
        undecided::{PlaintextArguments, Undecided},
    },
    console::{
        pages::{Outcome, Reply},
        request::{Link, Request},
        state::{Console, DryRun},
        view::{Tone, field, keys, select, table},
    },
    convert::text::count,
    error::CommandError,
    output::Output,
    selection::count_in,
};

pub(in crate::console::pages) fn form(request: &Request) -> Reply {
    let formats = FileFormat::ALL.map(FileFormat::as_str);
    let dialects: Vec<_> = Dialect::INI
        .iter()
        .chain(Dialect::YAML)
        .map(|dialect| dialect.as_str())
        .collect();
    let content = html! {
        form.card.stack id="import" method="post" action="parameters-dry-run" {
            label.drop { "Drop a file here, or choose one" input type="file" required; }
            div.row {
                label { "Prefix" input name="prefix" value=(request.text("prefix")) autocomplete="off" required; }
                (field("Keys to encrypt (--secret)", "secrets", "", "*password* *token"))
            }
            div.row {
                (select("Format", "format", Some("Detect"), &formats, ""))
                (select("Dialect (--dialect)", "dialect", Some("Detect"), &dialects, ""))
                (field("Encoding", "encoding", "", "UTF-8 or UTF-16"))
                (field("Registry key of the prefix (--root)", "root", "", "For .reg files"))
            }
            div { button { "Dry run" } }
        }
        div id="dry-run" aria-live="polite" {}
    };
    Reply::page("Import a file", content)
}

pub(in crate::console::pages) async fn dry_run(console: &Console, request: &Request) -> Outcome {
    let client = &console.client;
    let prefix = import_prefix(&request.required::<String>("prefix")?);
    let (file, mut content) = read(request, &prefix)?;
    let output = Output::collecting();
    check_size(client, &prefix).await?;
    let origins =
        import::earlier::follow(client, &file, &request.file, &mut content, &output).await?;
    source::warn(&output, &content);
    let patterns: Vec<String> = request
        .text("secrets")
        .split_whitespace()
        .map(str::to_owned)
        .collect();
    let mut document = source::take_document(&mut content);
    let mut taken = Secrets::take(&mut document, &prefix, &patterns, &output)?;
    let undecided =
        Undecided::find(client, &prefix, &document, &PlaintextArguments::default()).await?;
    // No import replaces a secret with plaintext, so there is nothing to choose.
    taken.take_named(&mut document, &prefix, &undecided.stored_secrets)?;
    let names = BTreeSet::from_iter(&undecided.names);
    let offered = document.entries.iter().filter(|it| names.contains(&it.key));
    let offered: Vec<Parameter> = offered.cloned().collect();
    let kept = taken.spare(client, &prefix, &mut document, &output).await?;
    let mut plan = formats::compare(client, &prefix, document, false).await?;
    plan.keep(&kept);
    plan.set_origin(origin::change(client, &prefix, &content, &origins).await?);
    let dry_run = DryRun {
        prefix: prefix.clone(),
        plan,
        secrets: taken,
        offered,
    };
    let (plan, secrets) = decided(&dry_run, |_| true)?;
    import::warn(&output, client, &prefix, &plan, &secrets).await;
    import::warn_about_refused(&output, client, &plan, &secrets).await;
    let note = origin::note(request.text("name"), &prefix, &content);
    let has_changes = !plan.changes().is_empty() || !secrets.is_empty();
    let content = html! {
        h2 { "Dry run" }
        @if let Some(root) = &content.registry_root {
            (Tone::Neutral.message(format!("{} stands for {root}.", dry_run.prefix)))
        }
        @if let Some(dialect) = content.dialect {
            (Tone::Neutral.message(format!("The file was read in the dialect {dialect}.")))
        }
        (warnings(output))
        (changes(&plan, &secrets))
        @if has_changes {
            form.stack method="post" action="parameters-import" {
                (offers(&dry_run))
                input type="hidden" name="plan" value=(console.dry_runs.insert(dry_run));
                div.row {
                    (field("Note for the history", "note", &note, ""))
                    button.primary { "Import" }
                }
            }
        }
    };
    Ok(Reply::page("Import a file", content))
}

pub(in crate::console::pages) async fn apply(console: &Console, request: &Request) -> Outcome {
    let Some(dry_run) = console.dry_runs.take(request.required("plan")?) else {
        return Err(CommandError::failed(
            "this dry run has been used or replaced; nothing was imported, run it again",
        ));
    };
    let (plan, secrets) = decided(&dry_run, |number| {
        encryption::is_chosen(request, &offer_field(number))
    })?;
    let note = request.text("note");
    let keys = count((plan.changes().len() + secrets.len()) as u64, "key");
    plan.apply(&console.client, &note).await?;
    let result = html! { (Tone::Good.message(format!("{keys} imported."))) };
    Ok(Reply::Done(
        Link::to("parameters").with("prefix", dry_run.prefix),
        result,
    ))
}

/// The plan with the offers that `encrypts` accepts by their numbers, and all keys that it encrypts.
fn decided(
    dry_run: &DryRun,
    encrypts: impl Fn(usize) -> bool,
) -> Result<(ImportPlan, Vec<Key>), CommandError> {
    let (mut plan, mut secrets) = (dry_run.plan.clone(), dry_run.secrets.clone());
    for (number, parameter) in dry_run.offered.iter().enumerate() {
        if encrypts(number) {
            secrets.push(&dry_run.prefix, parameter)?;
        }
    }
    let keys = secrets.add_to(&mut plan);
    Ok((plan, keys))
}

fn offers(
    DryRun {
        prefix, offered, ..
    }: &DryRun,
) -> Markup {
    html! {
        @if !offered.is_empty() {
            (Tone::Neutral.message("These look like secrets. Services need the right to reveal those that you encrypt."))
        }
        @for (number, parameter) in offered.iter().enumerate().take(MAX_ROWS) {
            (encryption::choice(&format!("{prefix}{}", parameter.key), &offer_field(number)))
        }
    }
}

fn offer_field(number: usize) -> String {
    format!("store-{number}")
}

fn read(request: &Request, prefix: &str) -> Result<(SettingsFile, FileContent), CommandError> {
    let name = request.text("name");
    let arguments = FileArguments {
        format: request.optional("format")?,
        dialect: request.optional("dialect")?,
        encoding: request.optional("encoding")?,
    };
    let file = arguments.describe(
        Path::new(&name),
        &request.file,
        prefix,
        request.optional("root")?,
    )?;
    let content = file.read(&request.file).map_err(|invalid| {
        CommandError::usage(format!("{name}: nothing was imported: {invalid}"))
    })?;
    Ok((file, content))
}

/// A dry run reads every key with the prefix.
async fn check_size(client: &Client, prefix: &str) -> Result<(), CommandError> {
    match count_in(client, KeyRange::prefix(prefix)).await? {
        0..=MAX_EXISTING_KEYS => Ok(()),
        keys => Err(CommandError::usage(format!(
            "{prefix} has {keys} keys, and the console compares at most {MAX_EXISTING_KEYS}; use `kvctl import`"
        ))),
    }
}

fn changes(plan: &ImportPlan, secrets: &[Key]) -> Markup {
    let ChangeCounts {
        added,
        changed,
        deleted,
    } = ChangeCounts::of(plan.changes());
    // Deletions and replacements come first, in case the list is cut off.
    let mut changes: Vec<_> = plan.changes().iter().collect();
    changes.sort_by_key(|change| (change.after.is_some(), change.before.is_none()));
    let rows = html! {
        @for change in changes.iter().take(MAX_ROWS) {
            tr {
                td.wrap { (keys::name(change.key.as_bytes())) }
                td {
                    @if change.before.is_none() { (Tone::Good.badge("add")) }
                    @else if change.after.is_none() { (Tone::Bad.badge("delete")) }
                    @else { (Tone::Warning.badge("change")) }
                }
                @for value in [change.before.as_ref().map(|before| &before.value), change.after.as_ref()] {
                    td.wrap {
                        code { (keys::preview(value)) }
                        @if let Some(value) = value { " " small.faint { (value.kind()) } }
                    }
                }
            }
        }
        @for key in secrets.iter().take(MAX_ROWS) {
            tr { td.wrap { (keys::name(key.as_bytes())) } td colspan="3" { (Tone::Neutral.badge("encrypt")) } }
        }
    };
    html! {
        p {
            "Nothing has been written yet: " (added) " to add, " (changed) " to change, " (deleted) " to delete, "
            (secrets.len()) " to encrypt, " (plan.unchanged()) " unchanged."
            @if changes.len().max(secrets.len()) > MAX_ROWS { " The first " (MAX_ROWS) " are shown." }
        }
        (table(&["Key", "Action", "Before", "After"], "The file changes nothing.", rows))
    }
}

fn warnings(output: Output) -> Markup {
    html! { @for warning in output.into_warnings().iter().take(MAX_ROWS) { (Tone::Warning.message(warning)) } }
}

const MAX_ROWS: usize = 500;
const MAX_EXISTING_KEYS: u64 = 100_000;
