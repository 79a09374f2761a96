//! Importing a file. The dry run makes a plan, and the confirmation writes it if a second plan is the same.

use std::path::Path;

use holdfast_client::{
    Client, Key, KeyRange, Value,
    formats::{
        Change, Dialect, FileFormat, ImportPlan, OtherSecrets, Refusal, RefusalCause, Storage,
        Stored, Wanted, import_prefix,
    },
};
use holdfast_formats::passwords::is_unfilled;
use holdfast_model::layer::marks_empty;
use maud::{Html, html};

use super::encryption;
use crate::{
    command::kv::import::{
        draft::{Draft, Extent, Options},
        secrets::{REPLACEABLE, SecretArguments},
        source::{FileArguments, Source},
    },
    console::{
        pages::{Outcome, Reply},
        request::{Link, Request},
        state::{Console, DryRun},
        view::{Tone, field, keys, select, table, warnings},
    },
    convert::text::count,
    error::CommandError,
    output::Output,
    plan::{
        self,
        changes::{ChangeCounts, HIDDEN},
        verdict::{self, Verdict},
    },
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
                (field("Keys to encrypt", "secrets", "", "*password* *token"))
            }
            div.row {
                (select("Format", "format", Some("Detect"), &formats, ""))
                (select("Dialect", "dialect", Some("Detect"), &dialects, ""))
                (field("Encoding", "encoding", "", "UTF-8 or UTF-16"))
                (field("Registry key of the prefix", "root", "", "For .reg files"))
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
    let source = read(request, &prefix)?;
    check_size(client, &prefix).await?;
    let patterns = request.text("secrets");
    let options = Options {
        name: &request.text("name"),
        prefix: &prefix,
        secrets: &SecretArguments {
            secret: Vec::from_iter(patterns.split_whitespace().map(str::to_owned)),
            ..SecretArguments::default()
        },
        extent: Extent::File,
        names_root: request.optional::<String>("root")?.is_some(),
    };
    let output = Output::collecting();
    let draft = Draft::make(client, source, &options, &output).await?;
    let plan = draft.plan();
    let without_choice = plan.refusals().iter().filter(|it| !has_choice(it));
    draft.verdict(without_choice).check()?;
    draft.warn(&output, client, &plan).await;

    // With the choices as the page offers them.
    let mut offered = draft.wanted.clone();
    choose(&mut offered, &plan, |_| Choice::Offered);
    let offered = ImportPlan::new(&offered, &draft.stored);
    warn_of_refusals(&output, client, &prefix, &offered).await?;

    let Draft {
        default_note,
        root,
        dialect,
        wanted,
        ..
    } = draft;
    let (shown, offers) = (changes(&plan, &offered), offers(&plan));
    let has_work = !plan.changes().is_empty() || !plan.refusals().is_empty();
    let content = html! {
        h2 { "Dry run" }
        @if let Some(root) = root.filter(|root| !root.is_empty()) {
            (Tone::Neutral.message(format!("{prefix} stands for {root}.")))
        }
        @if let Some(dialect) = dialect {
            (Tone::Neutral.message(format!("The file was read in the dialect {dialect}.")))
        }
        (warnings(output))
        (shown)
        @if has_work {
            form.stack id=(CONFIRMATION) method="post" action="parameters-import" data-keep {
                (offers)
                input type="hidden" name="plan" value=(console.dry_runs.insert(DryRun { prefix, wanted, plan }));
                div.row {
                    (field("Note for the history", "note", &default_note, ""))
                    button.primary { "Import" }
                }
            }
        }
    };
    Ok(Reply::page("Import a file", content))
}

