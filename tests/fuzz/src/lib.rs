//! Fuzz targets for the parsers of external input. `.ci/fuzz` runs them with libFuzzer.
//!
//! A target takes any bytes, returns whether its parser accepts them, and panics if the parser breaks a promise. Its
//! seeds are in `corpus/TARGET`, named `good-…` or `bad-…`. An ordinary test runs them all, so a finding becomes a
//! regression test by being copied there.

#![allow(clippy::unwrap_used, reason = "a target reports by panicking")]

mod access;
#[path = "../../../server/etcd/src/authority_filter.rs"]
mod authority_filter;
mod certificate;
mod envelope;
mod files;
mod http2;
mod settings;

// Only the example uses it, but a dependency of examples cannot be optional.
#[cfg(feature = "libfuzzer")]
use libfuzzer_sys as _;

/// Returns whether the parser accepts the bytes.
pub type Target = fn(&[u8]) -> bool;

/// All targets, by name.
pub const TARGETS: [(&str, Target); 11] = [
    ("backup-head", files::backup_head),
    ("certificate", certificate::file),
    ("envelope", envelope::open),
    ("http2", http2::connection),
    ("log", files::log),
    ("rule", access::rule),
    ("rule-message", access::rule_message),
    ("settings", settings::file),
    ("snapshot", files::snapshot),
    ("token", access::token),
    ("token-content", access::token_content),
];

/// The target with this name.
pub fn target(name: &str) -> Target {
    let found = TARGETS.iter().find(|(known, _)| *known == name);
    found.expect("the name is that of a folder in corpus/").1
}
