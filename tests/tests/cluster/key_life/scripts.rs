//! Short histories, each of which fails without one rule.

use super::{
    child,
    history::{
        History,
        Kind::{self, ImportedCertificate, IssuedCertificate, NamedKey},
        Step::{
            self, BackUp, Encrypt, FollowAdvice, Forget, Job, Outage, PassDays, Restore, Retire,
            Revoke, RollBack, Rotate, Start, Stop,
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
fn a_new_version_waits_for_a_stopped_holder() {
    run(
        &[NamedKey, IssuedCertificate],
        &[
            Start(1),
            Stop(0),
            Rotate,
            Rotate,
            Encrypt(1),
            Outage,
            Start(0),
        ],
    );
}

#[test]
#[ignore = "ci: needs libfaketime"]
fn a_new_version_waits_for_the_cache_of_a_short_job() {
    run(&[NamedKey, IssuedCertificate], &[Job(1), Rotate]);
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
fn a_silent_holder_without_a_cache_delays_no_version() {
    run(
        &[NamedKey, IssuedCertificate],
        &[
            Start(WITHOUT_CACHE),
            Stop(WITHOUT_CACHE),
            Rotate,
            PassDays(1),
        ],
    );
}

#[test]
#[ignore = "ci: needs libfaketime"]
fn a_retired_version_that_has_encrypted_in_an_outage_returns() {
    run(
        &[NamedKey, IssuedCertificate],
        &[Forget(0), Rotate, Retire(0), Outage, Job(0)],
    );
}

#[test]
#[ignore = "ci: needs libfaketime"]
fn a_returned_version_survives_a_backup_in_which_it_is_retired() {
    run(
        &[NamedKey, IssuedCertificate],
        &[
            Forget(0),
            Rotate,
            Retire(0),
            BackUp,
            Outage,
            Job(0),
            FollowAdvice,
            Restore,
        ],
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
