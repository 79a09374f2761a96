//! The overrides of a secret, without their values.

use holdfast_client::{Capability, Entry, Key};
use holdfast_proto::overrides::setting_of;
use maud::{Html, html};

use crate::{
    command::secret::list::age,
    console::{
        request::Link,
        scan::{Scan, Visit},
        state::Console,
        view::{Tone, keys, table},
    },
    convert::text::escape,
    error::CommandError,
};

/// On the page of an override, it leads to the key that it overrides. Empty if the operator may list no overrides.
pub(super) async fn section(console: &Console, key: &Key) -> Result<Html, CommandError> {
    if let Some(base) = setting_of(key.as_bytes()) {
        let link = Link::to("parameters-key").with("key", base);
        return Ok(html! { p { "This key overrides " a href=(link) { (keys::name(base)) } "." } });
    }
    let prefix = [key.as_bytes(), b"@"].concat();
    let ranges = console.allowed(Capability::List, &prefix).await?;
    if ranges.is_empty() {
        return Ok(html! {});
    }
    let scan = Scan {
        ranges,
        from: &[],
        values: false,
        batch: Scan::LISTING,
    };
    let scanned = scan.run(&console.client, |it| visit(key, it)).await?;
    let rows = html! { @for row in &scanned.rows { (row) } };
    let may_add = console.may_somewhere(Capability::Create, &prefix).await?;
    let new =
        |layer: &str| Link::to("secrets-new").with("prefix", [&prefix, layer.as_bytes()].concat());
    Ok(html! {
        section id="overrides" {
            h2 { "Overrides" }
            (table(&["Key", "Kind", "Version", "Age", "Author"], "This secret has no overrides.", rows))
            p.actions {
                @if scanned.next.is_some() { a.button href=(Link::to("parameters").with("prefix", &prefix)) { "All overrides" } }
                @if may_add {
                    a.button href=(new("node:")) { "Add an override for a node" }
                    a.button href=(new("role:")) { "Add an override for a role" }
                }
            }
        }
    })
}

fn visit(key: &Key, entry: &Entry) -> Visit {
    if setting_of(entry.key.as_bytes()) != Some(key.as_bytes()) {
        return Visit::Skip;
    }
    let (page, kind) = if entry.is_secret() {
        ("secrets-key", Tone::Neutral.badge("secret"))
    } else {
        ("parameters-key", Tone::Bad.badge("plaintext"))
    };
    Visit::Row(html! {
        tr {
            td.wrap { a href=(Link::key(page, &entry.key)) { (keys::name(entry.key.as_bytes())) } }
            td { (kind) }
            td { (entry.version) }
            td { (age(entry.at)) }
            td { (escape(&entry.author)) }
        }
    })
}
