//! Pauses, resumes and reverts the rollout that a page has shown, and no later one of the same prefix.

use holdfast_client::{Capability, HistoryOptions, RolloutState, Value};
use maud::{Html, html};

use super::{
    NOT_READABLE,
    instances::Instances,
    rollout::{ChangedKey, StoredRollout, link, name, parse},
};
use crate::{
    console::{
        pages::{Outcome, Reply},
        request::{Link, Request},
        shown,
        state::Console,
        view::{Tone, diff::diff, keys},
    },
    error::CommandError,
};

/// Empty if the rollout has ended, or the operator may not control it.
pub(super) async fn buttons(
    console: &Console,
    stored: &StoredRollout,
) -> Result<Html, CommandError> {
    let rollout = &stored.rollout;
    if !rollout.state.is_active() || !console.may(Capability::Write, &stored.record).await? {
        return Ok(Html::default());
    }
    let (action, label) = match rollout.state {
        RolloutState::Paused => ("resume", "Resume"),
        _ => ("pause", "Pause"),
    };
    let review = Link::to("changes-revert")
        .with("prefix", &rollout.prefix)
        .with(shown::STATE, stored.revision.to_string());
    Ok(html! {
        form.actions method="post" action=(link(&rollout.prefix).with("action", action)) data-keep {
            (shown::field(stored.revision))
            button { (label) }
            a.button href=(review) { "Revert" }
        }
    })
}

/// What a revert changes.
pub(in crate::console::pages) async fn review(console: &Console, request: &Request) -> Outcome {
    let stored = read_shown(console, request).await?;
    let (rollout, changed) = (&stored.rollout, stored.changed_keys(console).await?);
    let instances = match changed {
        Some(_) => Instances::read(console, rollout).await?.table(request)?,
        None => Tone::Neutral.message(NOT_READABLE),
    };
    let content = html! {
        @if !rollout.note.is_empty() { (Tone::Neutral.quote(&rollout.note)) }
        p { "This ends the rollout. The instances that have its new values return to the previous ones." }
        (instances)
        @for ChangedKey { key, previous, new } in changed.iter().flatten() {
            h2 { (keys::name(key.as_bytes())) }
            @if new.iter().chain(previous).any(|value| matches!(value, Value::Sealed(_))) {
                (Tone::Neutral.message("The new secret is discarded."))
            } @else {
                (diff(new.as_ref(), previous.as_ref()))
            }
        }
        form.actions method="post" action=(link(&rollout.prefix).with("action", "revert")) data-keep {
            (shown::field(stored.revision))
            button.danger { "Revert" }
            a.button href=(link(&rollout.prefix)) { "Cancel" }
        }
    };
    let title = format!("Revert the rollout for {}", name(rollout));
    Ok(Reply::page(title, content))
}

pub(in crate::console::pages) async fn apply(console: &Console, request: &Request) -> Outcome {
    // The leader writes the record too, so a conflict alone is no reason to refuse.
    loop {
        let StoredRollout {
            mut rollout,
            revision,
            ..
        } = read_shown(console, request).await?;
        let (change, note) = match request.text("action").as_str() {
            "revert" => (rollout.revert(revision, REASON), REASON),
            "pause" => {
                rollout.state = RolloutState::Paused;
                (rollout.change(revision), "")
            }
            "resume" => {
                rollout.state = RolloutState::Running;
                (rollout.change(revision), "")
            }
            _ => return Err(CommandError::usage("select pause, resume or revert")),
        };
        let change = change.map_err(|error| CommandError::failed(error.to_string()))?;
        if console.client.transact(change, note).await?.succeeded {
            // The page shows the state by itself. A message would stay when the next rollout begins.
            return Ok(Reply::Done(link(&rollout.prefix), html! {}));
        }
    }
}

/// The rollout of the request, if it is the one that its page has shown and is still active.
async fn read_shown(console: &Console, request: &Request) -> Result<StoredRollout, CommandError> {
    let stored = StoredRollout::read(console, &request.text("prefix")).await?;
    if !stored.rollout.state.is_active() {
        Err(shown::refusal("the rollout has ended"))
    } else if !is_active_since(console, &stored, shown::revision(request)?).await? {
        Err(shown::refusal("another rollout has begun"))
    } else {
        Ok(stored)
    }
}

/// Each step writes the record again. Between two rollouts, it has a version that is not active.
async fn is_active_since(
    console: &Console,
    stored: &StoredRollout,
    shown: u64,
) -> Result<bool, CommandError> {
    if stored.revision == shown {
        return Ok(true);
    }
    let options = HistoryOptions {
        limit: MAX_VERSIONS,
        before: Some(stored.revision),
        values: true,
    };
    let record = stored.record.clone();
    let history = console.client.key_history(record, options).await?;
    let mut active = history.versions.iter().take_while(|version| {
        !version.deleted && parse(&version.entry).is_some_and(|it| it.state.is_active())
    });
    Ok(active.any(|version| version.entry.modified == shown))
}

const REASON: &str = "reverted by an operator";
const MAX_VERSIONS: u64 = 1_000;
