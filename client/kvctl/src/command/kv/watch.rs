//! `watch`: changes as they happen.

use std::{
    io::Write as _,
    pin::pin,
    time::{Duration, Instant},
};

use holdfast_client::{
    self as sdk, EventKind, Revision, WatchError, WatchEvent, WatchItem, WatchOptions,
};
use serde_json::{Value as Json, json};

use crate::{
    arguments::Format,
    convert::{
        arguments::parse_revision,
        duration,
        prefix::{self, Prefix, PrefixArgument},
        text::{count, escape},
        time, value,
        view::{EntryView, join},
    },
    error::CommandError,
    output::{BAD, FAINT, GOOD, Output, STRONG},
    selection::Selection,
    session::Session,
    signals,
};

/// Show changes as they happen, until Ctrl-C
///
/// Continues after connection losses without gaps and duplicates.
#[derive(Debug, clap::Args)]
#[command(mut_arg(
    "prefix",
    prefix::optional(
        "A key and those below it; PREFIX* selects all that begin with it [default: all]"
    )
))]
pub(crate) struct Watch {
    #[command(flatten)]
    prefix: PrefixArgument,

    /// First revision to show [default: the next one]
    #[arg(long, value_name = "REVISION", value_parser = parse_revision)]
    from: Option<Revision>,

    /// Exit after this many changes [default: no limit]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
}

impl Watch {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let client = session.connect().await?;
        let options = WatchOptions {
            from: self.from,
            ..WatchOptions::default()
        };
        let prefix = self.prefix.keys();
        // One watch, so that the changes of the key and the folder are in order.
        let mut watches = vec![client.watch(prefix.enclosing_range(), options.clone())];
        let mut may_split = prefix.key().is_some();
        let selection = Selection::new(&client, &session.output, &prefix);
        // Beside the watch, which needs no quorum and must not start later.
        let mut advice = pin!(selection.warn_if_empty());
        let mut is_advised = false;
        let mut view = View::new(&session.output, &prefix);
        let mut signals = signals::listen()?;
        let mut redraw = tokio::time::interval(REDRAW);
        while self.count.is_none_or(|limit| view.changes < limit) {
            tokio::select! {
                (item, index) = next_of(&mut watches) => match item {
                    Ok(item) => {
                        // An agent sends progress on its own while the servers do not respond.
                        if !watches[index].is_offline() {
                            view.last_response = Instant::now();
                        }
                        self.handle(&mut view, item)?;
                    }
                    Err(error) => {
                        view.clear();
                        let is_denied = matches!(error, WatchError::Denied { .. });
                        let parts = if std::mem::take(&mut may_split) && is_denied && view.revision == 0 {
                            selection.readable_parts().await
                        } else {
                            Vec::new()
                        };
                        if parts.is_empty() {
                            return Err(error.into());
                        }
                        watches = parts.into_iter().map(|part| client.watch(part, options.clone())).collect();
                    }
                },
                () = &mut advice, if !is_advised => is_advised = true,
                _ = redraw.tick() => {}
                _ = signals.received() => break,
            }
            // The advice would continue the status line.
            if is_advised {
                view.draw();
            }
        }
        view.clear();
        Ok(())
    }

    fn handle(&self, view: &mut View<'_>, item: WatchItem) -> Result<(), CommandError> {
        match item {
            WatchItem::Events {
                revision,
                mut events,
            } => {
                events.retain(|event| view.prefix.contains(&event.entry.key));
                view.revision = revision;
                let remaining = self.count.map_or(u64::MAX, |limit| limit - view.changes);
                let remaining = usize::try_from(remaining).unwrap_or(usize::MAX);
                for event in events.iter().take(remaining) {
                    view.changes += 1;
                    view.show(event)?;
                }
                Ok(())
            }
            WatchItem::Progress { revision } => {
                view.revision = revision;
                Ok(())
            }
            WatchItem::Reset {
                revision,
                mut entries,
            } => {
                entries.retain(|entry| view.prefix.contains(&entry.key));
                view.revision = revision;
                let json = || {
                    json!({
                        "kind": "reset",
                        "revision": revision,
                        "entries": entries.iter().map(EntryView::new).collect::<Vec<_>>(),
                    })
                };
                view.clear();
                match view.output.format {
                    Format::Json => view.output.json_line(&json()),
                    Format::Table | Format::Raw => {
                        let keys = count(entries.len() as u64, "key");
                        view.output.warn(format_args!(
                            "the changes before revision {revision} were compacted or reverted; {keys} exist now, \
                             see `kvctl list {}`",
                            view.prefix
                        ));
                        Ok(())
                    }
                }
            }
            _ => Ok(()),
        }
    }
}

/// The next item of any watch, and the index of that watch.
async fn next_of(watches: &mut [sdk::Watch]) -> (Result<WatchItem, WatchError>, usize) {
    let all = watches.iter_mut().map(|watch| Box::pin(watch.next()));
    let (item, index, _) = futures::future::select_all(all).await;
    (item, index)
}

