//! Restoring a backup as a new cluster.

use bytes::Bytes;
use holdfast_core::{
    Body, Changes, ClusterInit, RESTORE_REVISION_GAP, RestoredCluster, Role, State, TokenDigest,
};
use holdfast_proto::{NodeId, Timestamp};

use crate::store::{Store, grant, put, put_under, request, with_request};

fn initialized_store() -> Store {
    let mut store = Store::new();
    store.done(Body::ClusterInit(Box::new(ClusterInit {
        cluster_id: "c-1".into(),
        cluster_name: "shop".into(),
        founder: NodeId(1),
        name: "n1".parse().unwrap(),
        address: "127.0.0.1:7101".into(),
        public_key: Bytes::from_static(b"key"),
    })));
    store.done(grant(1));
    store.done(put_under("a", 1));
    store.apply(with_request(request(1, 1, 1), put("b", "1")));
    store.put("b", "2");
    let expires = Timestamp::from_millis(store.now + 60_000);
    store.done(Body::TokenCreate {
        digest: TokenDigest::of(b"secret"),
        role: Role::Voter,
        expires,
        name: None,
    });
    store
}

pub(crate) fn restored_cluster(cluster: &str) -> RestoredCluster {
    RestoredCluster {
        at: holdfast_proto::Timestamp::default(),
        cluster_id: cluster.into(),
        name: "n1".parse().unwrap(),
        address: "127.0.0.1:7201".into(),
        public_key: Bytes::from_static(b"new key"),
    }
}

#[test]
fn keys_history_and_leases_are_kept() {
    let old = initialized_store().state;
    let new = old.clone().restored(restored_cluster("c-2")).unwrap();
    for key in ["a", "b"] {
        assert_eq!(new.get(key.as_bytes()), old.get(key.as_bytes()));
        assert_eq!(new.history(key.as_bytes()), old.history(key.as_bytes()));
    }
    assert_eq!(new.leases().count(), old.leases().count());
}

#[test]
fn revisions_and_member_ids_are_not_reused() {
    let old = initialized_store().state;
    let new = old.clone().restored(restored_cluster("c-2")).unwrap();
    assert_eq!(new.revision(), old.revision() + RESTORE_REVISION_GAP);
    let founder = old.restored_member_id();
    assert!(old.members().all(|member| member.id < founder));
    let present: Vec<_> = new.members().filter(|member| !member.removed).collect();
    assert_eq!(present.len(), 1);
    assert_eq!((present[0].id, present[0].role), (founder, Role::Voter));
    assert!(new.member(NodeId(1)).unwrap().removed);
    let again = new.restored(restored_cluster("c-3")).unwrap();
    assert!(again.member(founder).unwrap().removed);
    assert!(again.members().last().unwrap().id > founder);
}

#[test]
fn versions_of_folders_skip_ahead_and_survive_a_snapshot() {
    let old = initialized_store().state;
    let new = old.clone().restored(restored_cluster("c-2")).unwrap();
    let versions = new.folder_versions();
    assert!(versions.of(new.revision()) >= old.revision() + 1_000_000);
    assert_eq!(versions.of(old.revision()), old.revision());
    let loaded = State::from_rows(new.rows()).unwrap();
    assert_eq!(loaded.folder_versions(), versions);
}

#[test]
fn watches_of_the_old_cluster_are_compacted() {
    let old = initialized_store().state;
    let new = old.clone().restored(restored_cluster("c-2")).unwrap();
    for from in [1, old.revision(), old.revision() + 1, new.revision()] {
        assert!(
            matches!(new.changes_since(from, 1 << 20), Changes::Compacted { .. }),
            "a watch continued at {from}"
        );
    }
    assert!(matches!(
        new.changes_since(new.revision() + 1, 1 << 20),
        Changes::Recent(changes) if changes.is_empty()
    ));
}

#[test]
fn tokens_and_sessions_are_removed() {
    let new = initialized_store()
        .state
        .restored(restored_cluster("c-2"))
        .unwrap();
    assert_eq!(new.tokens().count(), 0);
    assert_eq!(new.usage().sessions, 0);
}

#[test]
fn lineage_does_not_change() {
    let new = initialized_store()
        .state
        .restored(restored_cluster("c-2"))
        .unwrap();
    let info = new.cluster().unwrap();
    assert_eq!(
        (&*info.id, &*info.lineage, &*info.name),
        ("c-2", "c-1", "shop")
    );
    let again = new.restored(restored_cluster("c-3")).unwrap();
    let info = again.cluster().unwrap();
    assert_eq!((&*info.id, &*info.lineage), ("c-3", "c-1"));
}

#[test]
fn restored_state_round_trips_through_rows() {
    let new = initialized_store()
        .state
        .restored(restored_cluster("c-2"))
        .unwrap();
    let again = State::from_rows(new.rows()).unwrap();
    assert_eq!(again.hash(), new.hash());
}

#[test]
fn state_without_a_cluster_cannot_be_restored() {
    assert!(State::new().restored(restored_cluster("c-2")).is_none());
}

#[test]
fn a_reported_revision_is_read_across_restores_unless_it_was_compacted() {
    let mut store = initialized_store();
    let second = store.state.revision();
    store.put("b", "3");
    store.done(Body::Compact(second));
    let once = store
        .state
        .clone()
        .restored(restored_cluster("c-2"))
        .unwrap();
    let twice = once.clone().restored(restored_cluster("c-3")).unwrap();
    for state in [once, twice] {
        let read = |state: &State, revision| {
            let range = holdfast_proto::KeyRange::prefix("b");
            let rows = state.range_at(&range, holdfast_proto::Revision::new(revision).unwrap());
            rows.ok().map(|rows| rows[0].meta.revision.get())
        };
        assert_eq!(read(&state, second), None);
        let across = state.across_restore();
        assert_eq!(read(&across, second), Some(second));
        assert_eq!(read(&across, second - 1), None);
    }
}
