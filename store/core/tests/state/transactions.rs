//! Transactions, with the semantics of etcd.

use holdfast_core::{
    Body, Compare, DeleteOperation, LeaseChoice, Operation, OperationResult, PutOperation,
    RangeOperation, Reason, Relation, ReplyBody, Target, Transaction, TransactionResult,
};
use holdfast_proto::{KeyRange, Value};

use crate::store::{Store, assert_reason, grant, key, lease, put_operation, put_under};

fn put(name: &str, value: &str) -> Operation {
    Operation::Put(put_operation(name, value))
}

fn delete(range: KeyRange) -> Operation {
    Operation::Delete(DeleteOperation::new(range))
}

fn nested(then: Vec<Operation>, otherwise: Vec<Operation>) -> Operation {
    Operation::Transaction(Transaction {
        compare: Vec::new(),
        then,
        otherwise,
    })
}

fn always(then: Vec<Operation>) -> Body {
    Body::Transact(Transaction {
        then,
        ..Transaction::default()
    })
}

fn compare(range: KeyRange, relation: Relation, target: Target) -> Compare {
    Compare {
        range,
        relation,
        target,
    }
}

fn result(store: &mut Store, body: Body) -> TransactionResult {
    match store.done(body).reply.body {
        ReplyBody::Transact(result) => result,
        other => panic!("{other:?}"),
    }
}

/// In etcd, a nested transaction can delete what an earlier one put, and this creates a revision.
#[test]
fn writes_that_cancel_out_create_an_empty_revision() {
    let mut store = Store::new();
    let put_and_delete = always(vec![
        nested(vec![put("a", "1")], vec![]),
        nested(vec![delete(KeyRange::prefix("a"))], vec![]),
    ]);
    let outcome = store.done(put_and_delete);
    assert!(outcome.change.unwrap().events.is_empty());
    assert_eq!((store.state.revision(), outcome.reply.revision()), (1, 1));
    store.done(always(vec![put("b", "1")]));
    assert_eq!(store.state.revision(), 2);
    assert_eq!(store.state.get(b"b").unwrap().meta.revision.get(), 2);
}

#[test]
fn transaction_creates_at_most_one_revision() {
    let mut store = Store::new();
    let outcome = store.done(always(vec![put("a", "1"), put("b", "1"), put("c", "1")]));
    assert_eq!(store.state.revision(), 1);
    assert_eq!(outcome.change.unwrap().events.len(), 3);
    let read = Operation::Range(RangeOperation::new(KeyRange::all()));
    let outcome = store.done(always(vec![read, delete(KeyRange::prefix("x"))]));
    assert!(outcome.change.is_none());
    assert_eq!((store.state.revision(), outcome.reply.revision()), (1, 1));
}

#[test]
fn reads_see_earlier_writes_of_the_transaction() {
    let mut store = Store::new();
    store.put("a/1", "old");
    store.put("a/2", "old");
    let read = || Operation::Range(RangeOperation::new(KeyRange::prefix("a/")));
    let result = result(
        &mut store,
        always(vec![
            read(),
            delete(KeyRange::single(&key("a/1"))),
            put("a/3", "new"),
            read(),
        ]),
    );
    let names = |result: &OperationResult| match result {
        OperationResult::Range(range) => range
            .entries
            .iter()
            .map(|found| found.key.to_string())
            .collect::<Vec<_>>(),
        other => panic!("{other:?}"),
    };
    assert_eq!(names(&result.results[0]), ["a/1", "a/2"]);
    assert_eq!(names(&result.results[3]), ["a/2", "a/3"]);
}

#[test]
fn one_invalid_operation_refuses_the_transaction() {
    let mut store = Store::new();
    let bad = Operation::Put(PutOperation {
        lease: LeaseChoice::Bound(lease(9)),
        ..put_operation("b", "1")
    });
    let refusal = store.refused(always(vec![put("a", "1"), bad]));
    assert_reason(&refusal, Reason::LeaseMissing, "no lease");
    assert_eq!(store.state.revision(), 0);
}

#[test]
fn duplicate_writes_of_a_key_are_refused() {
    let mut store = Store::new();
    for steps in [
        vec![put("a", "1"), put("a", "2")],
        vec![put("a", "1"), delete(KeyRange::prefix("a"))],
        vec![delete(KeyRange::prefix("a")), put("a", "1")],
        vec![put("a", "1"), nested(vec![put("a", "2")], vec![])],
        vec![put("a", "1"), nested(vec![], vec![put("a", "2")])],
        vec![
            nested(vec![put("a", "1")], vec![]),
            nested(vec![], vec![put("a", "2")]),
        ],
    ] {
        let refusal = store.refused(always(steps));
        assert_reason(&refusal, Reason::DuplicateKey, "a more than once");
    }
    store.done(always(vec![nested(
        vec![put("a", "1")],
        vec![put("a", "2")],
    )]));
    assert_eq!(store.state.get(b"a").unwrap().value, Value::from("1"));
}

#[test]
fn nested_compares_are_evaluated_before_any_write() {
    let mut store = Store::new();
    let absent = compare(
        KeyRange::single(&key("a")),
        Relation::Equal,
        Target::Version(0),
    );
    let inner = Transaction {
        compare: vec![absent],
        then: vec![put("b", "evaluated first")],
        otherwise: vec![put("b", "evaluated late")],
    };
    store.done(always(vec![put("a", "1"), Operation::Transaction(inner)]));
    assert_eq!(
        store.state.get(b"b").unwrap().value,
        Value::from("evaluated first")
    );
}

