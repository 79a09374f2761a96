//! What is recorded for each method of the API. A test fails for a method that is in no list.

use bytes::Bytes;
use holdfast_proto::{KeyRange, access::Rule, etcd::etcdserverpb as etcd, v1};
use prost::Message;

use super::Entry;

/// How calls of a method are recorded.
#[derive(Clone, Copy)]
pub(crate) enum Class {
    /// Recorded before the service sees the request, or refused.
    Admin(Act),
    /// Recorded if possible. The method must work while the log cannot be written.
    BestEffort(&'static str),
    /// Not recorded here: it is in the Raft log, it changes nothing, or its service records the details.
    Other,
}

/// An administrative method, and how a record describes its request.
#[derive(Clone, Copy)]
pub(crate) struct Act {
    /// The method's full name.
    pub(crate) name: &'static str,
    tell: fn(Entry, Bytes) -> Entry,
}

impl Class {
    /// Returns the class of the method at an HTTP path.
    pub(crate) fn of(path: &str) -> Self {
        let Some(name) = path.strip_prefix('/') else {
            return Self::Other;
        };
        if let Some(act) = ADMIN.iter().find(|act| act.name == name) {
            return Self::Admin(*act);
        }
        match BEST_EFFORT.iter().find(|noted| **noted == name) {
            Some(noted) => Self::BestEffort(noted),
            None => Self::Other,
        }
    }
}

impl Act {
    /// The act that describes a refused request of the method at an HTTP path.
    pub(super) fn describing(path: &str) -> Option<Self> {
        let name = path.strip_prefix('/')?;
        ADMIN
            .iter()
            .chain(DESCRIBED)
            .find(|act| act.name == name)
            .copied()
    }

