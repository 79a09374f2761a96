//! Commands that messages advise, in a form that a person can paste into a shell.

mod tools;

pub use self::tools::{without_calls, without_options, without_tools};

/// A word for the shell. Users choose the names in the commands of findings.
pub fn quoted(word: &str) -> String {
    let is_plain =
        |character: char| character.is_ascii_alphanumeric() || "/._-".contains(character);
    if !word.is_empty() && word.chars().all(is_plain) {
        word.to_owned()
    } else {
        format!(
            "'{}'",
            word.replace('\'', r"'\''").replace(char::is_control, "?")
        )
    }
}

/// The command after which the cluster no longer waits for an instance that uses the keys below `prefix`.
pub fn forget_command(prefix: &str, identity: &str, instance: &str) -> String {
    let [prefix, identity, instance] = [prefix, identity, instance].map(quoted);
    format!("kvctl fleet forget {prefix} --identity {identity} --instance {instance}")
}

/// The text of a rule, after its colon, that covers all keys with this beginning. A rule cannot name a `*` in a key.
pub fn rule_prefix(beginning: &str) -> String {
    let before_star = beginning.split('*').next().unwrap_or_default();
    if before_star.is_empty() || before_star.ends_with('/') {
        before_star.to_owned()
    } else {
        format!("{before_star}*")
    }
}

/// Puts another rule into the command that a server's denial advises. Other messages stay as they are.
pub fn with_rule(denial: &str, rule: &str) -> String {
    let parts = denial
        .rsplit_once(" --allow ")
        .and_then(|(before, rest)| Some((before, rest.rsplit_once('`')?.1)));
    match parts {
        Some((before, after)) => format!("{before} --allow {}`{after}", quoted(rule)),
        None => denial.to_owned(),
    }
}

/// Whether a text names a command that destroys or undoes something. People run what is suggested, so no typo leads to those.
pub fn is_destructive(commands: &str) -> bool {
    let mut words = commands.split(|it: char| !it.is_alphabetic());
    words.any(|word| DESTRUCTIVE.contains(&word))
}

const DESTRUCTIVE: [&str; 17] = [
    "del",
    "delete",
    "demote",
    "destroy",
    "detach",
    "discard",
    "forget",
    "recover",
    "reject",
    "remove",
    "restore",
    "retire",
    "revert",
    "revoke",
    "rm",
    "rollback",
    "uninstall",
];
