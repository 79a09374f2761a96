//! Checks a rule that the compiler cannot: this crate links the SDK, but the logic of a node must not use it.

use std::{
    fs,
    path::{Path, PathBuf},
};

#[test]
fn features_and_services_do_not_use_the_sdk() {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let roots = ["api.rs", "api", "features.rs", "features"];
    for file in roots.iter().flat_map(|root| files(&source.join(root))) {
        let is_alerts = file.starts_with(source.join("features/alerts"));
        for line in fs::read_to_string(&file).unwrap().lines() {
            let uses_sdk = line.contains("holdfast_client") || line.contains("crate::client");
            assert!(
                !uses_sdk || (is_alerts && imports_only_alert_records(line)),
                "{}: `{line}` uses the SDK; shared types belong in holdfast-model",
                file.display()
            );
        }
    }
}

/// `features/alerts/mod.rs` explains this exception.
fn imports_only_alert_records(line: &str) -> bool {
    let allowed = [
        "AlertError",
        "AlertReceiver",
        "AlertRule",
        "ReceiverKind",
        "ReceiverName",
    ];
    line.strip_prefix("use holdfast_client::")
        .is_some_and(|list| {
            let mut names = list.trim_matches(['{', '}', ';']).split(", ");
            names.all(|name| allowed.contains(&name))
        })
}

fn files(path: &Path) -> Vec<PathBuf> {
    if path.is_file() {
        return vec![path.to_owned()];
    }
    let entries = fs::read_dir(path).unwrap();
    entries
        .flat_map(|entry| files(&entry.unwrap().path()))
        .collect()
}
