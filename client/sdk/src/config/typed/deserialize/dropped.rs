//! Finds out why a type that has read a stored value does not use it.
//!
//! An untagged enum may pass over a variant, as it does in a file. But a flattened `Option` that discards its error turns a
//! typing error into `None`, which may switch off TLS.

use holdfast_model::setting::Scalar;

use super::{
    FieldError, Node,
    blame::kind_of,
    complaint::{Complaint, Run},
    trials::{Path, Trials},
};

/// Fails for an unused value that the type has read, unless only the variants that an enum has passed over have read it.
pub(super) fn check(trials: &mut Trials<'_>, at: &Path) -> Result<(), FieldError> {
    let (&position, group) = at.split_last().expect("the root is always used");
    let id = trials.node(at).state.id;
    let is_dropped = trials.tentatively(group, |trials| {
        // An option does not look at the fields behind one that it refuses. That one may be a default, or `null`.
        let is_null = |part: &Node| part.content.scalar() == Some(Scalar::Null);
        trials
            .parts(group)
            .sort_by_key(|part| part.rank == 0 || is_null(part));
        let at = [group, &[trials.position(group, id)]].concat();
        trials.is_read(id) && !is_of_other_variant(trials, &at)
    });
    if is_dropped {
        Err(discarded_error(trials, group, position).with_remark(REMARK))
    } else {
        Ok(())
    }
}

/// Both an option and a variant discard their errors. But the last variant of an enum has nothing to fall back on, and a
/// flattened structure, unlike a variant, passes over a name that is no text.
fn is_of_other_variant(trials: &mut Trials<'_>, at: &Path) -> bool {
    let group = &at[..at.len() - 1];
    let node = trials.node(at);
    let (is_read, is_lower) = (Complaint::Hidden(node.state.id), node.state.is_unused);
    node.state.is_hidden = true;
    let hidden = trials.run();
    // Whether a trial has made an enum fail after it has read the value.
    let has_failed_enum = |run: Run| {
        let complaints = run.complaints.iter().enumerate();
        let mut later = complaints.skip_while(|(_, complaint)| **complaint != is_read);
        let end = later.find(|(_, complaint)| **complaint == Complaint::Other);
        end.is_some_and(|(number, end)| hidden.complaints.get(number) != Some(end))
    };
    let mut nameless = Node::absent("");
    nameless.state.is_nameless = true;
    if (trials.run_with(group, 0, nameless.clone()).complaints).contains(&is_read) {
        return false;
    }
    let count = trials.parts(group).len();
    if has_failed_enum(trials.run_with(group, count, nameless)) {
        return true;
    }
    // That name may have ended the attempt in an earlier enum. Then only a higher layer excuses the value.
    let mut others = (0..count).map(|position| [group, &[position]].concat());
    is_lower && others.any(|other| other != at && has_failed_enum(trials.run_hiding(&other)))
}

/// The error for which the part at a position was dropped, with its field.
fn discarded_error(trials: &mut Trials<'_>, group: &Path, position: usize) -> FieldError {
    let run = trials.run();
    let refused = refused_part(trials, group, &run);
    let own = [group, &[position]].concat();
    let at = refused.as_ref().unwrap_or(&own);
    let is_read = Complaint::Hidden(trials.node(at).state.id);
    let earlier = trials.run_hiding(at).complaints;
    let earlier = earlier.iter().take_while(|it| **it != is_read).count();
    let mut discarded = run.complaints.iter().zip(&run.errors).skip(earlier);
    let error = match discarded.next() {
        Some((Complaint::Missing(name), _)) => {
            let mut names = trials.names(refused.as_deref().unwrap_or(group));
            names.insert(0, (*name).to_owned());
            return FieldError::missing().at(names);
        }
        // The message of a type may quote a secret.
        Some((Complaint::Other, _)) | None => FieldError::new("it is not valid"),
        Some((_, error)) => error.clone().with_found(kind_of(trials.node(at))),
    };
    error.at(trials.names(at))
}

/// The innermost unused part that the type reads but does not accept. It notices a repetition only after it has accepted a part.
fn refused_part(trials: &mut Trials<'_>, group: &Path, run: &Run) -> Option<Vec<usize>> {
    let position = (0..trials.node(group).content.parts().len()).find(|&position| {
        let part = &trials.parts(group)[position];
        let (id, is_buffered) = (part.state.id, part.state.is_buffered);
        is_buffered
            && trials.is_read(id)
            && !trials.is_used(id)
            && trials.run_repeating(group, position) == *run
    })?;
    let part = [group, &[position]].concat();
    refused_part(trials, &part, run).or(Some(part))
}

const REMARK: &str = "correct that, or remove all values that belong with it";