pub(in crate::console::pages) async fn apply(console: &Console, request: &Request) -> Outcome {
    let Some(DryRun {
        prefix,
        mut wanted,
        plan: shown,
    }) = console.dry_runs.take(request.required("plan")?)
    else {
        return Err(CommandError::failed(
            "this dry run has been used or replaced; nothing was imported, run it again",
        ));
    };
    let client = &console.client;
    let mut stored = Stored::read(client, &wanted).await?;
    stored.reveal(client, &wanted).await?;
    if !shown.is_confirmed_by(&ImportPlan::new(&wanted, &stored)) {
        return Err(CommandError::failed(
            "nothing was imported, because one of the keys was changed in the meantime, or a rollout of one has begun; run the \
             dry run again",
        ));
    }
    for (number, change) in shown.changes().iter().enumerate() {
        let is_ticked = !request.bytes(&row_field(number)).is_empty();
        if is_ticked && is_encryptable(change) {
            wanted.store_as(&change.key, Storage::Encrypted);
        }
    }
    choose(&mut wanted, &shown, |number| {
        let field = offer_field(number);
        if request.text(&field) == REPLACE || !encryption::is_chosen(request, &field) {
            Choice::Other
        } else {
            Choice::Offered
        }
    });
    let plan = ImportPlan::new(&wanted, &stored);
    plan.apply(client, &request.text("note")).await?;
    let keys = count(plan.changes().len() as u64, "key");
    Ok(Reply::Done(
        Link::to("parameters").with("prefix", prefix),
        Tone::Good.message(format!("{keys} imported.")),
    ))
}

/// The page offers to encrypt what looks like a secret, and to keep a secret that differs.
#[derive(PartialEq, Eq)]
enum Choice {
    Offered,
    Other,
}

fn has_choice(refusal: &Refusal) -> bool {
    refusal.cause == RefusalCause::LooksSecret || REPLACEABLE.contains(&refusal.cause)
}

/// Ends the refusals of a plan. `choice` gets the position of each.
fn choose(wanted: &mut Wanted, plan: &ImportPlan, choice: impl Fn(usize) -> Choice) {
    wanted.other_secrets = OtherSecrets::Keep;
    for (number, Refusal { key, cause, .. }) in plan.refusals().iter().enumerate() {
        match (cause, choice(number)) {
            (RefusalCause::LooksSecret, Choice::Offered) => {
                wanted.store_as(key, Storage::Encrypted)
            }
            (RefusalCause::LooksSecret, Choice::Other) => wanted.store_as(key, Storage::Plaintext),
            (_, Choice::Offered) => {}
            (_, Choice::Other) => drop(wanted.updated_secrets.insert(key.clone())),
        }
    }
}

/// Other choices may end a refusal of the cluster, so the page still offers the import.
async fn warn_of_refusals(
    output: &Output,
    client: &Client,
    prefix: &str,
    plan: &ImportPlan,
) -> Result<(), CommandError> {
    let (mut verdict, batches) = (Verdict::default(), plan.batches());
    let rehearsal = verdict::rehearsal_for(client, [KeyRange::prefix(prefix)]).await?;
    verdict.rehearse(client, &batches, rehearsal).await?;
    plan::warnings::warn_of_batches(output, batches.revisions());
    verdict.warn_of_unchecked(output);
    for refusal in verdict.errors() {
        output.warn(format_args!("this would be refused: {refusal}"));
    }
    Ok(())
}

fn offers(plan: &ImportPlan) -> Html {
    let refusals = plan.refusals().iter().enumerate();
    let (new, stored): (Vec<_>, Vec<_>) =
        refusals.partition(|(_, it)| it.cause == RefusalCause::LooksSecret);
    html! {
        @if !new.is_empty() {
            (Tone::Neutral.message("These look like secrets. Services need the right to reveal those that you encrypt."))
        }
        @for (number, refusal) in new.iter().take(MAX_ROWS) {
            (encryption::choice(&refusal.key.to_string(), &offer_field(*number)))
        }
        @if !stored.is_empty() {
            (Tone::Neutral.message("The file may have old values for these secrets. They stay as they are, unless you replace them."))
        }
        @for (number, refusal) in stored.iter().take(MAX_ROWS) {
            (select(&refusal.to_string(), &offer_field(*number), None, &[KEEP, REPLACE], KEEP))
        }
    }
}

