//! A rollout: its values, the progress of each instance, and its controls.

use holdfast_client::{
    Capability, Entry, FleetEntry, Key, RangeOptions, Rollout, RolloutState, Standing,
};
use holdfast_model::{
    report::ItemKind,
    rollout::{record_key, staged_key},
};
use maud::{Markup, html};

use super::{NOT_READABLE, reveal_link};
use crate::{
    command::config::{
        fleet::show::{instance, problems},
        rollout::status::step,
    },
    console::{
        pages::{Outcome, Reply},
        request::{Link, Request},
        state::Console,
        view::{Tone, diff::diff, keys, paged, prose, table},
    },
    convert::{
        duration,
        text::{count, escape},
    },
    error::CommandError,
};

/// The rollouts below a prefix. `None`: the operator may read none there.
///
/// Unlike the SDK, it requests only what is allowed. Otherwise, every update of a page would be a denial in the audit log.
pub(super) async fn readable(
    console: &Console,
    prefix: &str,
) -> Result<Option<Vec<Rollout>>, CommandError> {
    // The key of a rollout lacks the last slash of its prefix.
    let folder = format!("{}{}", Rollout::PREFIX, prefix.trim_end_matches('/'));
    let ranges = console.allowed(Capability::Read, folder.as_bytes()).await?;
    if ranges.is_empty() {
        return Ok(None);
    }
    let mut rollouts = Vec::new();
    for range in ranges {
        let page = console
            .client
            .range_all(range, RangeOptions::default())
            .await?;
        rollouts.extend(page.entries.iter().filter_map(parse));
    }
    rollouts.retain(|rollout| rollout.prefix.starts_with(prefix));
    Ok(Some(rollouts))
}

fn parse(entry: &Entry) -> Option<Rollout> {
    Rollout::stored_at(&entry.key, entry.value.as_ref()?.as_str()?).ok()
}

pub(super) fn row(rollout: &Rollout) -> Markup {
    html! {
        tr {
            td { (badge(rollout.state)) }
            td.wrap { a href=(link(&rollout.prefix)) { (name(rollout)) } }
            td { (step(rollout)) }
            td { (count(rollout.instances.len() as u64, "instance")) }
            td.wrap { @if rollout.reason.is_empty() { (escape(&rollout.note)) } @else { (prose(&escape(&rollout.reason))) } }
        }
    }
}

