//! The layers of a parameter (`@role:NAME`, `@node:NAME`), and the one that applies to a service.

use holdfast_client::{Capability, Key, KeyRange, Place};
use maud::{Markup, html};

use crate::{
    command::config::explain,
    console::{
        request::{Link, Request},
        state::Console,
        view::{Tone, field, keys, table},
    },
    error::CommandError,
    selection::count_in,
};

/// Empty if the key has no layers, or the operator may not read them.
pub(super) async fn section(
    console: &Console,
    key: &Key,
    request: &Request,
) -> Result<Markup, CommandError> {
    let client = &console.client;
    let text = key.as_str().unwrap_or_default();
    let name = text.split('@').next().unwrap_or_default();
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
    match count_in(client, KeyRange::prefix(prefix)).await? {
        0 => return Ok(html! {}),
        1..=MAX_LAYERS => {}
        count => {
            return Ok(Tone::Neutral.message(format!(
                "{base} has {count} layers; `kvctl explain` shows them."
            )));
        }
    }
    let (node, roles) = (request.optional::<String>("node")?, request.text("roles"));
    let mut place = Place::default();
    for role in roles.split([',', ' ']).filter(|role| !role.is_empty()) {
        place = place.role(role);
    }
    if let Some(node) = &node {
        place = place.node(node);
    }
    let layers = client.config_layers(&base, &place).await?;
    // It lists the reports for the first folder of the key, and a denial would be in the audit log.
    let folder = name.find('/').map_or("", |slash| &name[..=slash]);
    let overridden = if console
        .may_below(Capability::List, folder.as_bytes())
        .await?
    {
        explain::overridden(client, &base, node.as_deref()).await
    } else {
        Vec::new()
    };
    let rows = html! {
        @for layer in layers.entries.iter().rev() {
            tr {
                td { a href=(Link::key("parameters-key", &layer.entry.key)) { (explain::layer(&layer.layer)) } }
                td.wrap { code { (keys::preview(layer.entry.value.as_ref())) } }
                td.faint {
                    @if layer.counts { (Tone::Good.badge("applies")) }
                    @else if layer.applies { "a higher layer takes precedence" }
                    @else { "for other nodes or roles" }
                }
            }
        }
    };
    Ok(html! {
        section id="layers" {
            h2 { "Layers" }
            form.row action="parameters-key" {
                input type="hidden" name="key" value=(text);
                (field("For a service on node", "node", &request.text("node"), "Any other node"))
                (field("with the roles", "roles", &roles, "None"))
                button { "Show what applies" }
            }
            (table(&["Layer", "Value", "State"], "No layer sets this key.", rows))
            @for key in &layers.odd {
                (Tone::Warning.message(format!("{key} is not a valid layer: use role:NAME or node:NAME after the @.")))
            }
            @for instance in &overridden {
                (Tone::Warning.message(format!("{instance} uses an emergency override, which precedes all layers.")))
            }
        }
    })
}

const MAX_LAYERS: u64 = 1_000;
