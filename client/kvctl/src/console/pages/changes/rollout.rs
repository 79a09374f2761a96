//! The page of a rollout, and its row in the list.

use holdfast_client::{
    Capability, Entry, Key, RangeOptions, Revision, Rollout, RolloutState, Value,
};
use holdfast_model::rollout::{record_key, staged_key};
use maud::{Html, html};

use super::{NOT_READABLE, control, instances::Instances, reveal_link};
use crate::{
    command::config::rollout::status::step,
    console::{
        pages::{Outcome, Reply},
        request::{Link, Request},
        state::Console,
        view::{Tone, diff::diff, keys, prose},
    },
    convert::{
        duration,
        text::{count, escape},
    },
    error::CommandError,
};

/// The newest rollout of a prefix.
pub(super) struct StoredRollout {
    pub(super) rollout: Rollout,
    pub(super) record: Key,
    /// When the record was written last.
    pub(super) revision: Revision,
}

/// A key of an active rollout.
pub(super) struct ChangedKey {
    pub(super) key: Key,
    pub(super) previous: Option<Value>,
    pub(super) new: Option<Value>,
}

impl StoredRollout {
    pub(super) async fn read(console: &Console, prefix: &str) -> Result<Self, CommandError> {
        let record = record_key(prefix).map_err(|error| CommandError::usage(error.to_string()))?;
        let found = if console.may(Capability::Read, &record).await? {
            console.client.get(record.clone()).await?
        } else {
            None
        };
        let stored = found.and_then(|found| {
            Some(Self {
                rollout: parse(&found.entry).filter(|it| it.prefix == prefix)?,
                record,
                revision: found.entry.modified,
            })
        });
        stored.ok_or_else(|| {
            CommandError::failed("there is no such rollout; select one from the list")
        })
    }

    /// `None` if the operator may not read all keys of its prefix.
    pub(super) async fn changed_keys(
        &self,
        console: &Console,
    ) -> Result<Option<Vec<ChangedKey>>, CommandError> {
        let (client, rollout) = (&console.client, &self.rollout);
        let prefix = rollout.prefix.as_bytes();
        if !console.may_below(Capability::Read, prefix).await? {
            return Ok(None);
        }
        let mut changed = Vec::new();
        for name in rollout.keys.keys().filter(|_| rollout.state.is_active()) {
            let key = Key::new(name).map_err(|error| CommandError::failed(error.to_string()))?;
            let previous = client.get(key.clone()).await?;
            let new = client.get(staged_key(name)).await?;
            changed.push(ChangedKey {
                key,
                previous: previous.and_then(|found| found.entry.value),
                new: new.and_then(|found| found.entry.value),
            });
        }
        Ok(Some(changed))
    }
}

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

pub(super) fn parse(entry: &Entry) -> Option<Rollout> {
    Rollout::stored_at(&entry.key, entry.value.as_ref()?.as_str()?).ok()
}

pub(super) fn row(rollout: &Rollout) -> Html {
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
    let stored = StoredRollout::read(console, &request.text("prefix")).await?;
    let rollout = &stored.rollout;
    let changed = stored.changed_keys(console).await?;
    let instances = match changed {
        Some(_) => Instances::read(console, rollout).await?.table(request)?,
        None => Tone::Neutral.message(NOT_READABLE),
    };
    let mut differences = Vec::new();
    for ChangedKey { key, previous, new } in changed.iter().flatten() {
        let difference = diff(previous.as_ref(), new.as_ref());
        differences.push(html! { h2 { (keys::name(key.as_bytes())) } (difference) });
        let staged = Key::new(staged_key(&key.to_string())).ok();
        differences.push(reveal_link(console, new.as_ref(), staged).await?);
    }
    let content = html! {
        div id="progress" {
            p {
                (badge(rollout.state)) " Step " (step(rollout)) ". Each waits "
                (duration::show(std::time::Duration::from_millis(rollout.wait_ms))) "."
            }
            @if rollout.state == RolloutState::Paused { (Tone::Neutral.message("Problems still revert a paused rollout.")) }
            @if !rollout.note.is_empty() { (Tone::Neutral.quote(&rollout.note)) }
            @if !rollout.reason.is_empty() { (Tone::Bad.message(&rollout.reason)) }
            (control::buttons(console, &stored).await?)
            (instances)
            @for difference in differences { (difference) }
        }
    };
    Ok(Reply::page(
        format!("Rollout for {}", name(rollout)),
        content,
    ))
}

pub(super) fn link(prefix: &str) -> Link {
    Link::to("changes-rollout").with("prefix", prefix)
}

pub(super) fn name(rollout: &Rollout) -> String {
    match rollout.prefix.as_str() {
        "" => "all keys".to_owned(),
        prefix => escape(prefix),
    }
}

fn badge(state: RolloutState) -> Html {
    let tone = match state {
        RolloutState::Finished => Tone::Good,
        RolloutState::Reverted => Tone::Bad,
        _ => Tone::Warning,
    };
    tone.badge(state.as_str())
}
