//! The cluster version, and the compaction for etcd clients that it allows.

use holdfast_core::{Body, COMMANDS_VERSION, RowError, State};
use holdfast_proto::{KeyRange, Revision};

use crate::{members::cluster_init, store::Store};

fn raise(store: &Store, version: u32) -> Body {
    Body::ClusterVersion {
        version,
        members: store.state.members().map(|member| member.id).collect(),
    }
}

#[test]
fn the_version_rises_only_with_all_members_and_a_newer_one_is_refused_by_name() {
    let mut store = Store::new();
    let before_the_member = raise(&store, 2);
    store.done(cluster_init());
    store.refused(before_the_member);
    for version in [2, 1] {
        store.done(raise(&store, version));
        assert_eq!(store.state.cluster_version(), 2);
    }
    store.done(raise(&store, COMMANDS_VERSION + 1));
    assert!(matches!(
        State::from_rows(store.state.rows()),
        Err(RowError::Newer(_))
    ));
}

#[test]
fn a_compaction_for_etcd_hides_versions_only_from_etcd_and_is_in_snapshots() {
    let mut store = Store::new();
    store.done(raise(&store, 2));
    store.put("a", "1");
    store.put("a", "2");
    store.done(Body::CompactForEtcd(2));
    store.refused(Body::CompactForEtcd(2));
    let restored = State::from_rows(store.state.rows()).unwrap();
    assert_eq!(restored.hash(), store.state.hash());
    let first = Revision::new(1).unwrap();
    assert_eq!(restored.range_at(&KeyRange::all(), first).unwrap().len(), 1);
    assert!(
        restored
            .for_etcd()
            .range_at(&KeyRange::all(), first)
            .is_err()
    );
}
