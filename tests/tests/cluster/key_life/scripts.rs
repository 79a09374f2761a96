//! Short histories, each of which fails without the rules that it names.

use super::{
    child,
    history::{
        History,
        Kind::{self, ImportedCertificate, IssuedCertificate, NamedKey},
        Step::{
            self, Archive, BackUp, Discard, Encrypt, FollowAdvice, Forget, Job, Outage, PassDays,
            Restore, RestoreVersions, Resume, Retire, Revoke, RollBack, Rotate, Seal, Start, Stop,
        },
        WITHOUT_CACHE,
    },
};

/// Creates the key and starts service 0 first, and follows the advice at the end.
fn run(kinds: &[Kind], steps: &[Step]) {
    child::run_all(kinds.iter().map(|&kind| History {
        seed: None,
        kind,
        steps: [&[Rotate, Start(0)], steps, &[FollowAdvice]].concat(),
    }));
}

#[test]
#[ignore = "ci: needs libfaketime"]
fn a_new_version_waits_for_stopped_holders_unless_they_are_silent_and_have_no_cache() {
    let short_job = [Job(1), Rotate, Start(1)];
    let stopped = [
        Stop(0),
        Rotate,
        Rotate,
        Encrypt(1),
        Outage,
        Start(0),
        Resume,
    ];
    let silent = [
        Start(WITHOUT_CACHE),
        Stop(WITHOUT_CACHE),
        Rotate,
        PassDays(1),
    ];
    run(
        &[NamedKey, IssuedCertificate],
        &[&short_job[..], &stopped, &silent].concat(),
    );
}

#[test]
#[ignore = "ci: needs libfaketime and openssl"]
fn a_rollback_waits_for_a_holder_that_never_had_the_version() {
    run(
        &[ImportedCertificate],
        &[Stop(0), Rotate, Rotate, RollBack(0), Encrypt(1)],
    );
}

#[test]
#[ignore = "ci: needs libfaketime"]
fn a_retired_version_that_has_encrypted_in_an_outage_survives_an_earlier_discard_and_a_restore() {
    let retired = [Start(1), Forget(0), Forget(1), Rotate, Retire(0), BackUp];
    let discarded = [Outage, Encrypt(0), Discard];
    let returned = [Outage, Job(1), FollowAdvice, Restore];
    run(
        &[NamedKey, IssuedCertificate],
        &[&retired[..], &discarded, &returned].concat(),
    );
}

#[test]
#[ignore = "ci: needs libfaketime and openssl"]
fn new_data_gets_a_new_version_after_a_restore() {
    run(
        &Kind::ALL,
        &[BackUp, Rotate, Encrypt(0), Retire(0), Restore],
    );
}

#[test]
#[ignore = "ci: needs libfaketime"]
fn a_new_version_follows_a_discard_and_is_reported_while_it_waits() {
    run(
        &[NamedKey, IssuedCertificate],
        &[Start(1), BackUp, Forget(1), Rotate, Restore, Discard],
    );
}

#[test]
#[ignore = "ci: needs libfaketime"]
fn a_new_version_follows_the_return_from_a_newer_backup() {
    run(
        &[NamedKey, IssuedCertificate],
        &[BackUp, Forget(0), Rotate, Archive, Restore, RestoreVersions],
    );
}

#[test]
#[ignore = "ci: needs libfaketime"]
fn a_job_that_only_encrypts_reports_a_retired_version_and_a_lost_certificate() {
    run(
        &[IssuedCertificate],
        &[
            Seal,
            Forget(0),
            Rotate,
            Retire(0),
            Outage,
            Seal,
            Resume,
            Seal,
            Restore,
        ],
    );
}

#[test]
#[ignore = "ci: needs libfaketime"]
fn a_key_that_is_created_again_leaves_room_for_the_lost_one() {
    run(&[NamedKey], &[Encrypt(0), Stop(0), Restore, Rotate]);
}

#[test]
#[ignore = "ci: needs libfaketime"]
fn a_revoked_holder_also_refuses_during_an_outage() {
    run(
        &[NamedKey, IssuedCertificate],
        &[Encrypt(1), Revoke(1), Outage],
    );
}
