//! The table of the methods of the etcd API. A test fails for a method that is missing here.

use holdfast_core::access::Capability::{
    AdminBackup, AdminHistory, AdminMembers, Delete, List, Lock, Read, Write,
};
use holdfast_kernel::{
    access::required::{Required, cluster, keys},
    audit::Describe,
    describe,
    gate::method::Method,
};
use holdfast_proto::etcd::etcdserverpb as etcd;

/// The most frequent ones come first.
pub(super) const METHODS: &[Method] = &[
    Method::new("etcdserverpb.KV/Range", keys(&[List, Read]))
        .reads()
        .described(RANGE),
    Method::new("etcdserverpb.KV/Put", keys(&[Write]))
        .writes()
        .described(PUT),
    Method::new("etcdserverpb.KV/Txn", keys(&[List, Read, Write, Delete])).writes(),
    Method::new("etcdserverpb.KV/DeleteRange", keys(&[Delete]))
        .writes()
        .described(DELETE_RANGE),
    Method::new(WATCH, keys(&[Read])),
    Method::new("etcdserverpb.Lease/LeaseKeepAlive", keys(&[Write, Lock])),
    Method::new("etcdserverpb.Lease/LeaseGrant", keys(&[Write, Lock])),
    Method::new(
        "etcdserverpb.Lease/LeaseRevoke",
        keys(&[Write, Delete, Lock]),
    ),
    Method::new(
        "etcdserverpb.Lease/LeaseTimeToLive",
        keys(&[List, Write, Lock]),
    ),
    Method::new("etcdserverpb.Lease/LeaseLeases", keys(&[List])),
    Method::new("etcdserverpb.KV/Compact", cluster(AdminHistory)).admin(COMPACT),
    Method::new("v3lockpb.Lock/Lock", keys(&[Lock])),
    Method::new("v3lockpb.Lock/Unlock", keys(&[Lock, Delete])),
    Method::new("v3electionpb.Election/Campaign", keys(&[Lock])),
    Method::new("v3electionpb.Election/Proclaim", keys(&[Lock, Write])),
    Method::new("v3electionpb.Election/Leader", keys(&[Lock, Read])),
    Method::new("v3electionpb.Election/Observe", keys(&[Lock, Read])),
    Method::new("v3electionpb.Election/Resign", keys(&[Lock, Delete])),
    Method::new("etcdserverpb.Cluster/MemberList", Required::Certificate),
    Method::new("etcdserverpb.Cluster/MemberAdd", cluster(AdminMembers)),
    Method::new("etcdserverpb.Cluster/MemberRemove", cluster(AdminMembers)),
    Method::new("etcdserverpb.Cluster/MemberUpdate", cluster(AdminMembers)),
    Method::new("etcdserverpb.Cluster/MemberPromote", cluster(AdminMembers)),
    Method::new("etcdserverpb.Maintenance/Alarm", Required::Certificate),
    Method::new("etcdserverpb.Maintenance/Status", Required::Certificate),
    Method::new("etcdserverpb.Maintenance/Defragment", cluster(AdminHistory)),
    Method::new("etcdserverpb.Maintenance/Hash", keys(&[List, Read])),
    Method::new("etcdserverpb.Maintenance/HashKV", keys(&[List, Read])),
    Method::new("etcdserverpb.Maintenance/Snapshot", cluster(AdminBackup)).admin(SNAPSHOT),
    Method::new("etcdserverpb.Maintenance/MoveLeader", cluster(AdminMembers)).admin(MOVE_LEADER),
    Method::new("etcdserverpb.Maintenance/Downgrade", cluster(AdminMembers)),
    // Only the status is supported; the other methods return an error that names the replacement.
    Method::new("etcdserverpb.Auth/AuthEnable", Required::Certificate),
    Method::new("etcdserverpb.Auth/AuthDisable", Required::Certificate),
    Method::new("etcdserverpb.Auth/AuthStatus", Required::Certificate),
    Method::new("etcdserverpb.Auth/Authenticate", Required::Certificate),
    Method::new("etcdserverpb.Auth/UserAdd", Required::Certificate),
    Method::new("etcdserverpb.Auth/UserGet", Required::Certificate),
    Method::new("etcdserverpb.Auth/UserList", Required::Certificate),
    Method::new("etcdserverpb.Auth/UserDelete", Required::Certificate),
    Method::new(
        "etcdserverpb.Auth/UserChangePassword",
        Required::Certificate,
    ),
    Method::new("etcdserverpb.Auth/UserGrantRole", Required::Certificate),
    Method::new("etcdserverpb.Auth/UserRevokeRole", Required::Certificate),
    Method::new("etcdserverpb.Auth/RoleAdd", Required::Certificate),
    Method::new("etcdserverpb.Auth/RoleGet", Required::Certificate),
    Method::new("etcdserverpb.Auth/RoleList", Required::Certificate),
    Method::new("etcdserverpb.Auth/RoleDelete", Required::Certificate),
    Method::new(
        "etcdserverpb.Auth/RoleGrantPermission",
        Required::Certificate,
    ),
    Method::new(
        "etcdserverpb.Auth/RoleRevokePermission",
        Required::Certificate,
    ),
];

pub(super) const WATCH: &str = "etcdserverpb.Watch/Watch";
/// The paths of all KV methods begin with this.
pub(super) const KV_PATH: &str = "/etcdserverpb.KV/";

const COMPACT: Describe = describe!(etcd::CompactionRequest, |entry, it| entry
    .target(format!("history before revision {}", it.revision)));

const MOVE_LEADER: Describe = describe!(etcd::MoveLeaderRequest, |entry, it| entry
    .target(format!("to member {}", it.target_id)));

const SNAPSHOT: Describe = describe!(etcd::SnapshotRequest, |entry, _it| entry
    .target("the whole state, with encrypted secrets"));

const RANGE: Describe = describe!(etcd::RangeRequest, |entry, it| { entry.target(it.key) });

const PUT: Describe = describe!(etcd::PutRequest, |entry, it| entry.target(it.key));

const DELETE_RANGE: Describe =
    describe!(etcd::DeleteRangeRequest, |entry, it| entry.target(it.key));

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_method_has_a_row() {
        let mut listed: Vec<&str> = METHODS.iter().map(|method| method.name).collect();
        listed.sort_unstable();
        assert_eq!(
            holdfast_proto::descriptors::methods(holdfast_proto::etcd::DESCRIPTORS),
            listed
        );
    }

    #[test]
    fn every_method_requires_a_client_certificate() {
        for method in METHODS {
            assert!(method.required.is_of_the_policy(), "{}", method.name);
        }
    }
}
