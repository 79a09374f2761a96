//! Finds the layer that has chosen a variant. A save that replaces the variant changes only the layers for which that choice
//! holds.

use std::collections::{BTreeMap, BTreeSet};

use super::{Change, Draft, FieldPath, Fields, Name};
use crate::Layer;

/// Who has chosen the replaced variants, by their groups.
pub(super) struct Choices<'a>(BTreeMap<&'a FieldPath, Choice>);

enum Choice {
    /// A role or a node has chosen for itself.
    Own(Layer),
    /// The cluster has chosen, but these layers have a tag of their own.
    Cluster { except: BTreeSet<Layer> },
}

impl Choices<'_> {
    /// The role or node that replaces its own variant around a field.
    pub(super) fn own_layer(&self, field: &FieldPath) -> Option<&Layer> {
        match self.around(field)? {
            Choice::Own(layer) => Some(layer),
            Choice::Cluster { .. } => None,
        }
    }

    /// Whether the replacement of the variant around a field is meant for a layer.
    pub(super) fn applies(&self, field: &FieldPath, layer: &Layer) -> bool {
        match self.around(field) {
            Some(Choice::Own(own)) => own == layer,
            Some(Choice::Cluster { except }) => !except.contains(layer),
            None => true,
        }
    }

    fn around(&self, field: &FieldPath) -> Option<&Choice> {
        let mut depths = (0..field.len()).rev();
        depths.find_map(|depth| self.0.get(&field[..depth]))
    }
}

impl Draft<'_> {
    pub(super) fn choices<'c>(&self, changes: &'c [Change], variants: &Fields) -> Choices<'c> {
        let is_whole_content = |it: &Change| {
            let group = self.start.before.node(it.group());
            group.is_some_and(|group| group.content.parts().len() == 1)
        };
        let mut given_up = BTreeMap::<_, Vec<_>>::new();
        for change in changes.iter().filter(|it| it.value.is_none()) {
            if variants.contains(&change.field) || is_whole_content(change) {
                let fields = given_up.entry(change.group()).or_default();
                fields.push(change.field.as_slice());
            }
        }
        let mut choices = BTreeMap::new();
        for change in changes.iter().filter(|it| it.has_content()) {
            let group = change.group();
            let without_tag = given_up.remove(group);
            if variants.contains(&change.field) {
                choices.insert(group, self.choice_by_tag(&change.field));
            } else if let Some(own) = without_tag.and_then(|it| self.sole_chooser(group, &it)) {
                choices.insert(group, Choice::Own(own));
            }
        }
        Choices(choices)
    }

    fn choice_by_tag(&self, tag: &FieldPath) -> Choice {
        let before = self.start.before;
        if let Some(own) = before.layer(tag).filter(|it| *it != Layer::Cluster) {
            return Choice::Own(own);
        }
        let spellings = before.spellings(tag);
        let names = spellings.iter().flat_map(|it| self.keys_of(it));
        let mut except = BTreeSet::from_iter(names.map(|it| it.layer.clone()));
        except.remove(&Layer::Cluster);
        Choice::Cluster { except }
    }

    /// The role or node that alone has chosen a variant without a tag, which consists of `fields`.
    pub(super) fn sole_chooser(&self, group: &FieldPath, fields: &[&FieldPath]) -> Option<Layer> {
        let before = self.start.before;
        let layer = before.sole_layer(group)?;
        let mut spellings = fields.iter().flat_map(|it| before.spellings(it));
        let is_other = |it: &Name| it.layer != layer && self.rank(it).is_some();
        let is_shared = spellings.any(|field| self.index.within(&field).any(is_other));
        (layer != Layer::Cluster && !is_shared).then_some(layer)
    }
}
