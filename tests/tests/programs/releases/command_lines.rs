//! The documented command lines of the previous release still have their exit codes and JSON.

use holdfast_tests::releases::Release;

use super::{shell::Shell, transcript};

#[tokio::test]
#[ignore = "ci: slow"]
async fn command_lines_of_the_previous_release_have_the_same_results() {
    let differences = repeat(Shell::new(None, None), true).await;
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[tokio::test]
#[ignore = "nightly: builds earlier releases"]
async fn clients_of_the_previous_release_work_with_these_nodes() {
    let differences = repeat(Shell::new(None, Some(&Release::previous())), false).await;
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[tokio::test]
#[ignore = "nightly: builds earlier releases"]
async fn these_clients_work_with_nodes_of_the_previous_release() {
    let differences = repeat(Shell::new(Some(&Release::previous()), None), false).await;
    // The nodes keep this rule, so they are upgraded first.
    let unchecked = "kvctl put billing/db-password@role:test plain > /dev/null";
    let is_expected = matches!(&differences[..], [only] if only.starts_with(unchecked));
    assert!(is_expected, "{}", differences.join("\n"));
}

#[test]
fn every_line_of_the_script_is_recorded() {
    let release = Release::previous();
    let steps = transcript::read(&release.recorded("commands.jsonl"));
    let recorded: Vec<_> = steps.into_iter().map(|step| step.line).collect();
    let is_recorded = recorded == transcript::script("commands.txt", &release.0);
    assert!(
        is_recorded,
        "record {release:?} again: tests/releases/README.md"
    );
}

/// Returns the differences from the record. An intended change must show only if all programs are new.
async fn repeat(mut shell: Shell, are_all_new: bool) -> Vec<String> {
    let release = Release::previous();
    let mut problems = Vec::new();
    let mut varying = VARYING.to_vec();
    for step in transcript::read(&release.recorded("commands.jsonl")) {
        let difference = step.repeat(&mut shell, &varying).await;
        // A rollout writes one revision more if the agent reports before the script freezes it, which shifts all later ones.
        if step.line.starts_with("kvctl rollout revert") {
            varying.extend(["revision", "created", "store_revision"]);
            varying.extend(["backup_revision", "past_rows", "event"]);
        }
        if !step.note("changed").contains(&release.0.as_str()) {
            problems.extend(difference);
        } else if are_all_new && difference.is_none() {
            problems.push(format!("{}\n    has not changed", step.line));
        }
    }
    problems
}

/// Times, random values, positions in the log, and the cluster version.
const VARYING: &[&str] = &[
    "at",
    "now",
    "since",
    "cluster_time",
    "asked_at",
    "backup_at",
    "confirmed_at",
    "created_at",
    "deposited_at",
    "expires_at",
    "heard_at",
    "issued_at",
    "joined_at",
    "removed_at",
    "retired_at",
    "revoked_at",
    "signed_at",
    "verified_at",
    "valid_from",
    "heard_ms",
    "took_ms",
    "cluster",
    "cluster_id",
    "cluster_version",
    "key_id",
    "serial",
    "sha256",
    "signing_request",
    "state_hash",
    "thumbprint",
    "token",
    "bytes",
    "index",
    "term",
];
