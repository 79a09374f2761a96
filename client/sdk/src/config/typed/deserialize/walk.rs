//! Finds the node that a complaint is about, which serde does not tell for values in its buffer.
//!
//! A walk hides all nodes, and reveals each when the type complains of its placeholder. Any other complaint is therefore about
//! the node that was revealed last, or about a group above it.

use std::{collections::HashMap, ops::ControlFlow};

use super::{
    FieldError, Id, Node, aliases,
    blame::{locate, refused_name},
    complaint::{Complaint, Run},
    entries::Entries,
    forms,
    trials::{Path, Trials},
    variants,
    window::Window,
};

pub(super) enum Walked {
    Adapted,
    /// No rule applies. Has the error with its field, if there was one.
    Unchanged(Option<FieldError>),
}

pub(super) fn run(trials: &mut Trials<'_>) -> Walked {
    if trials.run().is_clean() {
        return Walked::Unchanged(None);
    }
    let mut entries = Entries::of_adapted_parts(trials);
    let root = trials.node(&[]);
    let mut walk = Walk {
        last: root.state.id,
        unchecked: vec![root.state.id],
        windows: HashMap::new(),
        has_adapted: false,
    };
    reveal(root);
    let end = loop {
        if let ControlFlow::Break(end) = walk.step(trials) {
            break end;
        }
    };
    walk.reveal_all(trials.node(&[]));
    entries.put_back(trials.node(&[]));
    match end {
        End::Aliases(pair) => aliases::merge(trials, pair),
        End::Done(_) if walk.has_adapted => {}
        End::Done(failure) => return Walked::Unchanged(failure),
    }
    Walked::Adapted
}