    /// Adds a description of the request, a single gRPC message, to an entry.
    pub(super) fn tell(&self, entry: Entry, message: Bytes) -> Entry {
        (self.tell)(entry, message)
    }
}

/// An administrative method with this request type. Requests that cannot be decoded have no description.
macro_rules! act {
    ($name:literal, $message:ty, |$entry:ident, $request:ident| $told:expr) => {
        Act {
            name: $name,
            tell: |$entry, message| match <$message>::decode(message) {
                Ok($request) => $told,
                Err(_) => $entry,
            },
        }
    };
}

/// Recorded before the service sees the request.
const ADMIN: &[Act] = &[
    act!("holdfast.v1.Kv/Compact", v1::CompactRequest, |entry, it| {
        entry
            .target("history before this revision")
            .revision(it.revision)
            .request(it.request.as_ref())
    }),
    act!(
        "holdfast.v1.Kv/SetRetention",
        v1::SetRetentionRequest,
        |entry, it| entry.target(it.prefix).request(it.request.as_ref())
    ),
    act!(
        "holdfast.v1.Cluster/CreateToken",
        v1::CreateTokenRequest,
        |entry, it| {
            let name = match it.name.as_str() {
                "" => "any name",
                name => name,
            };
            entry
                .target(format!("a token for a new node of {name}"))
                .request(it.request.as_ref())
        }
    ),
    act!(
        "holdfast.v1.Cluster/Promote",
        v1::PromoteRequest,
        |entry, it| entry
            .target(format!("member {}", it.id))
            .request(it.request.as_ref())
    ),
    act!(
        "holdfast.v1.Cluster/Demote",
        v1::DemoteRequest,
        |entry, it| entry
            .target(format!("member {}", it.id))
            .request(it.request.as_ref())
    ),
    act!(
        "holdfast.v1.Cluster/Remove",
        v1::RemoveRequest,
        |entry, it| {
            let why = match it.compromised {
                true => ", compromised",
                false => "",
            };
            entry
                .target(format!("member {}{why}", it.id))
                .request(it.request.as_ref())
        }
    ),
    act!(
        "holdfast.v1.Cluster/TransferLeader",
        v1::TransferLeaderRequest,
        |entry, it| match it.to {
            0 => entry.target("to whoever is most up to date"),
            to => entry.target(format!("to member {to}")),
        }
    ),
    act!(
        "holdfast.v1.Cluster/ReplaceAuthority",
        v1::ReplaceAuthorityRequest,
        |entry, it| entry.target("the cluster CA").request(it.request.as_ref())
    ),
    act!(
        "holdfast.v1.Cluster/RetireAuthority",
        v1::RetireAuthorityRequest,
        |entry, it| entry
            .target(format!("the CA before generation {}", it.generation))
            .request(it.request.as_ref())
    ),
    act!(
        "holdfast.v1.Keyring/InitRecovery",
        v1::InitRecoveryRequest,
        |entry, it| entry
            .target(format!("{} of {} shares", it.threshold, it.shares))
            .request(it.request.as_ref())
    ),
    act!(
        "holdfast.v1.Keyring/ChallengeRecovery",
        v1::ChallengeRecoveryRequest,
        |entry, _it| entry
    ),
    act!(
        "holdfast.v1.Keyring/VerifyRecovery",
        v1::VerifyRecoveryRequest,
        |entry, it| entry.request(it.request.as_ref())
    ),
    act!(
        "holdfast.v1.Keyring/Rotate",
        v1::RotateRequest,
        |entry, it| { entry.request(it.request.as_ref()).reason(it.reason) }
    ),
    act!(
        "holdfast.v1.Backup/Create",
        v1::CreateBackupRequest,
        |entry, it| match it.member {
            0 => entry.target("a backup, here"),
            member => entry.target(format!("a backup, at member {member}")),
        }
    ),
    act!(
        "holdfast.v1.Backup/Verify",
        v1::VerifyBackupRequest,
        |entry, it| match it.drill {
            true => entry.target(format!("{}, as a drill", it.name)),
            false => entry.target(it.name),
        }
    ),
    act!(
        "holdfast.v1.Backup/Fetch",
        v1::FetchBackupRequest,
        |entry, it| entry.target(it.name)
    ),
    act!(
        "holdfast.v1.Access/RoleSet",
        v1::RoleSetRequest,
        |entry, it| entry
            .target(it.role.as_ref().map_or_else(String::new, describe_role))
            .request(it.request.as_ref())
    ),
    act!(
        "holdfast.v1.Access/RoleRemove",
        v1::RoleRemoveRequest,
        |entry, it| entry
            .target(format!("role {}", it.name))
            .request(it.request.as_ref())
    ),
    act!(
        "holdfast.v1.Access/GrantChange",
        v1::GrantChangeRequest,
        |entry, it| entry
            .target(describe_grant(&it))
            .request(it.request.as_ref())
    ),
    act!(
        "holdfast.v1.Access/IdentityIssue",
        v1::IdentityIssueRequest,
        |entry, it| entry
            .target(format!("a certificate for client/{}", it.name))
            .request(it.request.as_ref())
    ),
    act!(
        "holdfast.v1.Access/IdentityRevoke",
        v1::IdentityRevokeRequest,
        |entry, it| entry.target(it.identity).request(it.request.as_ref())
    ),
    act!(
        "holdfast.v1.Access/CertificateRevoke",
        v1::CertificateRevokeRequest,
        |entry, it| entry
            .target(match it.id {
                0 => format!("{}: all certificates", it.identity),
                id => format!("{}: certificate {id:016x}", it.identity),
            })
            .request(it.request.as_ref())
    ),
    act!(
        "holdfast.v1.Access/TokenCreate",
        v1::TokenCreateRequest,
        |entry, it| {
            let token = it.token.unwrap_or_default();
            let (uses, name, roles) = (token.uses, token.name, token.roles.join(", "));
            entry.target(format!(
                "a token for {uses} of {name} with the roles {roles}"
            ))
        }
    ),
    act!(
        "holdfast.v1.Access/TokenRevoke",
        v1::TokenRevokeRequest,
        |entry, it| entry
            .target(format!("token {:016x}", it.id))
            .request(it.request.as_ref())
    ),
    act!(
        "etcdserverpb.KV/Compact",
        etcd::CompactionRequest,
        |entry, it| entry.target(format!("history before revision {}", it.revision))
    ),
    act!(
        "etcdserverpb.Maintenance/MoveLeader",
        etcd::MoveLeaderRequest,
        |entry, it| entry.target(format!("to member {}", it.target_id))
    ),
    act!(
        "etcdserverpb.Maintenance/Snapshot",
        etcd::SnapshotRequest,
        |entry, _it| entry.target("the whole state, with encrypted secrets")
    ),
];

/// Their services record them, but never see a caller who has no right to use them at all.
const DESCRIBED: &[Act] = &[
    act!(
        "holdfast.v1.Secrets/Reveal",
        v1::RevealRequest,
        |entry, it| entry.target(it.key).reason(it.reason)
    ),
    act!(
        "holdfast.v1.Secrets/RevealFolder",
        v1::RevealFolderRequest,
        |entry, it| entry.target(it.folder).reason(it.generated_reason)
    ),
    act!(
        "holdfast.v1.Secrets/Put",
        v1::SecretPutRequest,
        |entry, it| entry.target(it.key)
    ),
    act!(
        "holdfast.v1.Secrets/Transact",
        v1::SecretTransactRequest,
        |entry, it| entry.target(
            it.secrets
                .first()
                .map(|first| first.key.clone())
                .unwrap_or_default()
        )
    ),
    act!(
        "holdfast.v1.Secrets/Destroy",
        v1::SecretDestroyRequest,
        |entry, it| entry.target(it.key)
    ),
    act!("holdfast.v1.Kv/Approve", v1::ApproveRequest, |entry, it| {
        entry.target(it.key).reason(it.emergency)
    }),
    act!("holdfast.v1.Kv/Range", v1::RangeRequest, |entry, it| entry
        .target(start(it.range))),
    act!("holdfast.v1.Kv/Put", v1::PutRequest, |entry, it| entry
        .target(it.key)),
    act!("holdfast.v1.Kv/Delete", v1::DeleteRequest, |entry, it| {
        entry.target(start(it.range))
    }),
    act!("holdfast.v1.Kv/History", v1::HistoryRequest, |entry, it| {
        entry.target(it.key)
    }),
    act!("holdfast.v1.Kv/Diff", v1::DiffRequest, |entry, it| entry
        .target(start(it.range))),
    act!(
        "holdfast.v1.Kv/Rollback",
        v1::RollbackRequest,
        |entry, it| entry.target(start(it.range))
    ),
    act!("etcdserverpb.KV/Range", etcd::RangeRequest, |entry, it| {
        entry.target(it.key)
    }),
    act!("etcdserverpb.KV/Put", etcd::PutRequest, |entry, it| entry
        .target(it.key)),
    act!(
        "etcdserverpb.KV/DeleteRange",
        etcd::DeleteRangeRequest,
        |entry, it| entry.target(it.key)
    ),
];

fn start(range: Option<v1::KeyRange>) -> Bytes {
    range.map_or_else(Bytes::new, |range| KeyRange::from(range).start().clone())
}

/// Formats a role with its rules.
fn describe_role(role: &v1::AccessRole) -> String {
    let rules = role.rules.iter().map(|rule| {
        let rule = Rule::try_from(rule.clone());
        rule.map_or_else(|_| "invalid rule".to_owned(), |rule| rule.to_string())
    });
    let rules: Vec<String> = rules.collect();
    format!("role {}: {}", role.name, rules.join("; "))
}

fn describe_grant(change: &v1::GrantChangeRequest) -> String {
    let add = change.add.iter().map(|role| format!(" +{role}"));
    let remove = change.remove.iter().map(|role| format!(" -{role}"));
    let changes: String = add.chain(remove).collect();
    format!("{}:{changes}", change.identity)
}

/// Recorded if possible.
const BEST_EFFORT: &[&str] = &[
    "holdfast.v1.Audit/Tail",
    "holdfast.v1.Audit/Search",
    "holdfast.v1.Audit/Verify",
    "holdfast.peer.v1.Node/AuthorityKey",
];

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_proto::descriptors;

