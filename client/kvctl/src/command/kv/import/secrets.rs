//! Which settings of a file are encrypted, and which secrets it may replace: by options, or by the answers of a person.

use std::collections::BTreeSet;

use globset::GlobSet;
use holdfast_client::{
    Key, Value,
    formats::{Document, ImportPlan, OtherSecrets, Parameter, RefusalCause, Storage, Wanted},
};
use holdfast_formats::passwords::parts;
use holdfast_model::layer::field_of_null_mark;

use crate::{
    error::CommandError,
    output::Output,
    plan::{
        self,
        patterns::{compile, options_for},
        verdict,
    },
    prompt::Prompt,
};

/// The options about secrets, in every command that writes a file.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct SecretArguments {
    /// Encrypt the keys of the file that match, as `kvctl secret put` does. * stands for any characters, and letter case does not
    /// matter: '*password*'. May be repeated
    #[arg(long, value_name = "PATTERN")]
    pub(crate) secret: Vec<String>,

    /// Store the keys that match as plaintext, although they look like secrets. * stands for any characters. May be repeated
    #[arg(long, value_name = "PATTERN")]
    pub(crate) plaintext: Vec<String>,

    /// Replace the stored, deleted or destroyed secrets that match with the values of the file. Without it, a file with another value for a
    /// secret is refused. May be repeated
    #[arg(long, value_name = "PATTERN", requires = "file")]
    pub(crate) update_secrets: Vec<String>,

    /// Leave the other secrets as they are, whatever the file has for them
    #[arg(long, requires = "file")]
    pub(crate) keep_secrets: bool,
}

impl SecretArguments {
    pub(crate) fn plaintext(&self) -> Result<GlobSet, CommandError> {
        compile("--plaintext", &self.plaintext)
    }

    /// The wanted state of a prefix, which ends with its `/`.
    pub(super) fn wanted(
        &self,
        prefix: &str,
        document: Document,
        output: &Output,
    ) -> Result<Wanted, CommandError> {
        let encrypted = matching("--secret", &self.secret, &document)?;
        let updated = matching("--update-secrets", &self.update_secrets, &document)?;
        let plaintext = self.plaintext()?;
        warn_of_numbers(output, &document, &encrypted);

        let mut wanted = Wanted::default();
        let storage = |Parameter { key, .. }: &Parameter| match key {
            _ if encrypted.contains(key) => Storage::Encrypted,
            _ if plaintext.is_match(key) => Storage::Plaintext,
            _ => Storage::Undecided,
        };
        wanted.add(prefix, document, storage)?;
        let updated = updated
            .iter()
            .flat_map(|name| Key::new(format!("{prefix}{name}")));
        wanted.updated_secrets.extend(updated);
        if self.keep_secrets {
            wanted.other_secrets = OtherSecrets::Keep;
        }
        Ok(wanted)
    }
}

/// The names that match. Each pattern must match one, because a mistyped one would leave a password readable or old. So would a
/// match inside a list, which is one value.
fn matching(
    option: &str,
    patterns: &[String],
    document: &Document,
) -> Result<BTreeSet<String>, CommandError> {
    let (mut names, mut lists) = (BTreeSet::new(), Vec::new());
    if patterns.is_empty() {
        return Ok(names);
    }
    let set = compile(option, patterns)?;
    let mut is_used = vec![false; patterns.len()];
    let mut matches = |name: &str| {
        let matches = set.matches(name);
        matches.iter().for_each(|index| is_used[*index] = true);
        !matches.is_empty()
    };
    for Parameter { key, value, .. } in &document.entries {
        let mut has_match_inside = false;
        for part in parts::of(value) {
            has_match_inside |= matches(&format!("{key}/{}", part.path));
            has_match_inside |= matches(&format!("{key}/{}", part.name));
        }
        if matches(field_of_null_mark(key).unwrap_or(key)) {
            names.insert(key.clone());
        } else if has_match_inside {
            lists.push(key.as_str());
        }
    }
    if let Some(first) = lists.first() {
        return Err(CommandError::usage(format!(
            "a pattern ({option} in `kvctl`) matches names inside of {}, but a list is one value; nothing was imported. \
             Name the whole list with the pattern '{}', or make it a table in the file",
            lists.join(", "),
            globset::escape(first)
        )));
    }
    match is_used.iter().position(|used| !used) {
        Some(unused) => Err(CommandError::usage(format!(
            "no key of the file matches the pattern '{}' ({option} in `kvctl`); nothing was imported. Patterns are compared \
             with the whole key below the prefix, and * stands for any characters",
            patterns[unused]
        ))),
        None => Ok(names),
    }
}

