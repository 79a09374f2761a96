//! Which variant of an enum several layers choose together.

use std::{cmp::Reverse, collections::BTreeSet};

/// A field in the group of an enum.
pub struct Member {
    /// The priority of its layer.
    pub rank: usize,
    /// The numbers of the variants that have this field.
    pub variants: BTreeSet<usize>,
}

/// Each field, from the highest layer down, rules out the variants that lack it. A field that only ruled out variants have
/// is displaced, if higher layers have ruled them out.
///
/// Returns the variants that are left, and the positions of the displaced fields.
pub fn choose_variants(members: &[Member]) -> (BTreeSet<usize>, BTreeSet<usize>) {
    let mut known: Vec<_> = members.iter().enumerate().collect();
    known.retain(|(_, member)| !member.variants.is_empty());
    known.sort_by_key(|(_, member)| Reverse(member.rank));
    let mut left: BTreeSet<usize> = members.iter().flat_map(|it| it.variants.clone()).collect();
    let mut displaced = BTreeSet::new();
    for layer in known.chunk_by(|(_, one), (_, other)| one.rank == other.rank) {
        let mut common = left.clone();
        let mut any = BTreeSet::new();
        for (position, member) in layer {
            let possible = &member.variants & &left;
            if possible.is_empty() {
                displaced.insert(*position);
            } else {
                common = &common & &possible;
                any.extend(possible);
            }
        }
        // If one layer has fields of several variants, the type decides, as it does with a file.
        left = if common.is_empty() { any } else { common };
    }
    (left, displaced)
}
