//! Names the field that has ended an attempt of a [walk](super::walk).

use holdfast_model::setting::{Content, Origin, Scalar};

use super::{
    FieldError, Node,
    complaint::{Complaint, Run},
    forms,
    trials::{Path, Trials, upwards},
};

/// The error of an attempt, with its field and with what was found there.
pub(super) fn locate(trials: &mut Trials<'_>, last: &Path, run: &Run) -> Option<FieldError> {
    let mut error = run.result.clone().err()?;
    let path = match run.fatal()? {
        Complaint::Part(_) => return Some(error),
        _ if let Some(field) = refused_name(trials, last, run) => {
            error = error.with_found("another name");
            field
        }
        Complaint::WrongType(_) | Complaint::WrongValue | Complaint::WrongVariant(_) => {
            last.to_vec()
        }
        Complaint::Duplicate(_) if !last.is_empty() => {
            unfinished(trials, &last[..last.len() - 1], run)
        }
        _ => unfinished(trials, last, run),
    };
    let node = trials.node(&path);
    let error = match node.origin {
        Origin::Absent => FieldError::missing(),
        _ => error.with_found(kind_of(node)),
    };
    Some(error.at(trials.names(&path)))
}

/// The innermost node at or above `last` that the type has not accepted.
fn unfinished(trials: &mut Trials<'_>, last: &Path, run: &Run) -> Vec<usize> {
    let mut path = last;
    while let Some((&position, group)) = path.split_last()
        && trials.run_repeating(group, position) != *run
    {
        path = group;
    }
    path.to_vec()
}

/// The entry of a map whose name, and not its value, has ended an attempt.
pub(super) fn refused_name(trials: &mut Trials<'_>, last: &Path, run: &Run) -> Option<Vec<usize>> {
    let Complaint::WrongType(found) = run.fatal()? else {
        return None;
    };
    if trials.node(last).content.scalar() == *found {
        return None;
    }
    upwards(last).find_map(|group| {
        let position = forms::named(trials.node(group), found)?;
        Some([group, &[position]].concat())
    })
}

pub(super) fn kind_of(node: &Node) -> &'static str {
    match node.content {
        Content::Scalar(Scalar::Null) => "no value",
        Content::Scalar(Scalar::Boolean(_)) => "true or false",
        Content::Scalar(Scalar::Signed(_) | Scalar::Unsigned(_)) => "a whole number",
        Content::Scalar(Scalar::Float(_)) => "a number with a point",
        Content::Scalar(Scalar::Text(_)) => "text",
        Content::Bytes(_) => "bytes",
        Content::Secret(_) => "a secret",
        Content::InvalidJson(..) => "invalid JSON",
        Content::List(_) => "a list",
        Content::Group(_) => "named fields",
    }
}
