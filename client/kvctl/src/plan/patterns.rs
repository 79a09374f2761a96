//! Patterns for the names of settings: `*` stands for any characters, and letter case does not matter.

use globset::{GlobBuilder, GlobSet, GlobSetBuilder};
use holdfast_model::advice::quoted;

use crate::error::CommandError;

/// `option` is where the patterns come from.
pub(crate) fn compile(option: &str, patterns: &[String]) -> Result<GlobSet, CommandError> {
    let mut set = GlobSetBuilder::new();
    let invalid = |error: globset::Error| {
        CommandError::usage(format!(
            "a pattern ({option} in `kvctl`) is invalid: {error}; use * for any characters, as in '*password*'"
        ))
    };
    for pattern in patterns {
        let glob = GlobBuilder::new(pattern).case_insensitive(true).build();
        set.add(glob.map_err(invalid)?);
    }
    set.build().map_err(invalid)
}

/// The pattern that matches a name, as a word for the shell.
pub(crate) fn pattern_for(name: &str) -> String {
    // An option would take a leading `-` for the next option.
    let pattern = globset::escape(name).replace('\\', "?");
    match pattern.strip_prefix('-') {
        Some(rest) => quoted(&format!("[-]{rest}")),
        None => quoted(&pattern),
    }
}

/// The option once for each name, as in `--secret a --secret b`.
pub(crate) fn options_for(option: &str, names: &[impl AsRef<str>]) -> String {
    let names = names.iter().take(super::MAX_NAMED);
    let options = names.map(|name| format!("{option} {}", pattern_for(name.as_ref())));
    Vec::from_iter(options).join(" ")
}
