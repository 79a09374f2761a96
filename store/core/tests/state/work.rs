//! Limits of the work of one command.

use holdfast_core::{
    Body, Compare, DeleteOperation, Limits, Operation, RangeOperation, Reason, Relation, Target,
    Transaction,
};
use holdfast_proto::KeyRange;

use crate::store::{Store, assert_reason, delete, grant, key, put_under};

/// With one key more than a command may delete.
fn store(version: u32) -> Store {
    let mut store = Store::with_limits(Limits {
        deleted_keys: Some(4),
        ..Limits::default()
    });
    store.raise_to(version);
    for name in ["a", "b", "ba", "c", "d"] {
        store.put(name, "x");
    }
    store
}

#[test]
fn commands_for_too_many_keys_are_refused_from_version_3() {
    let transaction = |compare, then| {
        Body::Transact(Transaction {
            compare,
            then,
            otherwise: Vec::new(),
        })
    };
    let all = KeyRange::all;
    let compare = Compare {
        range: all(),
        relation: Relation::Equal,
        target: Target::Version(1),
    };
    for body in [
        delete(all()),
        transaction(
            Vec::new(),
            vec![Operation::Delete(DeleteOperation::new(all()))],
        ),
        transaction(
            Vec::new(),
            vec![Operation::Range(RangeOperation::new(all())); 5],
        ),
        transaction(vec![compare; 5], Vec::new()),
    ] {
        store(2).done(body.clone());
        assert_reason(&store(3).refused(body), Reason::TooLarge, "smaller ranges");
    }
    let mut store = store(3);
    store.delete("a");
    store.done(delete(all()));
}

#[test]
fn a_lease_has_no_more_keys_than_a_command_may_delete() {
    let mut store = store(3);
    store.done(grant(1));
    for name in ["a", "b", "c", "d", "a"] {
        store.done(put_under(name, 1));
    }
    assert_reason(
        &store.refused(put_under("e", 1)),
        Reason::TooLarge,
        "another lease",
    );
}

#[test]
fn a_large_compaction_has_steps() {
    let mut store = store(3);
    for _ in 0..10 {
        store.put("a", "y");
    }
    let (newest, mut left) = (store.state.revision(), Vec::new());
    assert_eq!(store.state.compaction_step(newest + 1), None);
    while let Some(step) = store.state.compaction_step(newest) {
        store.done(Body::Compact(step));
        left.push(store.state.usage().versions);
    }
    assert_eq!(left, [7, 4, 1]);
}

#[test]
fn the_events_of_a_range_are_found_without_the_others() {
    let change = store(2).done(delete(KeyRange::all())).change.unwrap();
    let ranges = ["", "b", "bb", "z"].map(KeyRange::prefix);
    for range in ranges.iter().chain([&KeyRange::single(&key("b"))]) {
        let expected = change
            .events
            .iter()
            .filter(|event| range.contains(event.key.as_bytes()));
        assert!(expected.eq(change.events_in(range)), "{range:?}");
    }
}
