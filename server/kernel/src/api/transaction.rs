//! Parts of the transactions that a node composes itself.

use holdfast_proto::{
    Key, KeyRange,
    v1::{
        self,
        compare::{Relation, Target},
        operation::Operation as Kind,
    },
};

/// One step of a branch.
pub fn step(kind: Kind) -> v1::Operation {
    v1::Operation {
        operation: Some(kind),
    }
}

/// The deletion of a key.
pub fn delete(key: &Key) -> Kind {
    Kind::Delete(v1::DeleteOperation {
        range: Some(KeyRange::single(key).into()),
        previous: false,
    })
}

/// The condition that a property of a key has the value in `target`.
pub fn has(key: &Key, target: Target) -> v1::Compare {
    v1::Compare {
        range: Some(KeyRange::single(key).into()),
        relation: Relation::Equal.into(),
        target: Some(target),
    }
}

/// The condition that no key of the range was written after `revision`.
pub fn nothing_newer(range: &KeyRange, revision: u64) -> v1::Compare {
    v1::Compare {
        range: Some(range.clone().into()),
        relation: Relation::Less.into(),
        target: Some(Target::Modified(revision + 1)),
    }
}