/// Runs an experiment on the adapted settings, and then undoes all changes.
pub(super) fn tentatively<R>(
    trials: &mut Trials<'_>,
    experiment: impl FnOnce(&mut Trials<'_>) -> R,
) -> R {
    trials.tentatively(&[], |trials| {
        run(trials);
        experiment(trials)
    })
}

struct Walk {
    /// The node that was revealed last.
    last: Id,
    /// Revealed nodes whose refusal the type may have discarded.
    unchecked: Vec<Id>,
    windows: HashMap<Id, Window>,
    has_adapted: bool,
}

enum End {
    Aliases(aliases::Pair),
    Done(Option<FieldError>),
}

impl Walk {
    fn step(&mut self, trials: &mut Trials<'_>) -> ControlFlow<End> {
        let run = trials.run();
        if let Some(Complaint::Part(id)) = run.fatal() {
            self.last = *id;
        }
        let last = trials.find(self.last).unwrap_or_default();
        if run.has_duplicate()
            && let Some(pair) = aliases::of_duplicate(trials, &last)
        {
            return ControlFlow::Break(End::Aliases(pair));
        }
        if run.discarded().iter().any(|it| self.follow(trials, it)) {
            // Entries that have left their window cannot be checked any more.
            self.unchecked
                .retain(|id| self.windows.is_empty() || trials.find(*id).is_some());
            self.unchecked.push(self.last);
        } else if self.convert_unused(trials, &run) || self.repair(trials, &last, &run) {
            self.has_adapted = true;
        } else if let Some(fatal) = run.fatal() {
            if !self.follow(trials, fatal) {
                let pair = aliases::of_incomplete(trials, &last).map(End::Aliases);
                let end = pair.unwrap_or_else(|| End::Done(locate(trials, &last, &run)));
                return ControlFlow::Break(end);
            }
        } else if !reveal_words(trials) {
            return ControlFlow::Break(End::Done(None));
        }
        ControlFlow::Continue(())
    }

    /// Reveals the node whose placeholder a complaint is about. `false`: it is about something else.
    fn follow(&mut self, trials: &mut Trials<'_>, complaint: &Complaint) -> bool {
        let &Complaint::Hidden(id) = complaint else {
            return false;
        };
        let is_meant = |node: &Node| node.state.id == id && node.state.is_hidden;
        let path = trials.select(&is_meant).pop().unwrap_or_default();
        let Some((&position, group)) = path.split_last() else {
            return false;
        };
        let group_id = trials.node(group).state.id;
        if let Some(window) = self.windows.get_mut(&group_id) {
            window.advance(trials.parts(group), position);
        } else if let Some(window) = Window::open(trials, &path) {
            self.windows.insert(group_id, window);
        }
        let parts = trials.parts(group).iter_mut();
        parts.filter(|part| is_meant(part)).for_each(reveal);
        self.last = id;
        true
    }

    /// Converts a value that would otherwise be lost. A variant that fits the stored values comes first.
    fn convert_unused(&mut self, trials: &mut Trials<'_>, run: &Run) -> bool {
        let mut all = self.unchecked.iter().rev();
        let has_converted = all.any(|&id| {
            let Some(path) = trials.find(id) else {
                return false;
            };
            let mut numbers = 0..run.discarded().len();
            if numbers.is_empty() || trials.is_used(id) {
                return false;
            }
            let stored = trials.node(&path).clone();
            if !numbers.any(|number| forms::convert(trials, &path, run, number)) {
                return false;
            }
            let converted = std::mem::replace(trials.node(&path), stored);
            let is_harmless = !self.displaces(trials, &path, &converted);
            if is_harmless {
                *trials.node(&path) = converted;
            }
            is_harmless
        });
        if !has_converted {
            self.unchecked.clear();
        }
        has_converted
    }

    /// Whether a conversion would lose another value, because an earlier variant then fits.
    fn displaces(&self, trials: &mut Trials<'_>, at: &Path, converted: &Node) -> bool {
        let mut used = self.unchecked.clone();
        // A value that the type needs before it even reaches this one cannot be lost.
        used.retain(|id| trials.is_reached_without(at, *id) && trials.is_used(*id));
        !used.is_empty()
            && trials.tentatively(&[], |trials| {
                *trials.node(at) = converted.clone();
                for path in trials.select(&|node| node.state.is_hidden) {
                    trials.node(&path).state.is_hidden = false;
                }
                !used.iter().all(|id| trials.is_used(*id))
            })
    }

    /// Applies the rule for the complaint that has ended an attempt. `false`: there is none.
    fn repair(&mut self, trials: &mut Trials<'_>, last: &Path, run: &Run) -> bool {
        match run.fatal() {
            Some(Complaint::Missing(name)) => forms::add_missing(trials, last, run, name),
            Some(Complaint::WrongType(_) | Complaint::Unknown(_)) => {
                let number = run.discarded().len();
                if forms::convert(trials, last, run, number) {
                    return true;
                }
                if let Some(field) = refused_name(trials, last, run) {
                    return forms::convert(trials, &field[..field.len() - 1], run, number);
                }
                let group = variants::remove_foreign(trials, last, run);
                group.inspect(|group| self.last = *group).is_some()
            }
            _ => false,
        }
    }

    fn reveal_all(&mut self, node: &mut Node) {
        let was_hidden = std::mem::take(&mut node.state.is_hidden);
        if let Some(parts) = node.content.parts_mut().filter(|_| !was_hidden) {
            if let Some(window) = self.windows.remove(&node.state.id) {
                window.close(parts);
            }
            parts.iter_mut().for_each(|part| self.reveal_all(part));
        }
    }
}

/// Its parts stay hidden.
fn reveal(node: &mut Node) {
    node.state.is_hidden = false;
    for part in node.content.parts_mut().into_iter().flatten() {
        part.state.is_hidden = true;
    }
}

/// A tag with `#[serde(other)]` accepts its placeholder, so its variant is reached only this way. `false`: there are none.
fn reveal_words(trials: &mut Trials<'_>) -> bool {
    let words = trials.select(&|node| {
        let is_word = node.content.scalar().is_some() && node.content.other_forms().is_empty();
        is_word && node.state.is_hidden && node.state.is_buffered
    });
    words.iter().for_each(|path| reveal(trials.node(path)));
    !words.is_empty()
}
