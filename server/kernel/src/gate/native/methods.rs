//! The table of the methods of Holdfast's API. A test fails for a method that is missing here.

use holdfast_core::access::Capability::{
    AdminAudit, AdminBackup, AdminHistory, AdminKeyring, AdminMembers, AdminPolicy, Create, Delete,
    List, Lock, Read, Reveal, Write,
};

use crate::{
    access::required::{Required, cluster, keys},
    audit::{action, acts, roles},
    gate::method::Method,
};

pub(super) const METHODS: &[Method] = &[
    Method::new(action::RANGE, keys(&[List, Read]))
        .reads()
        .described(acts::KV_RANGE),
    Method::new("holdfast.v1.Kv/Put", keys(&[Write, Create]))
        .writes()
        .described(acts::KV_PUT),
    Method::new("holdfast.v1.Kv/Delete", keys(&[Delete]))
        .writes()
        .described(acts::KV_DELETE),
    Method::new(
        "holdfast.v1.Kv/Transact",
        keys(&[List, Read, Write, Delete]),
    )
    .writes(),
    Method::new("holdfast.v1.Kv/History", keys(&[List, Read]))
        .reads()
        .described(acts::KV_HISTORY),
    Method::new("holdfast.v1.Kv/Destroyed", keys(&[Read]))
        .reads()
        .described(acts::KV_DESTROYED),
    Method::new("holdfast.v1.Kv/Diff", keys(&[Read]))
        .reads()
        .described(acts::KV_DIFF),
    Method::new("holdfast.v1.Kv/RevisionAt", keys(&[List, Write]))
        .reads()
        .described(acts::KV_REVISION_AT),
    Method::new("holdfast.v1.Kv/Rollback", keys(&[Write]))
        .writes()
        .described(acts::KV_ROLLBACK),
    Method::new(action::APPROVE, keys(&[Write, Delete]))
        .writes()
        .described(acts::KV_APPROVE),
    Method::new("holdfast.v1.Kv/PreviewApproval", keys(&[Read])),
    Method::new("holdfast.v1.Kv/Check", keys(&[Read, List, Write, Delete])),
    Method::new("holdfast.v1.Kv/Compact", cluster(AdminHistory)).admin(acts::KV_COMPACT),
    Method::new("holdfast.v1.Kv/SetRetention", cluster(AdminHistory)).admin(acts::KV_SET_RETENTION),
    Method::new(action::WATCH, keys(&[Read])),
    Method::new("holdfast.v1.Lease/Grant", keys(&[Write, Lock])),
    Method::new("holdfast.v1.Lease/Revoke", keys(&[Write, Delete, Lock])),
    Method::new("holdfast.v1.Lease/KeepAlive", keys(&[Write, Lock])),
    Method::new("holdfast.v1.Lease/TimeToLive", keys(&[List, Write, Lock])),
    Method::new("holdfast.v1.Lease/List", keys(&[List])),
    Method::new("holdfast.v1.Lock/Acquire", keys(&[Lock])),
    Method::new("holdfast.v1.Lock/Release", keys(&[Lock])),
    Method::new("holdfast.v1.Lock/Campaign", keys(&[Lock])),
    Method::new("holdfast.v1.Lock/Proclaim", keys(&[Lock])),
    Method::new("holdfast.v1.Lock/Resign", keys(&[Lock])),
    Method::new("holdfast.v1.Lock/Leader", keys(&[Lock, Read])),
    Method::new("holdfast.v1.Lock/Observe", keys(&[Lock, Read])),
    Method::new("holdfast.v1.Cluster/Status", Required::Certificate)
        .when_fenced()
        .on_witness(),
    Method::new("holdfast.v1.Cluster/MemberList", Required::Certificate),
    Method::new("holdfast.v1.Cluster/CreateToken", cluster(AdminMembers)).admin(acts::CREATE_TOKEN),
    // Authenticated by the token.
    Method::new(action::JOIN, Required::Open),
    Method::new("holdfast.v1.Cluster/Promote", cluster(AdminMembers)).admin(acts::PROMOTE),
    Method::new("holdfast.v1.Cluster/Demote", cluster(AdminMembers)).admin(acts::DEMOTE),
    Method::new(action::REMOVE, cluster(AdminMembers))
        .admin(acts::REMOVE)
        .repeatable(),
    Method::new("holdfast.v1.Cluster/TransferLeader", cluster(AdminMembers))
        .admin(acts::TRANSFER_LEADER),
    Method::new("holdfast.v1.Cluster/AuthorityStatus", cluster(AdminMembers)),
    Method::new(
        "holdfast.v1.Cluster/ReplaceAuthority",
        cluster(AdminMembers),
    )
    .admin(acts::REPLACE_AUTHORITY)
    .repeatable(),
    Method::new("holdfast.v1.Cluster/RetireAuthority", cluster(AdminMembers))
        .admin(acts::RETIRE_AUTHORITY),
    Method::new("holdfast.v1.Keyring/Status", cluster(AdminKeyring)).when_fenced(),
    Method::new("holdfast.v1.Keyring/InitRecovery", cluster(AdminKeyring))
        .admin(acts::INIT_RECOVERY),
    Method::new(
        "holdfast.v1.Keyring/ChallengeRecovery",
        cluster(AdminKeyring),
    )
    .admin(acts::CHALLENGE_RECOVERY),
    Method::new("holdfast.v1.Keyring/VerifyRecovery", cluster(AdminKeyring))
        .admin(acts::VERIFY_RECOVERY),
    Method::new("holdfast.v1.Keyring/Rotate", cluster(AdminKeyring)).admin(acts::ROTATE),
    Method::new(action::SECRET_PUT, keys(&[Write, Create]))
        .writes()
        .described(acts::SECRETS_PUT),
    Method::new(action::REVEAL, keys(&[Reveal]))
        .reads()
        .described(acts::SECRETS_REVEAL),
    Method::new("holdfast.v1.Secrets/RevealFolder", keys(&[Read]))
        .reads()
        .described(acts::SECRETS_REVEAL_FOLDER),
    Method::new("holdfast.v1.Secrets/ConfirmFolders", keys(&[Read])).reads(),
    Method::new("holdfast.v1.Secrets/FolderHistory", keys(&[List, Read])).reads(),
    Method::new("holdfast.v1.Secrets/Expiries", keys(&[List, Read])).reads(),
    Method::new("holdfast.v1.Secrets/KnownTo", cluster(AdminAudit)).noted(),
    Method::new("holdfast.v1.Secrets/Transact", keys(&[Write, Delete]))
        .writes()
        .described(acts::SECRETS_TRANSACT),
    Method::new(action::SECRET_DESTROY, keys(&[Delete])).described(acts::SECRETS_DESTROY),
    Method::new("holdfast.v1.Secrets/ForgetHistory", cluster(AdminHistory))
        .admin(acts::SECRETS_FORGET_HISTORY),
    Method::new("holdfast.v1.Certificates/Import", keys(&[Write])),
    Method::new("holdfast.v1.Certificates/Issue", keys(&[Write])),
    Method::new("holdfast.v1.Certificates/Check", keys(&[Read])),
    Method::new("holdfast.v1.Certificates/Request", keys(&[Write])),
    Method::new("holdfast.v1.Certificates/Renew", keys(&[Write])),
    Method::new("holdfast.v1.Certificates/Rollback", keys(&[Write])).writes(),
    Method::new("holdfast.v1.Certificates/Revoke", keys(&[Write])),
    Method::new("holdfast.v1.Audit/Tail", cluster(AdminAudit)).noted(),
    Method::new("holdfast.v1.Audit/Search", cluster(AdminAudit)).noted(),
    Method::new("holdfast.v1.Audit/Verify", cluster(AdminAudit)).noted(),
    Method::new("holdfast.v1.Backup/Create", cluster(AdminBackup)).admin(acts::BACKUP_CREATE),
    Method::new("holdfast.v1.Backup/List", cluster(AdminBackup)),
    Method::new("holdfast.v1.Backup/Verify", cluster(AdminBackup)).admin(acts::BACKUP_VERIFY),
    Method::new("holdfast.v1.Backup/Fetch", cluster(AdminBackup)).admin(acts::BACKUP_FETCH),
    Method::new(action::RESTORE, cluster(AdminBackup)),
    Method::new("holdfast.v1.Access/RoleSet", cluster(AdminPolicy))
        .admin(acts::ROLE_SET)
        .changes_role(roles::set),
    Method::new("holdfast.v1.Access/RoleChange", cluster(AdminPolicy))
        .admin(acts::ROLE_CHANGE)
        .changes_role(roles::change),
    Method::new("holdfast.v1.Access/RoleRemove", cluster(AdminPolicy))
        .admin(acts::ROLE_REMOVE)
        .changes_role(roles::remove),
    Method::new("holdfast.v1.Access/RoleList", cluster(AdminPolicy)),
    Method::new("holdfast.v1.Access/GrantChange", cluster(AdminPolicy)).admin(acts::GRANT_CHANGE),
    Method::new("holdfast.v1.Access/GrantList", cluster(AdminPolicy)),
    Method::new("holdfast.v1.Access/Check", cluster(AdminPolicy)),
    Method::new("holdfast.v1.Access/IdentityIssue", cluster(AdminPolicy))
        .admin(acts::IDENTITY_ISSUE),
    Method::new("holdfast.v1.Access/IdentityRevoke", cluster(AdminPolicy))
        .admin(acts::IDENTITY_REVOKE),
    Method::new("holdfast.v1.Access/IdentityList", cluster(AdminPolicy)),
    Method::new("holdfast.v1.Access/CertificateRevoke", cluster(AdminPolicy))
        .admin(acts::CERTIFICATE_REVOKE),
    Method::new("holdfast.v1.Access/TokenCreate", cluster(AdminPolicy)).admin(acts::TOKEN_CREATE),
    Method::new("holdfast.v1.Access/TokenList", cluster(AdminPolicy)),
    Method::new("holdfast.v1.Access/TokenRevoke", cluster(AdminPolicy)).admin(acts::TOKEN_REVOKE),
    Method::new("holdfast.v1.Access/IdentityAdmit", cluster(AdminPolicy)).admin(acts::WAITING),
    Method::new("holdfast.v1.Access/IdentityReject", cluster(AdminPolicy)).admin(acts::WAITING),
    Method::new("holdfast.v1.Access/SignOut", Required::Certificate).noted(),
    // Authenticated by the token.
    Method::new(action::ENROLL, Required::Open),
    // Checks the certificate itself, because it may have expired.
    Method::new(action::IDENTITY_RENEW, Required::Open),
    // Without further rights only for the caller itself.
    Method::new("holdfast.v1.Access/Can", Required::Certificate),
    Method::new("holdfast.v1.Fleet/Report", keys(&[Read])),
    Method::new("holdfast.v1.Fleet/List", keys(&[List])),
    Method::new("holdfast.v1.Fleet/Readers", keys(&[List])),
    // Without further rights only for the caller's own reports.
    Method::new("holdfast.v1.Fleet/Forget", keys(&[Read, Delete])),
    // Every reader of a configuration has to know whose overrides are valid.
    Method::new("holdfast.v1.Fleet/Administrators", keys(&[Read])),
    Method::new("holdfast.v1.Rotations/Advance", keys(&[Write])),
    Method::new(
        "holdfast.v1.Rotations/List",
        keys(&[List, Read, Write, Create]),
    )
    .reads(),
    Method::new("holdfast.v1.Escrow/Find", keys(&[List])).reads(),
    Method::new("holdfast.v1.Escrow/Report", keys(&[List])).reads(),
    Method::new("holdfast.v1.Escrow/CheckIn", keys(&[Write, Create])),
    Method::new("holdfast.v1.LostKeys/Offer", keys(&[Read])),
    Method::new("holdfast.v1.Monitoring/Health", Required::Certificate)
        .when_fenced()
        .on_witness(),
    Method::new("holdfast.v1.Monitoring/ListReceivers", keys(&[Read])),
    Method::new("holdfast.v1.Monitoring/TestAlert", keys(&[Write])),
    Method::new("holdfast.peer.v1.Node/TestAlert", Required::Node),
    Method::new("holdfast.peer.v1.Node/RenewLeases", Required::Node),
    Method::new("holdfast.peer.v1.Node/LeaseRemaining", Required::Node),
    Method::new("holdfast.peer.v1.Node/StateHash", Required::Node),
    Method::new("holdfast.peer.v1.Node/AuthorityKey", Required::Node).noted(),
    Method::new("holdfast.peer.v1.Node/RenewCertificate", Required::Node),
    Method::new("holdfast.peer.v1.Node/Clock", Required::Node),
    Method::new("holdfast.peer.v1.Node/ExchangeAddresses", Required::Node),
    Method::new("holdfast.peer.v1.Node/ExchangeLedger", Required::Node),
    Method::new("holdfast.peer.v1.Node/CheckInstance", Required::Node),
    Method::new("holdfast.peer.v1.Node/Status", Required::Node).when_fenced(),
    Method::new("holdfast.peer.v1.Node/ChangeMembership", Required::Node),
    Method::new("holdfast.peer.v1.Node/AuditTail", Required::Node),
    Method::new("holdfast.peer.v1.Node/AuditCopy", Required::Node),
    Method::new("holdfast.peer.v1.Node/AuditChain", Required::Node),
    Method::new("holdfast.peer.v1.Node/CreateBackup", Required::Node).when_fenced(),
    Method::new("holdfast.peer.v1.Node/ListBackups", Required::Node).when_fenced(),
    Method::new("holdfast.peer.v1.Node/VerifyBackup", Required::Node).when_fenced(),
    Method::new("holdfast.peer.v1.Node/FetchBackup", Required::Node).when_fenced(),
];

