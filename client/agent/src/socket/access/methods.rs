//! The API methods that the agent serves: how each is forwarded, and what it requires. Methods that are not listed
//! are not served.

use super::authorize::{self, Authorize, Requirement};

/// How a method is served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::socket) enum Route {
    /// Forwarded to any server; a read.
    Read,
    /// Forwarded to any server, which answers without a quorum.
    ReadLocal,
    /// Forwarded to the leader.
    Write,
    /// Forwarded to the leader, which may take long to respond.
    WriteAndWait,
    /// A read that can be answered from a mirror.
    Range,
    /// A secret that can be opened from a mirror.
    Reveal,
    /// Served by a watch of the agent.
    Watch,
    /// A stream that is forwarded message by message.
    Stream,
}

#[derive(Clone, Copy)]
pub(in crate::socket) struct Method {
    /// `Service/Method`.
    pub(in crate::socket) name: &'static str,
    pub(in crate::socket) route: Route,
    pub(in crate::socket) requirement: Requirement,
}

impl Method {
    /// The path of its requests.
    pub(in crate::socket) fn path(&self) -> String {
        format!("{PACKAGE}{}", self.name)
    }
}

const fn row(name: &'static str, route: Route, requirement: Requirement) -> Method {
    Method {
        name,
        route,
        requirement,
    }
}

/// The method of a request path (`/package.Service/Method`).
pub(in crate::socket) fn find_method(path: &str) -> Option<&'static Method> {
    let name = path.strip_prefix(PACKAGE)?;
    METHODS.iter().find(|method| method.name == name)
}

const PACKAGE: &str = "/holdfast.v1.";
const ANY_GRANT: Requirement = Requirement::AnyGrant;

const fn operators(subject: &'static str) -> Requirement {
    Requirement::Operator(subject)
}

const fn keys(authorize: Authorize) -> Requirement {
    Requirement::KeyAccess(authorize)
}

const LEASES: Requirement = operators("leases");
const LOCKS: Requirement = operators("locks and elections");
const MEMBERS: Requirement = operators("the cluster's members");
const KEYRING: Requirement = operators("the keyring");
const CERTIFICATES: Requirement = operators("certificates");
const AUDIT: Requirement = operators("the audit log");
const BACKUPS: Requirement = operators("backups");
const POLICY: Requirement = operators("roles and identities");
const MONITORING: Requirement = operators("findings and alerts");
const APPROVALS: Requirement = operators("the approval of changes");
const ESCROW: Requirement = operators("escrow");
const READERS: Requirement = operators("the readers of a key");
const RETENTION: Requirement = operators("compaction and retention");

