//! One folder of the tree of keys, or the results of a search in it.

use holdfast_client::{
    Capability, Entry, KeyRange, ProposedChange, RangeOptions, ReadError, Value,
};
use maud::{Html, html};

use crate::{
    console::{
        pages::{Outcome, Reply},
        request::{Link, Request},
        scan::{Scan, Visit},
        state::Console,
        view::{Tone, keys},
    },
    convert::{text::escape, time},
    similar_keys::simplified,
};

pub(in crate::console::pages) async fn show(console: &Console, request: &Request) -> Outcome {
    let prefix = request.bytes("prefix");
    let may_create = console.may_somewhere(Capability::Create, prefix).await?;
    let proposals = [ProposedChange::PREFIX.as_bytes(), prefix].concat();
    let may_propose = console.may_somewhere(Capability::Write, &proposals).await?;
    let ranges = console.allowed(Capability::List, prefix).await?;
    let readable = console.allowed(Capability::Read, prefix).await?;
    let values = ranges
        .iter()
        .all(|range| readable.iter().any(|one| range.is_within(one)));
    let may_import = may_create && readable == [KeyRange::prefix(prefix)];
    let listing = if !ranges.is_empty() {
        let search = request.text("search").to_lowercase();
        let batch = if search.is_empty() {
            Scan::LISTING
        } else {
            Scan::SEARCH
        };
        // At the top, the folders are the services.
        let is_flat = !prefix.is_empty() && is_small(console, &ranges).await?;
        let scan = Scan {
            ranges,
            from: request.bytes("from"),
            values,
            batch,
        };
        let scanned = scan
            .run(&console.client, |entry| {
                visit(entry, prefix, &search, is_flat)
            })
            .await?;
        keys::listing(
            "parameters",
            request,
            &["Key", "Value", "Type", "Changed (UTC)", "Author"],
            &scanned,
        )
    } else {
        keys::not_listable("parameters", prefix)
    };
    let content = html! {
        div.toolbar {
            (keys::breadcrumbs("parameters", prefix))
            @if may_import { a.button href=(request.link("parameters-import", &["prefix"])) { "Import a file" } }
            @if may_create || may_propose {
                a.button.primary href=(request.link("parameters-new", &["prefix"])) { "New setting" }
            }
        }
        (keys::search_form("parameters", request, if values { "Key or value" } else { "Key" }))
        (listing)
    };
    Ok(Reply::page("Settings", content))
}

/// Whether all keys fit into one short list, which says more than their folders.
async fn is_small(console: &Console, ranges: &[KeyRange]) -> Result<bool, ReadError> {
    let (client, mut keys) = (console.client.without_any_records(), 0);
    for range in ranges {
        let options = RangeOptions {
            keys_only: true,
            limit: MAX_FLAT_KEYS as u64 + 1,
            ..RangeOptions::default()
        };
        keys += client.range(range.clone(), options).await?.entries.len();
    }
    Ok(keys <= MAX_FLAT_KEYS)
}

fn visit(entry: &Entry, prefix: &[u8], search: &str, is_flat: bool) -> Visit {
    let key = entry.key.as_bytes();
    if !search.is_empty() {
        return if is_match(entry, search) {
            Visit::Row(row(entry, key))
        } else {
            Visit::Skip
        };
    }
    let start = prefix
        .iter()
        .rposition(|byte| *byte == b'/')
        .map_or(0, |slash| slash + 1);
    let Some(length) = key[start..]
        .iter()
        .position(|byte| *byte == b'/')
        .filter(|_| !is_flat)
    else {
        return Visit::Row(row(entry, &key[start..]));
    };
    let folder = &key[..=start + length];
    let link = Link::to("parameters").with("prefix", folder);
    let row = html! { tr { td.wrap colspan="5" { a.folder href=(link) { (keys::name(&folder[start..])) } } } };
    Visit::Folder(folder.to_vec(), row)
}

/// `search` is in lower case.
fn is_match(entry: &Entry, search: &str) -> bool {
    let contains = |bytes: &[u8]| {
        String::from_utf8_lossy(bytes)
            .to_lowercase()
            .contains(search)
    };
    let simple = simplified(search.as_bytes());
    contains(entry.key.as_bytes())
        || (!simple.is_empty() && simplified(entry.key.as_bytes()).contains(&simple))
        || match &entry.value {
            None | Some(Value::Sealed(_)) => false,
            Some(value) => contains(&value.to_canonical()),
        }
}

fn row(entry: &Entry, name: &[u8]) -> Html {
    let page = if entry.is_secret() {
        "secrets-key"
    } else {
        "parameters-key"
    };
    html! {
        tr {
            td.wrap { a href=(Link::key(page, &entry.key)) { (keys::name(name)) } }
            @if entry.is_secret() {
                td colspan="2" { (Tone::Neutral.badge("secret")) }
            } @else {
                td.wrap { code { (keys::preview(entry.value.as_ref())) } }
                td.faint { @if let Some(value) = &entry.value { (value.kind()) } }
            }
            td.faint { (time::short(entry.at)) }
            td.faint { (escape(&entry.author)) }
        }
    }
}

const MAX_FLAT_KEYS: usize = 50;
