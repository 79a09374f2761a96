//! When commands wait for a version history that lags.

use std::{pin::pin, task};

use holdfast_core::{Delete, DeleteOperation};
use holdfast_proto::KeyRange;

use super::*;
use crate::faulty::{Fault, FaultyHistory};

fn is_ready(store: &Store) -> bool {
    let mut context = task::Context::from_waker(task::Waker::noop());
    pin!(store.ready_to_apply()).poll(&mut context).is_ready()
}

#[test]
fn a_large_deletion_delays_nothing_and_memory_stays_bounded() {
    let (dir, engine) = (tempfile::tempdir().unwrap(), FaultyHistory::default());
    let switch = engine.switch.clone();
    let options = StoreOptions {
        whole_log_until: None,
        open_history: Arc::new(move |_| Ok(Box::new(engine.clone()))),
    };
    let mut subject = Subject::with(Store::open(dir.path(), options).unwrap().0);
    let fill = |subject: &mut Subject| {
        for number in 0..48 {
            subject.apply(put(&format!("big/{number}"), "x".repeat(1 << 20)));
        }
    };
    fill(&mut subject);
    switch.set(Fault::Stall);
    let delete = DeleteOperation::new(KeyRange::prefix("big/"));
    let body = Body::Delete(Delete {
        delete,
        expected: None,
    });
    subject.apply(Command::internal("client/test", body).encode());
    subject.put_values(1..=100);
    let after_deletion = is_ready(&subject.store);
    fill(&mut subject);
    let after_growth = is_ready(&subject.store);
    switch.set(Fault::None);
    assert_eq!((after_deletion, after_growth), (true, false));
    subject.store.0.history.flush().unwrap();
    assert!(is_ready(&subject.store));
}