pub(super) const METHODS: &[Method] = &[
    row("Kv/Range", Route::Range, keys(authorize::range)),
    row("Kv/Put", Route::Write, keys(authorize::put)),
    row("Kv/Delete", Route::Write, keys(authorize::delete)),
    row("Kv/Transact", Route::Write, keys(authorize::transact)),
    row("Kv/History", Route::Read, keys(authorize::history)),
    row("Kv/Destroyed", Route::Read, keys(authorize::destroyed)),
    row("Kv/Diff", Route::Read, keys(authorize::diff)),
    row("Kv/RevisionAt", Route::Read, keys(authorize::revision_at)),
    row("Kv/Rollback", Route::Write, keys(authorize::rollback)),
    row("Kv/Approve", Route::Write, APPROVALS),
    row("Kv/PreviewApproval", Route::Read, APPROVALS),
    row("Kv/Check", Route::Read, operators("previews of changes")),
    row("Kv/Compact", Route::Write, RETENTION),
    row("Kv/SetRetention", Route::Write, RETENTION),
    row("Watch/Watch", Route::Watch, keys(authorize::watch)),
    row("Lease/Grant", Route::Write, LEASES),
    row("Lease/Revoke", Route::Write, LEASES),
    row("Lease/KeepAlive", Route::Stream, LEASES),
    row("Lease/TimeToLive", Route::Read, LEASES),
    row("Lease/List", Route::Read, LEASES),
    row("Lock/Acquire", Route::WriteAndWait, LOCKS),
    row("Lock/Release", Route::Write, LOCKS),
    row("Lock/Campaign", Route::WriteAndWait, LOCKS),
    row("Lock/Proclaim", Route::Write, LOCKS),
    row("Lock/Resign", Route::Write, LOCKS),
    row("Lock/Leader", Route::Read, LOCKS),
    row("Lock/Observe", Route::Stream, LOCKS),
    row("Cluster/Status", Route::ReadLocal, ANY_GRANT),
    row("Cluster/MemberList", Route::ReadLocal, ANY_GRANT),
    row("Cluster/CreateToken", Route::Write, MEMBERS),
    row("Cluster/Promote", Route::Write, MEMBERS),
    row("Cluster/Demote", Route::Write, MEMBERS),
    row("Cluster/Remove", Route::WriteAndWait, MEMBERS),
    row("Cluster/TransferLeader", Route::WriteAndWait, MEMBERS),
    row("Cluster/AuthorityStatus", Route::Read, MEMBERS),
    row("Cluster/ReplaceAuthority", Route::WriteAndWait, MEMBERS),
    row("Cluster/RetireAuthority", Route::Write, MEMBERS),
    row("Keyring/Status", Route::Read, KEYRING),
    row("Keyring/InitRecovery", Route::Write, KEYRING),
    row("Keyring/ChallengeRecovery", Route::Write, KEYRING),
    row("Keyring/VerifyRecovery", Route::Write, KEYRING),
    row("Keyring/Rotate", Route::WriteAndWait, KEYRING),
    row("Secrets/Put", Route::Write, keys(authorize::secret_put)),
    row(
        "Secrets/Transact",
        Route::Write,
        keys(authorize::secret_transact),
    ),
    row("Secrets/Reveal", Route::Reveal, keys(authorize::reveal)),
    row(
        "Secrets/RevealFolder",
        Route::Read,
        Requirement::Operator("reveals of whole folders"),
    ),
    row(
        "Secrets/ConfirmFolders",
        Route::Read,
        Requirement::Operator("reveals of whole folders"),
    ),
    row(
        "Secrets/FolderHistory",
        Route::Read,
        Requirement::Operator("histories of whole folders"),
    ),
    row("Secrets/Expiries", Route::Read, keys(authorize::expiries)),
    row("Secrets/KnownTo", Route::Read, AUDIT),
    row(
        "Secrets/Destroy",
        Route::Write,
        keys(authorize::secret_destroy),
    ),
    row("Secrets/ForgetHistory", Route::Write, RETENTION),
    row("Certificates/Import", Route::Write, CERTIFICATES),
    row("Certificates/Issue", Route::Write, CERTIFICATES),
    row("Certificates/Request", Route::Write, CERTIFICATES),
    row("Certificates/Renew", Route::Write, CERTIFICATES),
    row("Certificates/Rollback", Route::Write, CERTIFICATES),
    row("Certificates/Revoke", Route::Write, CERTIFICATES),
    row("Certificates/Check", Route::Read, CERTIFICATES),
    row("Audit/Tail", Route::Stream, AUDIT),
    row("Audit/Search", Route::Stream, AUDIT),
    row("Audit/Verify", Route::WriteAndWait, AUDIT),
    row("Backup/Create", Route::WriteAndWait, BACKUPS),
    row("Backup/List", Route::Read, BACKUPS),
    row("Backup/Verify", Route::WriteAndWait, BACKUPS),
    row("Backup/Fetch", Route::Stream, BACKUPS),
    row("Backup/Restore", Route::Stream, BACKUPS),
    row("Monitoring/Health", Route::ReadLocal, MONITORING),
    row("Monitoring/ListReceivers", Route::Read, MONITORING),
    row("Monitoring/TestAlert", Route::WriteAndWait, MONITORING),
    row("Access/RoleSet", Route::Write, POLICY),
    row("Access/RoleChange", Route::Write, POLICY),
    row("Access/RoleRemove", Route::Write, POLICY),
    row("Access/RoleList", Route::Read, POLICY),
    row("Access/GrantChange", Route::Write, POLICY),
    row("Access/GrantList", Route::Read, POLICY),
    row("Access/Check", Route::Read, POLICY),
    row("Access/IdentityIssue", Route::Write, POLICY),
    row("Access/IdentityRevoke", Route::Write, POLICY),
    row("Access/IdentityList", Route::Read, POLICY),
    row("Access/IdentityRenew", Route::Write, POLICY),
    row("Access/CertificateRevoke", Route::Write, POLICY),
    row("Access/TokenCreate", Route::Write, POLICY),
    row("Access/TokenList", Route::Read, POLICY),
    row("Access/TokenRevoke", Route::Write, POLICY),
    row("Access/IdentityAdmit", Route::Write, POLICY),
    row("Access/IdentityReject", Route::Write, POLICY),
    row("Access/SignOut", Route::Write, POLICY),
    row("Access/Enroll", Route::Write, POLICY),
    row("Access/Can", Route::Read, POLICY),
    row("Fleet/Report", Route::Write, keys(authorize::fleet_report)),
    row("Fleet/List", Route::Read, keys(authorize::fleet_list)),
    // The nodes name the readers that the agent may list, not those that its caller may.
    row("Fleet/Readers", Route::Read, READERS),
    row("Fleet/Forget", Route::Write, keys(authorize::fleet_forget)),
    row("LostKeys/Offer", Route::Write, keys(authorize::offer_key)),
    row(
        "Rotations/Advance",
        Route::Write,
        operators("rotations of passwords"),
    ),
    row(
        "Rotations/List",
        Route::Read,
        keys(authorize::rotation_list),
    ),
    row("Escrow/Find", Route::Read, ESCROW),
    row("Escrow/Report", Route::Read, ESCROW),
    row("Escrow/CheckIn", Route::Write, ESCROW),
    row("Fleet/Administrators", Route::Read, ANY_GRANT),
];

/// For joining nodes, which connect to a server directly.
#[cfg(test)]
const NOT_SERVED: &[&str] = &["Cluster/Join"];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_api_method_is_served_or_explicitly_excluded() {
        let all = holdfast_proto::descriptors::methods(holdfast_proto::DESCRIPTORS);
        let named = Vec::from_iter(
            all.iter()
                .filter_map(|method| method.strip_prefix("holdfast.v1.")),
        );
        let mut listed = Vec::from_iter(METHODS.iter().map(|method| method.name));
        listed.extend(NOT_SERVED);
        listed.sort();
        assert_eq!(named, listed);
        for method in NOT_SERVED {
            assert!(find_method(&format!("{PACKAGE}{method}")).is_none());
        }
        assert!(find_method("/holdfast.peer.v1.Node/Status").is_none());
    }

    #[test]
    fn methods_without_key_access_return_no_keys() {
        let open: Vec<_> = METHODS
            .iter()
            .filter(|method| matches!(method.requirement, Requirement::AnyGrant))
            .map(|method| method.name)
            .collect();
        assert_eq!(
            open,
            [
                "Cluster/Status",
                "Cluster/MemberList",
                "Fleet/Administrators",
            ]
        );
    }
}
