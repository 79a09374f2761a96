//! The room that a full store keeps.

use holdfast_core::{Body, Limits, Reason};

use crate::store::{Store, grant, put, put_under};

fn fill(store: &mut Store, body: impl Fn(usize) -> Body) -> usize {
    let is_refused = |number: &usize| store.run(body(*number)).reply.refusal().is_some();
    let count = (0..1_000).find(is_refused).unwrap();
    assert_eq!(store.refused(body(count)).reason, Reason::StateFull);
    count
}

#[test]
fn a_full_store_keeps_room_for_takeovers_and_renewals() {
    const HOLDER: &str = "holdfast/services/web/holder";
    let mut store = Store::with_limits(Limits {
        state_bytes: 10_000,
        reserve_bytes: Some(2_000),
        ..Limits::default()
    });
    store.raise_to(2);
    store.done(grant(1));
    fill(&mut store, |number| put(&format!("k{number}"), "x"));
    store.refused(put_under(HOLDER, 1));

    store.raise_to(3);
    store.refused(put("another", "x"));
    assert!(fill(&mut store, |number| put_under(&format!("lock/{number}"), 1)) > 5);
    for _ in 0..100 {
        store.done(put_under(HOLDER, 1));
        store.put("holdfast/services/web/state", "running");
        store.put("certificates/web/certificate", "renewed");
        store.delete(HOLDER);
    }
    assert!(
        fill(&mut store, |number| put(
            &format!("certificates/{number}"),
            "x"
        )) < 10
    );
}
