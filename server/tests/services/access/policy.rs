//! Changes, explanations and audit records of the policy.

use holdfast_client::{Capability, KeyRange, ReadError, Reason, RevealOptions, WriteError};
use holdfast_proto::v1::{self, audit_client::AuditClient, secrets_client::SecretsClient};

use super::{Credentials, allow};
use crate::{
    nodes::{Nodes, PATIENCE},
    secrets::with_keyring,
};

async fn records(nodes: &Nodes) -> Vec<v1::AuditRecord> {
    let mut audit = AuditClient::new(nodes.all[0].channel());
    let request = v1::AuditTailRequest::default();
    let mut stream = audit.tail(request).await.unwrap().into_inner();
    let mut records = Vec::new();
    while let Some(answer) = stream.message().await.unwrap() {
        records.extend(answer.records);
    }
    records
}

/// Waits for a record, because denials are recorded asynchronously.
async fn recorded(nodes: &Nodes, found: impl Fn(&v1::AuditRecord) -> bool) -> v1::AuditRecord {
    let deadline = std::time::Instant::now() + PATIENCE;
    loop {
        let records = records(nodes).await;
        if let Some(record) = records.iter().find(|record| found(record)) {
            return record.clone();
        }
        assert!(std::time::Instant::now() < deadline, "{records:?}");
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn the_last_administrator_cannot_be_removed() {
    let nodes = Nodes::one().await;
    let access = nodes.all[0].client().access();
    let refused = access.revoke("client/admin").await.unwrap_err();
    let is_last = |error: &WriteError| matches!(error, WriteError::Refused { reason, .. } if *reason == Reason::LastAdmin);
    assert!(is_last(&refused), "{refused:?}");
    let refused = access.change_grant("client/admin", &[], &["admin"]).await;
    assert!(is_last(&refused.unwrap_err()));
    Credentials::issue(&nodes, "second").await;
    let second = access.change_grant("client/second", &["admin"], &[]).await;
    second.unwrap();
    access.revoke("client/admin").await.unwrap();
    let refused = access.revoke("client/second").await.unwrap_err();
    assert!(is_last(&refused), "{refused:?}");
    nodes.shutdown().await;
}

#[tokio::test]
async fn can_returns_the_decision_and_its_rule() {
    let nodes = Nodes::one().await;
    let credentials = Credentials::issue(&nodes, "bob").await;
    let rules = ["allow read,reveal+reason:app/", "deny read:app/keys/"];
    allow(&nodes, "bob", &rules).await;
    let node = &nodes.all[0];
    let (admin, bob) = (node.client().access(), credentials.client(node).access());
    let under = |prefix: &str| Some(KeyRange::prefix(prefix.as_bytes()));
    let key = |key: &str| Some(KeyRange::single(&key.try_into().unwrap()));
    for access in [&admin, &bob] {
        let can = |what, range| access.can("client/bob", what, range);
        let read = can(Capability::Read, key("app/x")).await.unwrap();
        assert!(read.allowed);
        let by = read.by.unwrap().to_string();
        assert_eq!(by, "rule 1 of role of-bob (allow read,reveal+reason:app/)");
        let denied = can(Capability::Read, key("app/keys/x")).await.unwrap();
        assert!(!denied.allowed);
        let by = denied.by.unwrap().to_string();
        assert_eq!(by, "rule 2 of role of-bob (deny read:app/keys/)");
        assert!(!can(Capability::Read, under("app/")).await.unwrap().allowed);
        let nothing = can(Capability::Write, key("app/x")).await.unwrap();
        assert!(!nothing.allowed && nothing.by.is_none());
        let reveal = can(Capability::Reveal, key("app/x")).await.unwrap();
        assert!(reveal.allowed && reveal.reason_required);
        assert!(!can(Capability::AdminAudit, None).await.unwrap().allowed);
    }
    let of_others = bob.can("client/admin", Capability::Read, key("a")).await;
    assert!(
        matches!(of_others, Err(ReadError::Denied { .. })),
        "{of_others:?}"
    );
    nodes.shutdown().await;
}

#[tokio::test]
async fn a_reveal_needs_a_right_and_a_reason_and_is_audited() {
    let nodes = Nodes::one().await;
    let admin = with_keyring(&nodes).await;
    admin
        .secrets()
        .put("app/s", "hidden".to_owned())
        .await
        .unwrap();
    let credentials = Credentials::issue(&nodes, "bob").await;
    let bob = credentials.client(&nodes.all[0]).secrets();
    allow(&nodes, "bob", &["allow read:"]).await;
    let denied = bob.reveal("app/s").await.unwrap_err();
    assert!(matches!(denied, ReadError::Denied { .. }), "{denied:?}");
    let denial = recorded(&nodes, |record| {
        record.identity == "client/bob" && record.decision() == v1::AuditDecision::Denied
    });
    let denial = denial.await;
    assert_eq!(denial.act, "holdfast.v1.Secrets/Reveal");
    assert!(
        denial.rule.contains("client/bob may not reveal"),
        "{denial:?}"
    );
    allow(&nodes, "bob", &["allow reveal+reason:app/"]).await;
    let asked = bob.reveal("app/s").await.unwrap_err();
    let wants_reason = matches!(
        &asked,
        ReadError::Refused { reason, .. } if *reason == Reason::ReasonRequired
    );
    assert!(wants_reason, "{asked:?}");
    let options = RevealOptions {
        reason: "ticket 7".to_owned(),
        ..RevealOptions::default()
    };
    let revealed = bob.reveal_with("app/s", options).await.unwrap();
    assert_eq!(revealed.secret.text().unwrap(), "hidden");
    let allowed = recorded(&nodes, |record| record.reason == "ticket 7").await;
    assert_eq!(
        allowed.rule,
        "rule 1 of role of-bob (allow reveal+reason:app/)"
    );
    nodes.shutdown().await;
}

#[tokio::test]
async fn policy_changes_are_audited_with_their_rule() {
    let nodes = Nodes::one().await;
    Credentials::issue(&nodes, "bob").await;
    allow(&nodes, "bob", &["allow read:app/", "deny read:app/keys/"]).await;
    let access = nodes.all[0].client().access();
    access.revoke("client/bob").await.unwrap();
    for (act, target) in [
        ("IdentityIssue", "a certificate for client/bob"),
        (
            "RoleSet",
            "role of-bob: allow read:app/; deny read:app/keys/",
        ),
        ("GrantChange", "client/bob: +of-bob"),
        ("IdentityRevoke", "client/bob"),
    ] {
        let record = recorded(&nodes, |record| {
            record.act == format!("holdfast.v1.Access/{act}")
        })
        .await;
        assert_eq!(record.target, target.as_bytes(), "{record:?}");
        assert_eq!(record.rule, "rule 1 of role admin (allow admin:*)");
        assert_eq!(record.identity, "client/embedded");
    }
    nodes.shutdown().await;
}

#[tokio::test]
async fn a_certificate_needs_proof_of_the_key_and_a_valid_name() {
    let nodes = Nodes::one().await;
    let access = nodes.all[0].client().access();
    let key = holdfast_server::internal::identity::NodeKey::generate().unwrap();
    let request = key.certificate_request().unwrap();
    let mut tampered = request.clone();
    *tampered.last_mut().unwrap() ^= 1;
    assert!(access.issue("bob", tampered, None).await.is_err());
    for name in ["", "a/b", "embedded", "etcd-plaintext"] {
        let refused = access.issue(name, request.clone(), None).await;
        assert!(refused.is_err(), "{name:?} was issued");
    }
    let day = std::time::Duration::from_secs(24 * 60 * 60);
    let issued = access
        .issue("bob", request.clone(), Some(day))
        .await
        .unwrap();
    let identity =
        holdfast_server::internal::identity::Identity::from_certificate(&issued.certificate)
            .unwrap();
    assert_eq!(identity.to_string(), "client/bob");
    let too_long = access.issue("eve", request, Some(4_000 * day)).await;
    assert!(too_long.is_err());
    let known = access.identities().await.unwrap();
    assert_eq!(known.len(), 1);
    assert_eq!(known[0].expires_at, Some(issued.expires_at));
    nodes.shutdown().await;
}

#[tokio::test]
async fn a_folder_reveals_and_records_only_what_needs_no_further_decision() {
    let nodes = Nodes::one().await;
    let admin = with_keyring(&nodes).await.secrets();
    let names = ["a", "b", "denied", "guarded", "layered", "layered@node:n1"];
    for name in names.iter().chain(&["deeper/a"]) {
        admin
            .put(format!("app/{name}"), format!("{name}!"))
            .await
            .unwrap();
    }
    for key in ["large/a", "large/b"] {
        admin.put(key, vec![0_u8; 600_000]).await.unwrap();
    }
    let credentials = Credentials::issue(&nodes, "bob").await;
    let rules = [
        "allow read,reveal:app/",
        "allow read,reveal:large/",
        "deny reveal:app/denied",
        "allow reveal+reason:app/guarded",
    ];
    allow(&nodes, "bob", &rules).await;
    let mut bob = SecretsClient::new(credentials.channel(&nodes.all[0]));
    let mut reveal = async |folder: &'static str| {
        let request = v1::RevealFolderRequest {
            folder: folder.into(),
            generated_reason: folder.to_owned(),
        };
        bob.reveal_folder(request)
            .await
            .map(tonic::Response::into_inner)
    };

    let folder = reveal("app/").await.unwrap();
    assert_eq!(folder.range.unwrap().entries.len(), names.len());
    let plaintexts: Vec<_> = folder.secrets.into_iter().map(|it| it.plaintext).collect();
    assert_eq!(plaintexts, ["a!", "b!"]);
    let recorded = records(&nodes)
        .await
        .into_iter()
        .filter(|it| it.reason == "app/");
    assert_eq!(
        recorded.map(|it| it.target).collect::<Vec<_>>(),
        ["app/a", "app/b"]
    );
    assert_eq!(reveal("large/").await.unwrap().secrets.len(), 1);
    for (folder, code) in [
        ("other/", tonic::Code::PermissionDenied),
        ("", tonic::Code::InvalidArgument),
    ] {
        assert_eq!(reveal(folder).await.err().map(|it| it.code()), Some(code));
    }

    // A copy is confirmed only if it is current, and its secrets could be revealed.
    let entries = reveal("app/").await.unwrap().range.unwrap().entries;
    let digests = entries
        .iter()
        .map(|it| holdfast_proto::revert::version_digest(&it.key, it.modified, it.at_ms));
    let digest = digests.fold(0, u64::wrapping_add);
    let copy = |folder: &'static str, digest, key: &str| v1::FolderCopy {
        folder: folder.into(),
        digest,
        secrets: Vec::from_iter(
            entries
                .iter()
                .position(|it| it.key == key)
                .map(|index| index as u32),
        ),
        ..v1::FolderCopy::default()
    };
    let copies = vec![
        copy("app/", digest, "app/a"),
        copy("app/", !digest, "app/a"),
        copy("app/", digest, "app/denied"),
        copy("app/", digest, "app/guarded"),
        copy("other/", 0, ""),
    ];
    let confirmed = bob
        .confirm_folders(v1::ConfirmFoldersRequest { copies })
        .await
        .unwrap()
        .into_inner();
    let unchanged: Vec<_> = confirmed
        .confirmations
        .iter()
        .map(|it| it.unchanged)
        .collect();
    assert_eq!(unchanged, [true, false, false, false, false]);
    let history = bob
        .folder_history(v1::FolderHistoryRequest {
            folder: "other/".into(),
        })
        .await;
    assert_eq!(history.unwrap_err().code(), tonic::Code::PermissionDenied);
    nodes.shutdown().await;
}
