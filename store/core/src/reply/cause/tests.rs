use std::fmt::Write as _;

use super::*;

/// `released.txt` has what 0.2.2 stores. A new cause adds a line to it, and no other line may change.
#[test]
fn each_refusal_is_stored_with_the_bytes_of_the_releases() {
    let key = Key::try_from("a/b").unwrap();
    let lease = LeaseId::new(255).unwrap();
    let revision = Revision::new(7).unwrap();
    let rule: Rule = "allow read:a/".parse().unwrap();
    let [n1, n2]: [NodeName; 2] = ["n1", "n2"].map(|name| name.parse().unwrap());
    let causes = [
        Cause::RoleExists("client/ann"),
        Cause::RoleMissing("client/ann"),
        Cause::RoleBuiltIn("client/ann"),
        Cause::RoleGranted("client/ann", "ops"),
        Cause::RoleInToken("client/ann", 11),
        Cause::RuleMissing(&rule),
        Cause::LastRule,
        Cause::TooManyRules,
        Cause::GrantToRevoked("client/ann"),
        Cause::LastAdmin,
        Cause::TooManyRoles(21),
        Cause::TooManyRolesOfIdentity(21),
        Cause::TooManyGrants(21),
        Cause::TooManyIdentities(21),
        Cause::TooManyUsableTokens(21),
        Cause::TooManyRivals(21),
        Cause::TooManyWaitingMachines(21),
        Cause::TooManyRevoked,
        Cause::CertificateMissing("client/ann"),
        Cause::IssueToRevoked("client/ann"),
        Cause::IssueToLocal("client/ann"),
        Cause::KeyRevoked,
        Cause::EnrolmentUnknown,
        Cause::EnrolmentRevoked,
        Cause::EnrolmentExpired,
        Cause::EnrolmentForConsole,
        Cause::EnrolmentUsedUp,
        Cause::EnrolmentForOther("client/ann", "ops"),
        Cause::EnrolmentOfRevoked("client/ann"),
        Cause::EnrolmentIdMissing,
        Cause::IdentityExists("client/ann"),
        Cause::WaitingTokenRevoked,
        Cause::NotWaiting("client/ann"),
        Cause::NoSignInToken,
        Cause::SignInMalformed,
        Cause::SignInRoleDenied("client/ann"),
        Cause::SignInOfRevoked("client/ann"),
        Cause::SignInOfOther("client/ann"),
        Cause::SignInHasRoles("client/ann"),
        Cause::SignInOvertaken("client/ann"),
        Cause::SignInWithPolicy("client/ann"),
        Cause::PolicyForSignIn(11, "client/ann"),
        Cause::ReservedForSignIn("client/ann"),
        Cause::MemberNotRemoved(NodeId(3)),
        Cause::CaOutdated,
        Cause::CaExists(11),
        Cause::CaMissing(11),
        Cause::CaNotRequested(11),
        Cause::CaLacksMajority(21, 22, 11, 12),
        Cause::CaRotating("client/ann"),
        Cause::CaRotatingAfterRemoval(NodeId(3), "client/ann"),
        Cause::NoKeyringForSecrets,
        Cause::SharesUnverified,
        Cause::EpochOutOfOrder(11, 12),
        Cause::EpochForOtherRecovery,
        Cause::EpochLacksPrevious,
        Cause::TooManyEpochs(11),
        Cause::EpochForOtherMembers,
        Cause::WrapOfOldEpoch(11, 12),
        Cause::WrapForOtherKey(NodeId(3)),
        Cause::NoKeyringForEpoch,
        Cause::UnknownCommand,
        Cause::KeyForWitness(NodeId(3)),
        Cause::NoSecretAt(&key, revision),
        Cause::NoSecret(&key),
        Cause::RecoveryExists,
        Cause::RecoveryOfOtherSet,
        Cause::NoRecoveryToReplace,
        Cause::NoRecoveryToVerify,
        Cause::SharesOfOtherRecovery,
        Cause::SealMissing(&key),
        Cause::SealOfPlainValue(&key),
        Cause::SealOutdated(&key, 11, 12, 13, 14),
        Cause::RewrapForOldEpoch(11, 12),
        Cause::LeaseTtl(11),
        Cause::LeaseExists(lease),
        Cause::TooManyLeases(21, 22),
        Cause::LeaseMissing(lease),
        Cause::LeaseFull(lease, 21, 22),
        Cause::ExpiryOfOldTerm(11, 12),
        Cause::ClusterExists("client/ann"),
        Cause::MemberNameTaken(NodeId(3), &n1),
        Cause::TooManyMembers(21),
        Cause::WitnessChange(&n1),
        Cause::LastMember,
        Cause::OnlyWitnesses,
        Cause::MemberRemoved(NodeId(3)),
        Cause::MemberMissing(NodeId(3)),
        Cause::VersionUnknown(&n1),
        Cause::TimeNeedsVersion,
        Cause::AnchorOutOfOrder(NodeId(3), 11, 12),
        Cause::TokenTtl(11),
        Cause::TokenExists,
        Cause::TooManyTokens(21),
        Cause::TokenUnknown,
        Cause::TokenExpired,
        Cause::TokenForOther(&n1, &n2),
        Cause::TooManyRetentions(11),
        Cause::CompactedAlready(11, 12),
        Cause::CompactionOfFuture(11, 12),
        Cause::ReadOfCompacted(11, 12),
        Cause::ReadOfFuture(11, 12),
        Cause::TooManySessions(21, 22),
        Cause::TooManyRequests(11, 12),
        Cause::RequestForgotten(11),
        Cause::StateFull(11, 12),
        Cause::GuardOutdated,
        Cause::ExpectedOfRange,
        Cause::KeyAbsent(&key, 11),
        Cause::KeyExists(&key, 11),
        Cause::KeyChanged(&key, 11, 12),
        Cause::NothingToKeep(&key),
        Cause::PlainOverSecret(&key),
        Cause::SecretKept(&key),
        Cause::DuplicateKey(&key),
        Cause::ReplyTooLarge(11, 12),
        Cause::TooMuchWork(21, 22),
    ];
    assert_eq!(
        causes.len(),
        include_str!("../cause.rs").matches("#[error(").count()
    );
    let mut stored = String::new();
    for refusal in causes.map(Refusal::from) {
        let Refusal {
            reason,
            message,
            key,
            found,
            expected,
            limit,
            ..
        } = refusal;
        let key = key.map(|key| key.to_string()).unwrap_or_default();
        writeln!(
            stored,
            "{reason:?}|{key}|{found}|{expected}|{limit}|{message}"
        )
        .unwrap();
    }
    let released = include_str!("released.txt");
    for (stored, released) in stored.lines().zip(released.lines()) {
        assert_eq!(stored, released);
    }
    assert_eq!(stored.lines().count(), released.lines().count(), "{stored}");
}

#[test]
fn a_refusal_from_the_disk_is_equal_and_shown_as_it_was_stored() {
    let refusal = Refusal::from(Cause::TokenExpired);
    let wire = holdfast_proto::log::v1::Refusal::from(refusal.clone());
    let loaded = Refusal::try_from(wire).unwrap();
    assert_eq!(loaded, refusal);
    assert!(refusal.to_string().starts_with("the token has expired; "));
    assert!(loaded.to_string().starts_with("the token ran out; "));
}