/// Prints changes, and a status line below them on a terminal.
struct View<'a> {
    output: &'a Output,
    prefix: &'a Prefix,
    changes: u64,
    revision: u64,
    last_response: Instant,
    has_status_line: bool,
}

impl<'a> View<'a> {
    fn new(output: &'a Output, prefix: &'a Prefix) -> Self {
        Self {
            output,
            prefix,
            changes: 0,
            revision: 0,
            last_response: Instant::now(),
            has_status_line: output.is_terminal() && output.format == Format::Table,
        }
    }

    fn show(&self, event: &WatchEvent) -> Result<(), CommandError> {
        self.clear();
        match self.output.format {
            Format::Json => self.output.json_line(&event_json(event)),
            Format::Raw => self.output.line(raw_line(event)),
            Format::Table => self.output.line(table_line(self.output, event)),
        }
    }

    /// Redraws the status line.
    fn draw(&self) {
        if !self.has_status_line {
            return;
        }
        self.clear();
        let elapsed = self.last_response.elapsed();
        let warning = if elapsed >= SILENCE {
            format!(
                " · {BAD}no server has responded for {}{BAD:#}",
                duration::show(elapsed)
            )
        } else {
            String::new()
        };
        let prefix = if self.prefix.is_empty() {
            "every key".to_owned()
        } else {
            self.prefix.to_string()
        };
        anstream::print!(
            "{FAINT}watching {prefix} · revision {} · {} · Ctrl-C to stop{FAINT:#}{warning}",
            self.revision,
            count(self.changes, "change"),
        );
        // If this fails, the next redraw repeats it.
        let _ = anstream::stdout().flush();
    }

    fn clear(&self) {
        if self.has_status_line {
            anstream::print!("\r\x1b[2K");
        }
    }
}

fn event_json(event: &WatchEvent) -> Json {
    let kind = match event.kind {
        EventKind::Put => "put",
        EventKind::Delete => "delete",
    };
    join(EntryView::new(&event.entry), json!({ "kind": kind }))
}

fn raw_line(event: &WatchEvent) -> String {
    let entry = &event.entry;
    match (&event.kind, &entry.value) {
        (EventKind::Put, Some(value)) => {
            format!(
                "put\t{}\t{}\t{}",
                entry.modified,
                entry.key,
                value::show(value)
            )
        }
        (EventKind::Put, None) => format!("put\t{}\t{}\t", entry.modified, entry.key),
        (EventKind::Delete, _) => format!("delete\t{}\t{}", entry.modified, entry.key),
    }
}

fn table_line(output: &Output, event: &WatchEvent) -> String {
    let entry = &event.entry;
    let change = match event.kind {
        EventKind::Put => {
            let shown = entry.value.as_ref().map(value::show).unwrap_or_default();
            let shown = output.fit(shown);
            format!("{GOOD}+{GOOD:#} {STRONG}{}{STRONG:#} = {shown}", entry.key)
        }
        EventKind::Delete => format!("{BAD}-{BAD:#} {STRONG}{}{STRONG:#}", entry.key),
    };
    let note = match entry.note.as_str() {
        "" => String::new(),
        note => format!(" · {}", escape(note)),
    };
    format!(
        "{change}  {FAINT}{} · {} · {}{note}{FAINT:#}",
        entry.modified,
        escape(&entry.author),
        time::short(entry.at),
    )
}

const REDRAW: Duration = Duration::from_millis(500);
/// Servers send progress every 2 s.
const SILENCE: Duration = Duration::from_secs(6);

#[cfg(test)]
mod tests {
    use holdfast_client::Value;

    use super::*;
    use crate::convert::entry;

    fn event(kind: EventKind) -> WatchEvent {
        let mut entry = entry::sample("a/b", Value::from("x\ny"));
        if kind == EventKind::Delete {
            entry.value = None;
        }
        WatchEvent {
            kind,
            entry,
            previous: None,
        }
    }

    #[test]
    fn each_change_is_printed_on_one_line() {
        let put = event(EventKind::Put);
        assert_eq!(raw_line(&put), "put\t7\ta/b\tx\\ny");
        assert_eq!(raw_line(&event(EventKind::Delete)), "delete\t7\ta/b");
        let plain =
            anstream::adapter::strip_str(&table_line(&Output::new(Format::Table, false), &put))
                .to_string();
        assert_eq!(
            plain,
            "+ a/b = x\\ny  7 · client/admin · 2023-11-14 22:13:20 · why"
        );
        let json = event_json(&put);
        assert_eq!(
            (&json["kind"], &json["key"]),
            (&json!("put"), &json!("a/b"))
        );
        assert!(event_json(&event(EventKind::Delete))["value"].is_null());
    }
}