pub(in crate::console::pages) async fn show(console: &Console, request: &Request) -> Outcome {
    let (client, prefix) = (&console.client, request.text("prefix"));
    let mut all = readable(console, &prefix).await?.into_iter().flatten();
    let rollout = all.find(|rollout| rollout.prefix == prefix);
    let rollout = rollout.ok_or_else(|| {
        CommandError::failed("there is no such rollout; select one from the list")
    })?;
    let is_active = rollout.state.is_active();
    let record = record_key(&prefix).map_err(|error| CommandError::usage(error.to_string()))?;
    let may_control = is_active && console.may(Capability::Write, &record).await?;
    let may_read = console
        .may_below(Capability::Read, prefix.as_bytes())
        .await?;
    let mut entries = if may_read {
        client.fleet().list(prefix.clone()).await?.entries
    } else {
        Vec::new()
    };
    entries.retain(|entry| entry.report.prefixes().any(|it| it == prefix.as_bytes()));
    entries.sort_by_key(|entry| !rollout.instances.contains(&entry.instance));
    let (shown, links) = paged(&entries, request, link(&prefix))?;
    let read = async |key: String| match Key::new(key) {
        Ok(key) if may_read => client
            .get(key)
            .await
            .map(|found| found.map(|found| found.entry)),
        _ => Ok(None),
    };
    let mut differences = Vec::new();
    for key in rollout.keys.keys().filter(|_| is_active && may_read) {
        let [old, new] =
            [read(key.clone()).await?, read(staged_key(key)).await?].map(|entry| entry?.value);
        differences
            .push(html! { h2 { (keys::name(key.as_bytes())) } (diff(old.as_ref(), new.as_ref())) });
        let staged = Key::new(staged_key(key)).ok();
        differences.push(reveal_link(console, new.as_ref(), staged).await?);
    }
    let selected_at = read(rollout.instances_key())
        .await?
        .map_or(0, |entry| entry.modified.get());
    let rows = html! { @for entry in shown { (progress(&rollout, selected_at, entry)) } };
    let empty = if may_read {
        "No instance reports."
    } else {
        NOT_READABLE
    };
    let action = |name: &str| link(&prefix).with("action", name);
    let content = html! {
        div id="progress" data-live {
            p {
                (badge(rollout.state)) " Step " (step(&rollout)) ". Each waits "
                (duration::show(std::time::Duration::from_millis(rollout.wait_ms))) "."
            }
            @if rollout.state == RolloutState::Paused { (Tone::Neutral.message("Problems still revert a paused rollout.")) }
            @if !rollout.note.is_empty() { (Tone::Neutral.quote(&rollout.note)) }
            @if !rollout.reason.is_empty() { (Tone::Bad.message(&rollout.reason)) }
            @if may_control {
                @let (name, label) = if rollout.state == RolloutState::Paused { ("resume", "Resume") } else { ("pause", "Pause") };
                form.actions method="post" action=(action(name)) {
                    button { (label) }
                    button formaction=(action("revert")) { "Revert" }
                }
            }
            (table(&["Values", "Instance", "Health", "Last report", "Problem"], empty, rows))
            (links)
            @for difference in differences { (difference) }
        }
    };
    Ok(Reply::page(
        format!("Rollout for {}", name(&rollout)),
        content,
    ))
}

pub(in crate::console::pages) async fn control(console: &Console, request: &Request) -> Outcome {
    let (rollouts, prefix) = (console.client.rollouts(), request.text("prefix"));
    match request.text("action").as_str() {
        "pause" => rollouts.pause(&prefix).await?,
        "resume" => rollouts.resume(&prefix).await?,
        "revert" => rollouts.revert(&prefix, "reverted by an operator").await?,
        _ => return Err(CommandError::usage("select pause, resume or revert")),
    }
    // The page shows the state by itself. A message would stay when the next rollout begins.
    Ok(Reply::Done(link(&prefix), html! {}))
}

/// One instance. It has the values of its step from the revision `selected_at` on.
fn progress(rollout: &Rollout, selected_at: u64, entry: &FleetEntry) -> Markup {
    let is_selected = rollout.state.is_active() && rollout.instances.contains(&entry.instance);
    let (tone, values) = match entry.standing() {
        standing @ (Standing::Rejected | Standing::Stale) => (Tone::Bad, standing.as_str()),
        _ if rollout.state == RolloutState::Finished => (Tone::Good, "new"),
        _ if !is_selected => (Tone::Neutral, "previous"),
        _ if !entry.report.uptake(selected_at).progress().has_loaded() => {
            (Tone::Warning, "changing")
        }
        _ => (Tone::Good, "new"),
    };
    let health = ItemKind::Health.find(&entry.report.items);
    html! {
        tr {
            td { (tone.badge(values)) }
            td.wrap { (escape(&instance(entry))) }
            td.wrap { (health.map_or_else(|| "no check".to_owned(), |item| escape(&item.result))) }
            td { (duration::show(entry.heard)) " ago" }
            td.wrap { (prose(&escape(&problems(entry).join("; ")))) }
        }
    }
}

fn link(prefix: &str) -> Link {
    Link::to("changes-rollout").with("prefix", prefix)
}

fn name(rollout: &Rollout) -> String {
    match rollout.prefix.as_str() {
        "" => "all keys".to_owned(),
        prefix => escape(prefix),
    }
}

fn badge(state: RolloutState) -> Markup {
    let tone = match state {
        RolloutState::Finished => Tone::Good,
        RolloutState::Reverted => Tone::Bad,
        _ => Tone::Warning,
    };
    tone.badge(state.as_str())
}
