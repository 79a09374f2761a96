//! Offers a type what it has refused or missed in another form.

use holdfast_model::setting::{Content, Scalar};

use super::{
    Node,
    complaint::{Complaint, Run},
    trials::{Path, Trials, upwards},
};

/// Gives a node the form that ends the complaint with this number. `false`: none does.
pub(super) fn convert(trials: &mut Trials<'_>, at: &Path, run: &Run, number: usize) -> bool {
    let complaint = &run.complaints[number];
    let Complaint::WrongType(found) = complaint else {
        return false;
    };
    let mut best = None;
    for form in candidates(trials.node(at), found) {
        let refusal = Complaint::WrongType(form.content.scalar());
        match trials.run_instead(at, form.clone()).complaints.get(number) {
            Some(next) if next == complaint || *next == refusal => {}
            // The type fits, so the error about the value is the one to show, unless another form is accepted.
            Some(Complaint::WrongValue | Complaint::WrongVariant(_) | Complaint::Other) => {
                best = best.or(Some(form))
            }
            _ => {
                best = Some(form);
                break;
            }
        }
    }
    best.map(|form| *trials.node(at) = form).is_some()
}

/// Adds a missing field to the group at or above `last` that misses it. The field begins hidden, like all others.
pub(super) fn add_missing(trials: &mut Trials<'_>, last: &Path, run: &Run, name: &str) -> bool {
    // From the outside: the attempt does not reach the end of the groups around that one, but it has passed those within.
    for group in upwards(last).rev() {
        let end = match &trials.node(group).content {
            Content::Group(fields) if fields.iter().all(|field| field.name != name) => fields.len(),
            _ => continue,
        };
        let mut absent = Node::absent(name);
        if trials.run_with(group, end, absent.clone()) != *run {
            absent.state.is_hidden = true;
            trials.parts(group).push(absent);
            return true;
        }
    }
    false
}

/// The position of the field whose name is this value.
pub(super) fn named(node: &Node, found: &Option<Scalar>) -> Option<usize> {
    match (&node.content, found) {
        (Content::Group(fields), Some(Scalar::Text(name))) => {
            fields.iter().position(|field| field.name == *name)
        }
        _ => None,
    }
}

/// What else a node can be, if `found` is its value or the name of one of its fields.
fn candidates(node: &Node, found: &Option<Scalar>) -> Vec<Node> {
    if named(node, found).is_some() && !node.state.has_parsed_names {
        let mut form = node.clone();
        form.state.has_parsed_names = true;
        return vec![form];
    }
    if node.state.is_converted || node.content.scalar() != *found {
        return Vec::new();
    }
    let mut contents = node.content.other_forms();
    // An enum is a group of one field, and the highest layer chooses that variant.
    let fields = node.content.parts();
    let highest: Vec<_> = fields.iter().filter(|it| it.rank == node.rank).collect();
    if let ([variant], [_, _, ..]) = (&highest[..], fields) {
        contents.push(Content::Group(vec![Node::clone(variant)]));
    }
    let forms = contents.into_iter().map(|content| {
        let mut form = node.clone();
        form.content = content;
        form.state.is_converted = true;
        form
    });
    forms.collect()
}
