//! The log as its callers see it.

use std::sync::atomic::{AtomicU64, Ordering};

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_record_is_acknowledged_after_its_sync() {
    let home = tempfile::tempdir().unwrap();
    let audit = Audit::start(
        home.path().join("audit"),
        NodeId(1),
        Retention::default(),
        Reserve::new(home.path().join("reserve")),
        || 7,
    )
    .unwrap();
    let (audit, answered) = (Arc::new(audit), Arc::new(AtomicU64::new(0)));
    let callers = (0..8).map(|caller| {
        let (audit, answered) = (audit.clone(), answered.clone());
        tokio::spawn(async move {
            let heads = audit.log().heads;
            for _ in 0..25 {
                let entry = Entry::by(format!("client/{caller}"), "holdfast.v1.Secrets/Reveal");
                audit.record(entry).await.unwrap();
                let answered = answered.fetch_add(1, Ordering::SeqCst) + 1;
                // The head moves when a sync is through.
                assert!(heads.borrow().sequence >= answered);
            }
        })
    });
    for caller in callers.collect::<Vec<_>>() {
        caller.await.unwrap();
    }
    assert_eq!(audit.log().heads.borrow().sequence, 200);
    audit.end().await;
    let refused = audit.record(Entry::by("client/late", "act")).await;
    assert_eq!(refused.unwrap_err().code(), tonic::Code::Unavailable);
}
