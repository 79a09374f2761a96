//! The settings of a file that look like secrets, and that no option has named. Nothing stores them until someone decides how.

use std::collections::BTreeSet;

use globset::GlobSet;
use holdfast_client::{
    Client, Key, ReadError,
    formats::{Document, import_prefix},
};
use holdfast_formats::passwords::looks_secret;
use holdfast_model::advice::quoted;

use super::secrets::{self, Secrets};
use crate::{error::CommandError, session::Session};

/// The option by which an import stores them as they are.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct PlaintextArguments {
    /// Store the keys that match as plaintext, although they look like secrets. * stands for any characters. May be repeated
    #[arg(long, value_name = "PATTERN")]
    plaintext: Vec<String>,
}

#[derive(Clone)]
pub(crate) struct Undecided {
    prefix: String,
    /// Below the prefix.
    pub(crate) names: Vec<String>,
    /// Those whose keys are secrets now.
    pub(crate) stored_secrets: Vec<String>,
    /// The keys with the prefix that had a destroyed secret.
    destroyed: BTreeSet<String>,
}

impl PlaintextArguments {
    pub(crate) fn patterns(&self) -> Result<GlobSet, CommandError> {
        secrets::compile("--plaintext", &self.plaintext)
    }

    /// For a command with one key, whose option needs no pattern.
    pub(crate) fn covers(&self, key: &Key) -> Result<bool, CommandError> {
        let has_no_pattern = self.plaintext.iter().any(String::is_empty);
        Ok(has_no_pattern || self.patterns()?.is_match(key.to_string()))
    }
}

impl Undecided {
    /// A key that had a destroyed secret counts whatever its value looks like. A value that its key already has is not
    /// written, so it needs no decision.
    pub(crate) async fn find(
        client: &Client,
        prefix: &str,
        document: &Document,
        plaintext: &PlaintextArguments,
    ) -> Result<Self, CommandError> {
        let plaintext = plaintext.patterns()?;
        let prefix = import_prefix(prefix);
        let destroyed = secrets::destroyed(client, &prefix).await?;
        let mut undecided = Self {
            prefix,
            destroyed: destroyed
                .iter()
                .filter_map(Key::as_str)
                .map(str::to_owned)
                .collect(),
            names: Vec::new(),
            stored_secrets: Vec::new(),
        };
        for parameter in &document.entries {
            let key = format!("{}{}", undecided.prefix, parameter.key);
            let was_secret =
                undecided.destroyed.contains(&key) && !secrets::is_blank(&parameter.value);
            if plaintext.is_match(&parameter.key)
                || !(was_secret || looks_secret(&key, &parameter.value))
            {
                continue;
            }
            match client.get(key.as_str()).await {
                Ok(Some(found)) if *found.value() == parameter.value => continue,
                Ok(Some(found)) if found.entry.is_secret() => {
                    undecided.stored_secrets.push(parameter.key.clone());
                }
                Ok(_) | Err(ReadError::Denied { .. }) => {}
                Err(error) => return Err(error.into()),
            }
            undecided.names.push(parameter.key.clone());
        }
        Ok(undecided)
    }

    /// These keys keep their secrets, so they need no decision.
    pub(crate) fn leave_out(&mut self, keys: &BTreeSet<Key>) {
        let names = keys
            .iter()
            .filter_map(|key| key.as_str()?.strip_prefix(&self.prefix));
        let names = BTreeSet::from_iter(names);
        self.names.retain(|name| !names.contains(name.as_str()));
        self.stored_secrets
            .retain(|name| !names.contains(name.as_str()));
    }

    /// Takes them out of the document if a person wants them [encrypted](Self::encrypts).
    pub(crate) fn ask(
        &self,
        session: &Session,
        may_ask: bool,
        secrets: &mut Secrets,
        document: &mut Document,
    ) -> Result<(), CommandError> {
        if self.encrypts(session, may_ask)? {
            secrets.take_named(document, &self.prefix, &self.names)?;
        }
        Ok(())
    }

    /// Asks a person whether to encrypt them. Fails if there is nobody to ask.
    pub(crate) fn encrypts(&self, session: &Session, may_ask: bool) -> Result<bool, CommandError> {
        let Some(refusal) = self.refusal() else {
            return Ok(false);
        };
        let Some(prompt) = session.prompt().filter(|_| may_ask) else {
            return Err(CommandError::usage(format!(
                "nothing was written: {refusal}"
            )));
        };
        let names = self.names.join(", ");
        session
            .output
            .notice(format_args!("these look like secrets: {names}"));
        let encrypts = prompt.recommend("Encrypt them? Services then need the right to reveal them. Otherwise all readers see them.")?;
        match self.stored_secrets.first() {
            Some(name) if !encrypts => Err(CommandError::failed(format!(
                "{}{name} is a secret, and a file does not replace a secret with plaintext; nothing was written",
                self.prefix
            ))),
            _ => Ok(encrypts),
        }
    }

    /// The key of a name, with the reason if its value does not show it.
    fn described(&self, name: &str) -> String {
        let key = format!("{}{name}", self.prefix);
        if self.destroyed.contains(&key) {
            format!("{key} (its secret was destroyed)")
        } else {
            key
        }
    }

    /// Names the keys and both ways on. `None`: there are no such keys.
    pub(crate) fn refusal(&self) -> Option<String> {
        let (named, more) = self.names.split_at(self.names.len().min(MAX_NAMED));
        let keys = Vec::from_iter(named.iter().map(|name| self.described(name)));
        let more = match more.len() {
            0 => String::new(),
            more => format!(", and {more} more"),
        };
        let with = |option: &str, names: &[&String]| {
            let options = names
                .iter()
                .map(|name| format!("{option} {}", pattern_for(name)));
            Vec::from_iter(options).join(" ")
        };
        let mut names = Vec::from_iter(named);
        let encrypting = with("--secret", &names);
        // The nodes refuse plaintext for the others.
        names.retain(|name| !self.destroyed.contains(&format!("{}{name}", self.prefix)));
        let showing = match with("--plaintext", &names) {
            options if options.is_empty() => options,
            options => format!(". To let all readers see them, add {options}"),
        };
        (!named.is_empty()).then(|| {
            format!(
                "these look like secrets: {}{more}. To encrypt them, add {encrypting}{showing}",
                keys.join(", ")
            )
        })
    }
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

const MAX_NAMED: usize = 100;
