//! What each method of Holdfast's API requires. A test fails for a method that is missing here.

use holdfast_core::access::{
    Capabilities,
    Capability::{
        self, AdminAudit, AdminBackup, AdminHistory, AdminKeyring, AdminMembers, AdminPolicy,
        Create, Delete, List, Lock, Read, Reveal, Write,
    },
};

/// What a caller needs to use a method.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Required {
    /// Nothing. For health, reflection, and methods with credentials of their own.
    Open,
    /// A certificate of the cluster.
    Certificate,
    /// One of these capabilities on any key. The service checks which.
    Keys(Capabilities),
    /// This cluster-wide capability.
    Cluster(Capability),
    /// The certificate of a node.
    Node,
}

impl Required {
    /// Returns whether the policy decides about the method.
    pub(crate) fn is_of_the_policy(self) -> bool {
        !matches!(self, Self::Open | Self::Node)
    }
}

/// Requires one of these capabilities on the keys of the request.
pub(crate) const fn keys(any: &[Capability]) -> Required {
    Required::Keys(Capabilities::of(any))
}

/// Requires a cluster-wide capability.
pub(crate) const fn cluster(capability: Capability) -> Required {
    Required::Cluster(capability)
}

/// Every method by its full name.
pub(crate) const METHODS: &[(&str, Required)] = &[
    ("holdfast.v1.Kv/Range", keys(&[List, Read])),
    ("holdfast.v1.Kv/Put", keys(&[Write, Create])),
    ("holdfast.v1.Kv/Delete", keys(&[Delete])),
    (
        "holdfast.v1.Kv/Transact",
        keys(&[List, Read, Write, Delete]),
    ),
    ("holdfast.v1.Kv/History", keys(&[List, Read])),
    ("holdfast.v1.Kv/Diff", keys(&[Read])),
    ("holdfast.v1.Kv/Rollback", keys(&[Write])),
    ("holdfast.v1.Kv/Approve", keys(&[Write])),
    ("holdfast.v1.Kv/Check", keys(&[Read])),
    ("holdfast.v1.Kv/Compact", cluster(AdminHistory)),
    ("holdfast.v1.Kv/SetRetention", cluster(AdminHistory)),
    ("holdfast.v1.Watch/Watch", keys(&[Read])),
    ("holdfast.v1.Lease/Grant", keys(&[Write, Lock])),
    ("holdfast.v1.Lease/Revoke", keys(&[Write, Delete, Lock])),
    ("holdfast.v1.Lease/KeepAlive", keys(&[Write, Lock])),
    ("holdfast.v1.Lease/TimeToLive", keys(&[List, Write, Lock])),
    ("holdfast.v1.Lease/List", keys(&[List])),
    ("holdfast.v1.Lock/Acquire", keys(&[Lock])),
    ("holdfast.v1.Lock/Release", keys(&[Lock])),
    ("holdfast.v1.Lock/Campaign", keys(&[Lock])),
    ("holdfast.v1.Lock/Proclaim", keys(&[Lock])),
    ("holdfast.v1.Lock/Resign", keys(&[Lock])),
    ("holdfast.v1.Lock/Leader", keys(&[Lock, Read])),
    ("holdfast.v1.Lock/Observe", keys(&[Lock, Read])),
    ("holdfast.v1.Cluster/Status", Required::Certificate),
    ("holdfast.v1.Cluster/MemberList", Required::Certificate),
    ("holdfast.v1.Cluster/CreateToken", cluster(AdminMembers)),
    // Authenticated by the token.
    ("holdfast.v1.Cluster/Join", Required::Open),
    ("holdfast.v1.Cluster/Promote", cluster(AdminMembers)),
    ("holdfast.v1.Cluster/Demote", cluster(AdminMembers)),
    ("holdfast.v1.Cluster/Remove", cluster(AdminMembers)),
    ("holdfast.v1.Cluster/TransferLeader", cluster(AdminMembers)),
    ("holdfast.v1.Cluster/AuthorityStatus", cluster(AdminMembers)),
    (
        "holdfast.v1.Cluster/ReplaceAuthority",
        cluster(AdminMembers),
    ),
    ("holdfast.v1.Cluster/RetireAuthority", cluster(AdminMembers)),
    ("holdfast.v1.Keyring/Status", cluster(AdminKeyring)),
    ("holdfast.v1.Keyring/InitRecovery", cluster(AdminKeyring)),
    (
        "holdfast.v1.Keyring/ChallengeRecovery",
        cluster(AdminKeyring),
    ),
    ("holdfast.v1.Keyring/VerifyRecovery", cluster(AdminKeyring)),
    ("holdfast.v1.Keyring/Rotate", cluster(AdminKeyring)),
    ("holdfast.v1.Secrets/Put", keys(&[Write, Create])),
    ("holdfast.v1.Secrets/Reveal", keys(&[Reveal])),
    ("holdfast.v1.Secrets/RevealFolder", keys(&[Read])),
    ("holdfast.v1.Secrets/Transact", keys(&[Write, Delete])),
    ("holdfast.v1.Secrets/Destroy", keys(&[Delete])),
    ("holdfast.v1.Certificates/Import", keys(&[Write])),
    ("holdfast.v1.Certificates/Issue", keys(&[Write])),
    ("holdfast.v1.Certificates/Request", keys(&[Write])),
    ("holdfast.v1.Certificates/Renew", keys(&[Write])),
    ("holdfast.v1.Certificates/Rollback", keys(&[Write])),
    ("holdfast.v1.Certificates/Revoke", keys(&[Write])),
    ("holdfast.v1.Audit/Tail", cluster(AdminAudit)),
    ("holdfast.v1.Audit/Search", cluster(AdminAudit)),
    ("holdfast.v1.Audit/Verify", cluster(AdminAudit)),
    ("holdfast.v1.Backup/Create", cluster(AdminBackup)),
    ("holdfast.v1.Backup/List", cluster(AdminBackup)),
    ("holdfast.v1.Backup/Verify", cluster(AdminBackup)),
    ("holdfast.v1.Backup/Fetch", cluster(AdminBackup)),
    ("holdfast.v1.Backup/Restore", cluster(AdminBackup)),
    ("holdfast.v1.Access/RoleSet", cluster(AdminPolicy)),
    ("holdfast.v1.Access/RoleRemove", cluster(AdminPolicy)),
    ("holdfast.v1.Access/RoleList", cluster(AdminPolicy)),
    ("holdfast.v1.Access/GrantChange", cluster(AdminPolicy)),
    ("holdfast.v1.Access/GrantList", cluster(AdminPolicy)),
    ("holdfast.v1.Access/IdentityIssue", cluster(AdminPolicy)),
    ("holdfast.v1.Access/IdentityRevoke", cluster(AdminPolicy)),
    ("holdfast.v1.Access/IdentityList", cluster(AdminPolicy)),
    ("holdfast.v1.Access/CertificateRevoke", cluster(AdminPolicy)),
    ("holdfast.v1.Access/TokenCreate", cluster(AdminPolicy)),
    ("holdfast.v1.Access/TokenList", cluster(AdminPolicy)),
    ("holdfast.v1.Access/TokenRevoke", cluster(AdminPolicy)),
    // Authenticated by the token.
    ("holdfast.v1.Access/Enroll", Required::Open),
    // Checks the certificate itself, because it may have expired.
    ("holdfast.v1.Access/IdentityRenew", Required::Open),
    ("holdfast.v1.Access/Depositors", keys(&[List])),
    // Without further rights only for the caller itself.
    ("holdfast.v1.Access/Can", Required::Certificate),
    ("holdfast.v1.Fleet/Report", keys(&[Read])),
    ("holdfast.v1.Fleet/List", keys(&[List])),
    // Without further rights only for the caller's own reports.
    ("holdfast.v1.Fleet/Forget", keys(&[Read, Delete])),
    // Every reader of a configuration has to know whose overrides are valid.
    ("holdfast.v1.Fleet/Administrators", keys(&[Read])),
    ("holdfast.v1.Monitoring/Health", Required::Certificate),
    ("holdfast.v1.Monitoring/ListReceivers", keys(&[Read])),
    ("holdfast.v1.Monitoring/TestAlert", keys(&[Write])),
    ("holdfast.peer.v1.Node/TestAlert", Required::Node),
    ("holdfast.peer.v1.Node/RenewLeases", Required::Node),
    ("holdfast.peer.v1.Node/LeaseRemaining", Required::Node),
    ("holdfast.peer.v1.Node/StateHash", Required::Node),
    ("holdfast.peer.v1.Node/AuthorityKey", Required::Node),
    ("holdfast.peer.v1.Node/RenewCertificate", Required::Node),
    ("holdfast.peer.v1.Node/Clock", Required::Node),
    ("holdfast.peer.v1.Node/ExchangeAddresses", Required::Node),
    ("holdfast.peer.v1.Node/ExchangeLedger", Required::Node),
    ("holdfast.peer.v1.Node/CheckInstance", Required::Node),
    ("holdfast.peer.v1.Node/Status", Required::Node),
    ("holdfast.peer.v1.Node/ChangeMembership", Required::Node),
    ("holdfast.peer.v1.Node/AuditTail", Required::Node),
    ("holdfast.peer.v1.Node/AuditCopy", Required::Node),
    ("holdfast.peer.v1.Node/AuditChain", Required::Node),
    ("holdfast.peer.v1.Node/CreateBackup", Required::Node),
    ("holdfast.peer.v1.Node/ListBackups", Required::Node),
    ("holdfast.peer.v1.Node/VerifyBackup", Required::Node),
    ("holdfast.peer.v1.Node/FetchBackup", Required::Node),
];

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_proto::descriptors;

    /// Raft messages have no entries here: only nodes may send them.
    const CONSENSUS: &str = "holdfast.peer.v1.Raft/";

    #[test]
    fn every_method_has_an_access_rule() {
        let mut named = descriptors::methods(holdfast_proto::DESCRIPTORS);
        named.retain(|name| !name.starts_with(CONSENSUS));
        let mut listed: Vec<String> = METHODS.iter().map(|(name, _)| (*name).to_owned()).collect();
        listed.sort();
        assert_eq!(named, listed);
    }

    #[test]
    fn only_methods_that_issue_certificates_are_open_and_peer_methods_are_for_nodes() {
        for (name, required) in METHODS {
            let is_peer = name.starts_with("holdfast.peer.");
            assert_eq!(is_peer, *required == Required::Node, "{name}");
            let is_open = *required == Required::Open;
            let issuing = ["Cluster/Join", "Access/Enroll", "Access/IdentityRenew"];
            let issues = issuing.iter().any(|end| name.ends_with(end));
            assert_eq!(is_open, issues, "{name}");
        }
    }

    #[test]
    fn audited_administration_requires_a_capability() {
        for (name, required) in METHODS {
            if let crate::audit::Class::Admin(_) = crate::audit::Class::of(&format!("/{name}")) {
                assert!(matches!(required, Required::Cluster(_)), "{name}");
            }
        }
    }
}