/// `number` is the position of a refusal in the plan that the dry run has shown.
fn offer_field(number: usize) -> String {
    format!("store-{number}")
}

/// `number` is the position of a change in that plan.
fn row_field(number: usize) -> String {
    format!("encrypt-{number}")
}

/// Whether a change has a plain value that may hide something.
fn is_encryptable(change: &Change) -> bool {
    let has_value = change.new_value().is_some_and(|value| !is_unfilled(value));
    has_value && !marks_empty(change.key.as_bytes())
}

fn read(request: &Request, prefix: &str) -> Result<Source, CommandError> {
    let name = request.text("name");
    let arguments = FileArguments {
        format: request.optional("format")?,
        dialect: request.optional("dialect")?,
        encoding: request.optional("encoding")?,
        as_is: false,
    };
    let root = request.optional("root")?;
    let source = arguments.parse(Path::new(&name), request.file.to_vec(), prefix, root);
    // Whatever is wrong with the file, it is the input of the form.
    source.map_err(|error| CommandError::usage(error.to_string()))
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

/// The rows of plain values have the positions of `plan`, and the secrets are those of `offered`.
fn changes(plan: &ImportPlan, offered: &ImportPlan) -> Html {
    let counts = ChangeCounts::of(offered);
    let secrets = offered.changes().iter().filter(|change| change.is_secret());
    let secrets: Vec<&Key> = secrets.map(|change| &change.key).collect();
    let changes = plan.changes().iter().enumerate();
    let mut changes = Vec::from_iter(changes.filter(|(_, change)| !change.is_secret()));
    // Deletions and replacements come first, in case the list is cut off.
    changes.sort_by_key(|(_, change)| (change.after.is_some(), change.before.is_none()));
    let rows = html! {
        @for (number, change) in changes.iter().take(MAX_ROWS) {
            @let name = keys::name(change.key.as_bytes());
            tr {
                td.wrap { (name) }
                td {
                    @if change.before.is_none() { (Tone::Good.badge("add")) }
                    @else if change.after.is_none() { (Tone::Bad.badge("delete")) }
                    @else { (Tone::Warning.badge("change")) }
                }
                @for value in [change.old_value(), change.new_value()] {
                    td.wrap { (cell(value, change.is_confidential())) }
                }
                td {
                    @if is_encryptable(change) {
                        input type="checkbox" form=(CONFIRMATION) name=(row_field(*number)) aria-label={ "Encrypt " (name) };
                    }
                }
            }
        }
        @for key in secrets.iter().take(MAX_ROWS) {
            tr { td.wrap { (keys::name(key.as_bytes())) } td colspan="4" { (Tone::Neutral.badge("encrypt")) } }
        }
    };
    html! {
        p {
            "Nothing has been written yet: " (counts.added) " to add, " (counts.changed) " to change, " (counts.deleted) " to delete, "
            (counts.encrypted) " to encrypt, " (counts.unchanged) " unchanged."
            @if changes.len().max(secrets.len()) > MAX_ROWS { " The first " (MAX_ROWS) " are shown." }
        }
        (table(&["Key", "Action", "Before", "After", "Encrypt"], "The file changes nothing.", rows))
    }
}

fn cell(value: Option<&Value>, is_confidential: bool) -> Html {
    html! {
        @if value.is_some() && is_confidential { small.faint { (HIDDEN) } }
        @else { code { (keys::preview(value)) } }
        @if let Some(value) = value { " " small.faint { (value.kind()) } }
    }
}

const KEEP: &str = "keep";
const REPLACE: &str = "replace";
/// The id of the form that applies a dry run.
const CONFIRMATION: &str = "confirmation";
const MAX_ROWS: usize = 500;
const MAX_EXISTING_KEYS: u64 = 100_000;