    /// Recorded by their services, which know the details.
    const BY_THEIR_SERVICE: &[&str] = &[
        "holdfast.v1.Access/Enroll",
        "holdfast.v1.Access/IdentityRenew",
        "holdfast.v1.Backup/Restore",
        "holdfast.v1.Cluster/Join",
        "holdfast.v1.Kv/Approve",
        "holdfast.v1.Secrets/",
        "holdfast.v1.Certificates/",
    ];

    /// Reads of plaintext values, writes that are in the Raft log, and messages between nodes.
    const NOT_RECORDED: &[&str] = &[
        "holdfast.v1.Kv/Range",
        "holdfast.v1.Kv/Put",
        "holdfast.v1.Kv/Delete",
        "holdfast.v1.Kv/Transact",
        "holdfast.v1.Kv/History",
        "holdfast.v1.Kv/Diff",
        "holdfast.v1.Kv/Check",
        "holdfast.v1.Kv/Rollback",
        "holdfast.v1.Watch/",
        "holdfast.v1.Lease/",
        "holdfast.v1.Lock/",
        "holdfast.v1.Monitoring/",
        "holdfast.peer.v1.Node/TestAlert",
        "holdfast.v1.Cluster/Status",
        "holdfast.v1.Cluster/MemberList",
        "holdfast.v1.Cluster/AuthorityStatus",
        "holdfast.v1.Keyring/Status",
        "holdfast.v1.Backup/List",
        "holdfast.v1.Access/RoleList",
        "holdfast.v1.Access/GrantList",
        "holdfast.v1.Access/IdentityList",
        "holdfast.v1.Access/TokenList",
        "holdfast.v1.Access/Depositors",
        "holdfast.v1.Access/Can",
        "holdfast.v1.Fleet/",
        "holdfast.peer.v1.",
    ];

