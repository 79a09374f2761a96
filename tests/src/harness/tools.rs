//! Programs of the machine that some tests need.

/// Whether all are on the `PATH`. Otherwise prints that the test is skipped.
pub fn are_installed(names: &[&str]) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let exists =
        |name: &str| std::env::split_paths(&path).any(|folder| folder.join(name).is_file());
    let missing = names.iter().find(|name| !exists(name));
    if let Some(name) = missing {
        eprintln!("skipped: {name} is not installed");
    }
    missing.is_none()
}
