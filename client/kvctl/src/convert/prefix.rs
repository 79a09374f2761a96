//! Prefixes of keys, with one meaning and one spelling in every command.

use std::fmt;

use holdfast_client::{Key, KeyRange, ReadError, formats::import_prefix};

use crate::error::CommandError;

/// `app/` selects the keys below `app/`, `app*` all keys that begin with `app`, and the empty prefix every key.
/// `app` is `app/`, and for reads also the key `app`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Prefix {
    beginning: String,
    key: Option<Key>,
}

impl Prefix {
    /// The prefix given as a key, for commands whose `--prefix` is a flag.
    pub(crate) fn of_key(key: &Key) -> Self {
        let text = String::from_utf8_lossy(key.as_bytes());
        Self::from(&*text)
    }

    /// The selected keys except [`Self::key`].
    pub(crate) fn range(&self) -> KeyRange {
        KeyRange::prefix(&self.beginning)
    }

    /// The key that reads include.
    pub(crate) fn key(&self) -> Option<&Key> {
        self.key.as_ref()
    }

    /// The smallest range with all keys for which [`Self::contains`] is true.
    pub(crate) fn enclosing_range(&self) -> KeyRange {
        match &self.key {
            Some(key) => self.range().continue_from(key.to_bytes()),
            None => self.range(),
        }
    }

    /// Whether reads include this key.
    pub(crate) fn contains(&self, key: &Key) -> bool {
        self.key() == Some(key) || key.as_bytes().starts_with(self.beginning.as_bytes())
    }

    /// Whether it selects every key.
    pub(crate) fn is_empty(&self) -> bool {
        self.beginning.is_empty()
    }
}

impl From<&str> for Prefix {
    fn from(text: &str) -> Self {
        let beginning = match text.strip_suffix('*') {
            Some(beginning) => beginning.to_owned(),
            None => import_prefix(text),
        };
        let key = Key::try_from(text)
            .ok()
            .filter(|_| !text.ends_with(['/', '*']));
        Self { beginning, key }
    }
}

impl fmt::Display for Prefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.key {
            Some(key) => write!(f, "{key}"),
            None if self.beginning.ends_with('/') => write!(f, "{}", self.beginning),
            None => write!(f, "{}*", self.beginning),
        }
    }
}

/// `PREFIX` or `--prefix PREFIX`. Each command describes it with [`optional`] or [`required`].
#[derive(Debug, Default, PartialEq, clap::Args)]
pub(crate) struct PrefixArgument {
    prefix: Option<String>,

    /// The same as the argument PREFIX
    #[arg(long = "prefix", value_name = "PREFIX", conflicts_with = "prefix")]
    prefix_option: Option<String>,
}

impl PrefixArgument {
    pub(crate) fn given(&self) -> Option<&str> {
        self.prefix.as_deref().or(self.prefix_option.as_deref())
    }

    /// Empty if none is given.
    pub(crate) fn as_str(&self) -> &str {
        self.given().unwrap_or_default()
    }

    /// For lists that match the beginning of a name, with or without `*`.
    pub(crate) fn beginning(&self) -> &str {
        self.as_str().trim_suffix('*')
    }

    pub(crate) fn keys(&self) -> Prefix {
        Prefix::from(self.as_str())
    }
}

pub(crate) fn optional(help: &'static str) -> impl FnOnce(clap::Arg) -> clap::Arg {
    move |argument| argument.help(help)
}

/// The conflict with `--prefix` lifts the requirement.
pub(crate) fn required(help: &'static str) -> impl FnOnce(clap::Arg) -> clap::Arg {
    move |argument| argument.help(help).required(true)
}

/// Tells a caller who may not list everything to give a prefix.
pub(crate) fn advise(error: ReadError, prefix: &str) -> CommandError {
    match error {
        ReadError::Denied { .. } if prefix.is_empty() => {
            CommandError::from(error).context("add the prefix that your role covers")
        }
        error => error.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_is_a_folder_unless_it_ends_with_an_asterisk() {
        for (text, beginning, has_key, shown) in [
            ("app", "app/", true, "app"),
            ("app/", "app/", false, "app/"),
            ("app*", "app", false, "app*"),
            ("", "", false, "*"),
            ("*", "", false, "*"),
        ] {
            let prefix = Prefix::from(text);
            assert_eq!(prefix.beginning, beginning);
            assert_eq!(prefix.key.is_some(), has_key);
            assert_eq!(prefix.to_string(), shown);
        }
    }
}