    #[test]
    fn every_method_is_recorded_or_exempt() {
        for name in descriptors::methods(holdfast_proto::DESCRIPTORS) {
            let is_recorded = !matches!(Class::of(&format!("/{name}")), Class::Other);
            let stands_in = |list: &[&str]| list.iter().any(|listed| name.starts_with(listed));
            assert!(
                is_recorded || stands_in(BY_THEIR_SERVICE) || stands_in(NOT_RECORDED),
                "{name} is in no list of audit/acts.rs: is it an administrative method?"
            );
        }
    }

    #[test]
    fn every_listed_method_exists() {
        let ours = descriptors::methods(holdfast_proto::DESCRIPTORS);
        let etcds = descriptors::methods(holdfast_proto::etcd::DESCRIPTORS);
        let all = || ours.iter().chain(&etcds);
        let listed = ADMIN.iter().map(|act| act.name);
        for name in listed.chain(BEST_EFFORT.iter().copied()) {
            assert!(all().any(|known| known == name), "{name}");
        }
    }

    #[test]
    fn a_record_describes_the_request() {
        let request = v1::RemoveRequest {
            id: 3,
            compromised: false,
            request: Some(v1::RequestId {
                session: vec![7; 16].into(),
                sequence: 9,
                first_incomplete: 1,
            }),
        };
        let Class::Admin(act) = Class::of("/holdfast.v1.Cluster/Remove") else {
            panic!("removing a member is an admin act");
        };
        let message = Bytes::from(request.encode_to_vec());
        let told = act.tell(Entry::by("client/admin", act.name), message);
        let record = told.into_record(77);
        assert_eq!(&record.target[..], b"member 3");
        assert_eq!(record.request, format!("{}:9", "07".repeat(16)));
        assert_eq!(record.at_ms, 77);
    }
}
