//! The method behind each path.

use std::{collections::HashMap, sync::LazyLock};

use holdfast_proto::etcd::DESCRIPTORS;
use prost_reflect::{DescriptorPool, MethodDescriptor};

/// Clients for etcd 3.2 and 3.3 use other prefixes for the same methods.
pub(super) fn find(path: &str) -> Option<MethodDescriptor> {
    let path = ["/v3/", "/v3beta/", "/v3alpha/"]
        .iter()
        .find_map(|prefix| path.strip_prefix(prefix))?;
    let (_, name) = ROUTES.iter().find(|(route, _)| *route == path)?;
    METHODS.get(*name).cloned()
}

/// By name, which is unique among all services.
static METHODS: LazyLock<HashMap<String, MethodDescriptor>> = LazyLock::new(|| {
    let pool = DescriptorPool::decode(DESCRIPTORS).expect("the generated descriptors are valid");
    let methods = pool
        .services()
        .flat_map(|service| service.methods().collect::<Vec<_>>());
    methods
        .map(|method| (method.name().to_owned(), method))
        .collect()
});

const ROUTES: &[(&str, &str)] = &[
    ("kv/range", "Range"),
    ("kv/put", "Put"),
    ("kv/deleterange", "DeleteRange"),
    ("kv/txn", "Txn"),
    ("kv/compaction", "Compact"),
    ("watch", "Watch"),
    ("lease/grant", "LeaseGrant"),
    ("lease/revoke", "LeaseRevoke"),
    ("lease/keepalive", "LeaseKeepAlive"),
    ("lease/timetolive", "LeaseTimeToLive"),
    ("lease/leases", "LeaseLeases"),
    ("kv/lease/revoke", "LeaseRevoke"),
    ("kv/lease/timetolive", "LeaseTimeToLive"),
    ("kv/lease/leases", "LeaseLeases"),
    ("lock/lock", "Lock"),
    ("lock/unlock", "Unlock"),
    ("election/campaign", "Campaign"),
    ("election/proclaim", "Proclaim"),
    ("election/leader", "Leader"),
    ("election/observe", "Observe"),
    ("election/resign", "Resign"),
    ("cluster/member/add", "MemberAdd"),
    ("cluster/member/remove", "MemberRemove"),
    ("cluster/member/update", "MemberUpdate"),
    ("cluster/member/list", "MemberList"),
    ("cluster/member/promote", "MemberPromote"),
    ("maintenance/alarm", "Alarm"),
    ("maintenance/status", "Status"),
    ("maintenance/defragment", "Defragment"),
    ("maintenance/hash", "Hash"),
    ("maintenance/hashkv", "HashKV"),
    ("maintenance/snapshot", "Snapshot"),
    ("maintenance/downgrade", "Downgrade"),
    ("maintenance/transfer-leadership", "MoveLeader"),
    ("auth/authenticate", "Authenticate"),
    ("auth/enable", "AuthEnable"),
    ("auth/disable", "AuthDisable"),
    ("auth/status", "AuthStatus"),
    ("auth/user/add", "UserAdd"),
    ("auth/user/get", "UserGet"),
    ("auth/user/list", "UserList"),
    ("auth/user/delete", "UserDelete"),
    ("auth/user/grant", "UserGrantRole"),
    ("auth/user/revoke", "UserRevokeRole"),
    ("auth/user/changepw", "UserChangePassword"),
    ("auth/role/add", "RoleAdd"),
    ("auth/role/get", "RoleGet"),
    ("auth/role/list", "RoleList"),
    ("auth/role/delete", "RoleDelete"),
    ("auth/role/grant", "RoleGrantPermission"),
    ("auth/role/revoke", "RoleRevokePermission"),
];

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_method_has_a_path() {
        let found = ROUTES
            .iter()
            .map(|(path, _)| find(&format!("/v3/{path}")).unwrap());
        let found: BTreeSet<_> = found.map(|method| method.full_name().to_owned()).collect();
        assert_eq!(
            found.len(),
            holdfast_proto::descriptors::methods(DESCRIPTORS).len()
        );
    }
}