#[test]
fn compare_must_hold_for_every_key_or_for_a_missing_one() {
    let mut store = Store::new();
    store.put("a/1", "x");
    store.put("a/2", "x");
    store.put("a/2", "x");
    let holds = |store: &mut Store, prefix: &'static str, relation, target| {
        let compare = vec![compare(KeyRange::prefix(prefix), relation, target)];
        let transaction = Transaction {
            compare,
            ..Transaction::default()
        };
        result(store, Body::Transact(transaction)).succeeded
    };
    assert!(holds(
        &mut store,
        "a/",
        Relation::Greater,
        Target::Version(0)
    ));
    assert!(!holds(
        &mut store,
        "a/",
        Relation::Equal,
        Target::Version(1)
    ));
    assert!(holds(
        &mut store,
        "a/",
        Relation::Equal,
        Target::Value("x".into())
    ));
    assert!(holds(&mut store, "z/", Relation::Equal, Target::Version(0)));
    assert!(!holds(
        &mut store,
        "z/",
        Relation::Greater,
        Target::Version(0)
    ));
    assert!(!holds(
        &mut store,
        "z/",
        Relation::NotEqual,
        Target::Value("x".into())
    ));
}

#[test]
fn values_of_different_kinds_are_unequal_and_unordered() {
    let mut store = Store::new();
    store.put("a", "1");
    let mut holds = |relation| {
        let range = KeyRange::single(&key("a"));
        let compare = vec![compare(range, relation, Target::Value(Value::Integer(1)))];
        let transaction = Transaction {
            compare,
            ..Transaction::default()
        };
        result(&mut store, Body::Transact(transaction)).succeeded
    };
    assert!(holds(Relation::NotEqual));
    assert!(!holds(Relation::Equal) && !holds(Relation::Greater) && !holds(Relation::Less));
}

#[test]
fn canonical_compare_ignores_the_kind() {
    let mut store = Store::new();
    let number = PutOperation::new(key("a"), Value::Integer(10));
    store.done(always(vec![Operation::Put(number)]));
    let mut holds = |name: &str, relation, bytes: &'static [u8]| {
        let target = Target::Canonical(Value::Bytes(bytes.into()));
        let compare = vec![compare(KeyRange::single(&key(name)), relation, target)];
        let transaction = Transaction {
            compare,
            ..Transaction::default()
        };
        result(&mut store, Body::Transact(transaction)).succeeded
    };
    assert!(holds("a", Relation::Equal, b"10"));
    assert!(
        holds("a", Relation::Less, b"9"),
        "bytes are compared, not numbers"
    );
    assert!(!holds("a", Relation::NotEqual, b"10"));
    assert!(
        !holds("z", Relation::NotEqual, b"10"),
        "a missing key has no value"
    );
}

#[test]
fn unreadable_revision_refuses_the_transaction() {
    let mut store = Store::new();
    store.put("a", "1");
    store.put("b", "2");
    store.put("a", "3");
    let reading = |revision| {
        let read = RangeOperation {
            revision,
            ..RangeOperation::new(KeyRange::all())
        };
        let write = Operation::Put(put_operation("c", "4"));
        always(vec![write, Operation::Range(read)])
    };
    store.done(Body::Compact(2));
    assert_reason(&store.refused(reading(1)), Reason::Compacted, "2");
    assert_reason(&store.refused(reading(4)), Reason::FutureRevision, "3");
    let done = result(&mut store, reading(2));
    let OperationResult::Range(read) = &done.results[1] else {
        panic!("{done:?}");
    };
    assert_eq!((read.count, read.entries.len()), (2, 0));
}

#[test]
fn oversized_reply_is_refused() {
    let mut store = Store::new();
    let big = "x".repeat(1024 * 1024);
    for index in 0..9 {
        store.put(&format!("k{index}"), &big);
    }
    let read = Operation::Range(RangeOperation::new(KeyRange::all()));
    assert_reason(
        &store.refused(always(vec![read])),
        Reason::TooLarge,
        "read less",
    );
    let read = RangeOperation {
        keys_only: true,
        ..RangeOperation::new(KeyRange::all())
    };
    store.done(always(vec![Operation::Range(read)]));
}

fn if_unleased(revision: u64, count: u64) -> Transaction {
    let target = Target::Unleased { revision, count };
    Transaction {
        compare: vec![compare(KeyRange::prefix("p/"), Relation::Equal, target)],
        ..Transaction::default()
    }
}

#[test]
fn unleased_compare_notices_every_change_except_those_of_leased_keys() {
    let holds_after = |change: Body| {
        let mut store = Store::new();
        store.done(grant(1));
        store.done(put_under("p/leased", 1));
        store.done(always(vec![put("p/a", "1"), put("p/b", "1")]));
        let transaction = if_unleased(store.state.revision(), 2);
        store.done(change);
        result(&mut store, Body::Transact(transaction)).succeeded
    };
    let deletion = |name| delete(KeyRange::single(&key(name)));
    assert!(holds_after(always(vec![put("q", "1")])));
    assert!(holds_after(put_under("p/new", 1)));
    assert!(holds_after(Body::LeaseRevoke(lease(1))));
    assert!(!holds_after(put_under("p/a", 1)));
    for change in [
        vec![put("p/a", "1")],
        vec![put("p/new", "1")],
        vec![put("p/leased", "1")],
        vec![deletion("p/a")],
        vec![deletion("p/a"), put("p/new", "1")],
        vec![delete(KeyRange::prefix("p/"))],
    ] {
        assert!(!holds_after(always(change.clone())), "{change:?}");
    }
    assert!(result(&mut Store::new(), Body::Transact(if_unleased(0, 0))).succeeded);
}
