//! The layers of a parameter (`@role:NAME`, `@node:NAME`), and the value that each service gets.

use futures::future::try_join_all;
use holdfast_client::{Capability, ConfigLayers, FleetEntry, Key, KeyRange, Standing};
use holdfast_model::layer::split_layer;
use maud::{Html, html};

use crate::{
    command::config::{
        explain::{
            self,
            reader::{Reader, overridden, reports},
        },
        fleet::show::problems,
    },
    console::{
        request::{Link, Request},
        state::Console,
        view::{PAGE_ROWS, Tone, field, keys, prose, table},
    },
    convert::text::escape,
    error::CommandError,
    selection::count_in,
};

/// Empty if the operator may not read the layers.
pub(super) async fn section(
    console: &Console,
    key: &Key,
    request: &Request,
) -> Result<Html, CommandError> {
    let client = &console.client;
    let text = key.as_str().unwrap_or_default();
    let (name, _) = split_layer(text);
    let Ok(base) = Key::try_from(name) else {
        return Ok(html! {});
    };
    let prefix = format!("{name}@");
    if !console.may(Capability::Read, &base).await?
        || !console
            .may_below(Capability::Read, prefix.as_bytes())
            .await?
    {
        return Ok(html! {});
    }
    let count = count_in(client, KeyRange::prefix(&prefix)).await?;
    if count > MAX_LAYERS {
        let message = format!("{base} has {count} layers; `kvctl explain` shows them.");
        return Ok(Tone::Neutral.message(message));
    }
    let may_add = console
        .may_somewhere(Capability::Create, prefix.as_bytes())
        .await?;
    let reports = reports(client, &base).await;
    let new = |layer: &str| Link::to("parameters-new").with("prefix", format!("{prefix}{layer}:"));
    Ok(html! {
        section id="layers" {
            h2 { "Layers" }
            @if !reports.is_empty() { (services(console, &base, &reports).await?) }
            @if count > 0 { (of_asked_reader(console, &base, &reports, request).await?) }
            @if may_add {
                p.actions {
                    a.button href=(new("node")) { "Add an override for a node" }
                    a.button href=(new("role")) { "Add an override for a role" }
                }
            }
        }
    })
}

/// What the layers give each reporting service.
async fn services(
    console: &Console,
    key: &Key,
    reports: &[FleetEntry],
) -> Result<Html, CommandError> {
    let shown = &reports[..reports.len().min(PAGE_ROWS)];
    let readers = Vec::from_iter(shown.iter().map(Reader::of));
    let mut found = Vec::new();
    for readers in readers.chunks(CONCURRENT_READERS) {
        let layers = readers
            .iter()
            .map(|it| it.layers(&console.client, key, reports));
        found.extend(try_join_all(Vec::from_iter(layers)).await?);
    }
    let rows = html! { @for (entry, (layers, _)) in shown.iter().zip(&found) { (service(entry, layers)) } };
    let headings = ["Node", "Roles", "Instance", "Gets", "From", "Problem"];
    Ok(html! {
        div id="readers" { (table(&headings, "", rows)) }
        @if reports.len() > shown.len() { p.faint { "These are " (shown.len()) " of " (reports.len()) " services." } }
    })
}

fn service(entry: &FleetEntry, layers: &ConfigLayers) -> Html {
    let used = layers.entries.iter().find(|layer| layer.counts);
    let is_sure = matches!(entry.standing(), Standing::Applied | Standing::Troubled);
    html! {
        tr {
            td { (escape(entry.report.node.as_deref().unwrap_or_default())) }
            td.wrap { (escape(&entry.report.roles.join(", "))) }
            td.wrap { (escape(&entry.instance)) }
            @if let Some(used) = used {
                td.wrap { code { (keys::preview(used.entry.value.as_ref())) } }
                td { a href=(Link::key("parameters-key", &used.entry.key)) { (explain::layer(&used.layer)) } }
            } @else {
                td.faint colspan="2" { "no value of this key" }
            }
            td.wrap {
                @if !is_sure { (Tone::Warning.badge("may use another value")) " " }
                (prose(&escape(&problems(entry).join("; "))))
            }
        }
    }
}

/// All layers, as they apply to the node and the roles in the request.
async fn of_asked_reader(
    console: &Console,
    key: &Key,
    reports: &[FleetEntry],
    request: &Request,
) -> Result<Html, CommandError> {
    let typed = request.text("roles");
    let roles = typed.split([',', ' ']).filter(|role| !role.is_empty());
    let reader = Reader {
        node: request.optional("node")?,
        roles: roles.map(str::to_owned).collect(),
        instance: None,
    };
    let mut doubts = Vec::from_iter(reader.doubt(reports));
    let reader = reader.completed(reports);
    for instance in overridden(reports, reader.node.as_deref()) {
        doubts.push(format!(
            "{instance} uses an emergency override, which takes precedence over all layers"
        ));
    }
    let applies = if !doubts.is_empty() {
        Tone::Warning.badge("may apply")
    } else if reader == Reader::default() {
        Tone::Good.badge("applies unless a layer for a node or a role does")
    } else if reader.node.is_none() {
        Tone::Neutral.badge("applies unless a layer for a node or a rollout does")
    } else {
        Tone::Good.badge("applies")
    };
    let (layers, canaries) = reader.layers(&console.client, key, reports).await?;
    let rows = html! {
        @for layer in layers.entries.iter().rev() {
            @let name = explain::layer(&layer.layer);
            tr {
                td { a href=(Link::key("parameters-key", &layer.entry.key)) { (name) } }
                td.wrap { code { (keys::preview(layer.entry.value.as_ref())) } }
                td.wrap.faint {
                    @if layer.counts { (applies) }
                    @else if layer.applies { "a higher layer takes precedence" }
                    @else if name == "rollout" && canaries.is_empty() { "for no instance yet" }
                    @else if name == "rollout" { "for " (escape(&canaries.join(", "))) }
                    @else { "for other nodes or roles" }
                }
            }
        }
    };
    Ok(html! {
        form.row action="parameters-key" {
            input type="hidden" name="key" value=(request.text("key"));
            (field("For a service on node", "node", &request.text("node"), "Any other node"))
            (field("with the roles", "roles", &typed, "Those that it reports"))
            button { "Show what applies" }
        }
        @if let Some(node) = &reader.node {
            p.faint id="asked" {
                "For the node " (escape(node))
                @if reader.roles.is_empty() { ", without roles:" } @else { ", with the roles " (escape(&reader.roles.join(", "))) ":" }
            }
        }
        @for doubt in doubts { (Tone::Warning.message(doubt)) }
        (table(&["Layer", "Value", "State"], "No layer sets this key.", rows))
        @for key in &layers.odd {
            (Tone::Warning.message(format!("{key} is another setting, and no override: an override ends in @role:NAME or @node:NAME.")))
        }
    })
}

const MAX_LAYERS: u64 = 1_000;
const CONCURRENT_READERS: usize = 16;