fn warn_of_numbers(output: &Output, document: &Document, encrypted: &BTreeSet<String>) {
    let numbers = document.entries.iter().filter(|it| {
        let is_number = matches!(it.value, Value::Integer(_) | Value::Float(_));
        is_number && encrypted.contains(&it.key)
    });
    let numbers = Vec::from_iter(numbers.map(|it| &it.key));
    if !numbers.is_empty() {
        output.warn(format_args!(
            "these secrets are numbers, which lose their spelling (1.10 is 1.1): {}; put them in quotes if they are text",
            plan::list(numbers)
        ));
    }
}

/// The keys that a plan refuses for a cause.
pub(crate) fn refused(plan: &ImportPlan, cause: RefusalCause) -> Vec<&Key> {
    let refusals = plan.refusals().iter().filter(|it| it.cause == cause);
    refusals.map(|refusal| &refusal.key).collect()
}

/// The refusals that end when someone says whether the secret is replaced.
pub(crate) const REPLACEABLE: [RefusalCause; 4] = [
    RefusalCause::SecretDiffers,
    RefusalCause::SecretUncompared,
    RefusalCause::SecretDestroyed,
    RefusalCause::SecretDeleted,
];

/// Lets a person decide what the options have left open.
pub(super) fn ask(
    prompt: Prompt,
    output: &Output,
    plan: &ImportPlan,
    wanted: &mut Wanted,
) -> Result<(), CommandError> {
    let named = |cause| {
        let keys = Some(refused(plan, cause)).filter(|keys| !keys.is_empty())?;
        output.notice(format_args!(
            "{}: {}",
            verdict::describe(cause).1,
            plan::list(&keys)
        ));
        Some(keys)
    };
    if let Some(keys) = named(RefusalCause::LooksSecret) {
        let question = "Encrypt them? Services then need the right to reveal them. Otherwise all readers see them.";
        let storage = if prompt.recommend(question)? {
            Storage::Encrypted
        } else {
            Storage::Plaintext
        };
        for key in keys {
            wanted.store_as(key, storage);
        }
    }
    for keys in REPLACEABLE.into_iter().filter_map(named) {
        if prompt.confirm("Give them the values of the file? Otherwise they stay as they are.")? {
            wanted.updated_secrets.extend(keys.into_iter().cloned());
        }
        wanted.other_secrets = OtherSecrets::Keep;
    }
    Ok(())
}

/// The ways on for keys below a prefix.
pub(super) fn advice(prefix: &str, cause: RefusalCause, keys: &[&Key]) -> String {
    let names = keys.iter().map(|key| key.to_string());
    let names = Vec::from_iter(names.map(|key| key.trim_prefix(prefix).to_owned()));
    match cause {
        RefusalCause::LooksSecret => format!(
            "To encrypt them, add {}. To let all readers see them, add {}",
            options_for("--secret", &names),
            options_for("--plaintext", &names)
        ),
        RefusalCause::Placeholder => {
            "Fill them in, or store them with `kvctl secret put` and do not let the file update them".to_owned()
        }
        _ => format!(
            "To leave them as they are, add --keep-secrets. To give them the values of the file, add {}",
            options_for("--update-secrets", &names)
        ),
    }
}

#[cfg(test)]
mod tests {
    use holdfast_client::formats::{self, Format};

    use super::*;

    #[test]
    fn each_pattern_must_match_a_key() {
        let document = formats::read(b"DB__PASSWORD=a\nPORT=1\n", Format::Env).unwrap();
        let mut patterns = vec!["*password".to_owned()];
        let names = matching("--secret", &patterns, &document).unwrap();
        assert_eq!(Vec::from_iter(names), ["DB/PASSWORD"]);
        patterns.push("*paswort*".to_owned());
        let refused = matching("--secret", &patterns, &document).unwrap_err();
        assert!(refused.to_string().contains("'*paswort*'"), "{refused}");
    }
}