#[cfg(test)]
mod tests {
    use holdfast_proto::descriptors;

    use super::*;
    use crate::audit::Class;

    fn names(is_wanted: impl Fn(&Method) -> bool) -> Vec<&'static str> {
        let wanted = METHODS.iter().filter(|method| is_wanted(method));
        wanted
            .map(|method| method.name.trim_start_matches("holdfast.v1."))
            .collect()
    }

    #[test]
    fn every_method_except_those_of_raft_has_a_row() {
        let mut named = descriptors::methods(holdfast_proto::DESCRIPTORS);
        named.retain(|name| !name.starts_with("holdfast.peer.v1.Raft/"));
        let mut listed: Vec<&str> = METHODS.iter().map(|method| method.name).collect();
        listed.sort_unstable();
        assert_eq!(named, listed);
    }

    #[test]
    fn only_methods_that_issue_certificates_are_open() {
        let open = names(|method| method.required == Required::Open);
        assert_eq!(
            open,
            ["Cluster/Join", "Access/Enroll", "Access/IdentityRenew"]
        );
    }

    #[test]
    fn exactly_the_peer_methods_are_for_nodes() {
        let for_nodes = names(|method| method.required == Required::Node);
        assert_eq!(
            for_nodes,
            names(|method| method.name.starts_with("holdfast.peer."))
        );
    }

    #[test]
    fn a_witness_serves_only_status_and_health_to_clients() {
        let served =
            names(|method| method.is_served_by_witness && method.required != Required::Node);
        assert_eq!(served, ["Cluster/Status", "Monitoring/Health"]);
    }

    #[test]
    fn administration_needs_a_capability_and_is_recorded_unless_it_only_reads() {
        let needs_capability = |method: &Method| matches!(method.required, Required::Cluster(_));
        assert!(
            names(|method| matches!(method.class, Class::Admin(_)) && !needs_capability(method))
                .is_empty()
        );
        let unrecorded =
            names(|method| needs_capability(method) && !method.class.is_recorded_first());
        assert_eq!(
            unrecorded,
            [
                "Cluster/AuthorityStatus",
                "Keyring/Status",
                "Backup/List",
                // Its service records it, since its request is a stream.
                "Backup/Restore",
                "Access/RoleList",
                "Access/GrantList",
                "Access/Check",
                "Access/IdentityList",
                "Access/TokenList",
            ]
        );
    }
}
