//! Guards of checked commands.

use holdfast_core::{Body, Command, Guard, Reason};
use holdfast_proto::KeyRange;

use crate::store::{Store, delete, key, put, request, with_request};

/// Through its wire format, as in the log.
fn guarded(guard: Guard, body: Body) -> Command {
    let command = Command {
        guard: Some(Box::new(guard)),
        ..with_request(request(1, 1, 1), body)
    };
    Command::decode(command.encode()).unwrap()
}

#[test]
fn any_change_of_a_guarded_range_refuses_the_command_and_leaves_its_request_open() {
    let changes: [fn(&mut Store); 3] = [
        |store| drop(store.put("a/1", "other")),
        |store| drop(store.put("a/2", "new")),
        |store| {
            store.delete("a/1");
            store.done(Body::Compact(store.state.revision()));
        },
    ];
    for change in changes {
        let mut store = Store::new();
        store.put("a/1", "old");
        let guard = |store: &Store| Guard::new(&store.state, [KeyRange::prefix("a/")], Vec::new());
        let outdated = guard(&store);
        change(&mut store);
        let reply = store.apply(guarded(outdated, put("b", "1"))).reply;
        assert_eq!(reply.refusal().unwrap().reason, Reason::Outdated);

        let current = guard(&store);
        store.put("elsewhere", "1");
        assert!(
            store
                .apply(guarded(current.clone(), put("b", "1")))
                .change
                .is_some()
        );
        change(&mut store);
        let repeated = store.apply(guarded(current, put("b", "1")));
        assert!(repeated.reply.refusal().is_none() && repeated.change.is_none());
    }
}

#[test]
fn a_deletion_leaves_out_the_spared_keys() {
    let mut store = Store::new();
    for name in ["a", "b/1", "b/2", "c", "d", "e"] {
        store.put(name, "value");
    }
    let spared = vec![KeyRange::single(&key("d")), KeyRange::prefix("b/")];
    store.apply(guarded(
        Guard::new(&store.state, [], spared),
        delete(KeyRange::all()),
    ));
    let left: Vec<_> = store
        .state
        .range(&KeyRange::all())
        .map(|(key, _)| key.to_string())
        .collect();
    assert_eq!(left, ["b/1", "b/2", "d"]);
}
