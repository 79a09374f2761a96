//! `secret put`: stores a secret from a prompt, standard input or a file.

use std::{io::IsTerminal as _, path::PathBuf};

use holdfast_client::{
    Client, Key, Secret, SecretPutOptions, Timestamp, ValueKind, kv::Remark, limits,
};
use holdfast_model::secret::type_of;

use crate::{
    command::kv::change,
    convert::{
        arguments::{ArgExt as _, expected, parse_key},
        text::count,
        time,
    },
    error::CommandError,
    plain_write::check_key_of_secret,
    plaintext::{self, SecretArgument},
    prompt::Prompt,
    remarks,
    session::Session,
};

/// Store a secret; asks for it twice, without showing it, unless a source is given
#[derive(Debug, clap::Args)]
pub(crate) struct Put {
    /// Key of the secret
    #[arg(value_parser = parse_key)]
    key: Key,

    /// - reads the secret from standard input, unchanged: a newline at the end becomes part of it
    // Any other value is rejected without repeating it, even if it looks like an option.
    #[arg(value_name = "-", allow_hyphen_values = true)]
    source: Option<SecretArgument>,

    /// File whose content is the secret, unchanged
    #[arg(long, value_name = "FILE", conflicts_with = "source")]
    file: Option<PathBuf>,

    /// The secret itself; visible to all processes of this machine and stored in the shell's history
    #[arg(
        long,
        value_name = "SECRET",
        allow_hyphen_values = true,
        conflicts_with_all = ["source", "file"]
    )]
    insecure_argv: Option<SecretArgument>,

    /// Type of the secret: text, integer, float, boolean, json, bytes or list [default: that of the present secret, if it fits]
    #[arg(long = "type", value_name = "TYPE")]
    kind: Option<ValueKind>,

    /// When the secret stops working: a date or time in UTC, or a duration such as 90d. A finding reports it 30 days before
    #[arg(long, value_name = "WHEN", value_parser = time::parse_future, visible_alias = "ttl")]
    expires: Option<Timestamp>,

    /// Propose the secret instead, for someone else to approve with `kvctl change approve`
    #[arg(long, conflicts_with_all = ["if_revision", "forget_history", "force"])]
    propose: bool,

    /// Write only if the key was last changed at this revision; 0: only if the key does not exist
    #[arg(long, value_name = "REVISION")]
    if_revision: Option<u64>,

    /// Remove the plaintext of the key and of its overrides from the history, and the proposals that have it. Needs the role admin
    #[arg(long)]
    forget_history: bool,

    /// Note that is stored in the key's history, not encrypted
    #[arg(long, optional_text())]
    note: String,

    /// Write also a key that a running service does not accept. The history says so
    #[arg(long)]
    force: bool,
}

impl Put {
    pub(crate) fn only_new(self) -> Self {
        Self {
            if_revision: Some(0),
            ..self
        }
    }

    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let secret = self.read_secret(session)?;
        if secret.expose().is_empty() {
            return Err(CommandError::usage(
                "the secret is empty; nothing was written, check its source",
            ));
        }
        let secret = secret.with_type(self.kind.map(type_of).unwrap_or_default());
        let client = session.connect_to_write(self.force).await?;
        check_key_of_secret(&client, &self.key).await?;
        if self.propose {
            let changes = client.changes();
            let (prefix, secret) = (change::folder(&self.key), (self.key, secret));
            let proposed = match self.expires {
                Some(at) => {
                    changes
                        .propose_expiring_secret(prefix, secret, at, self.note)
                        .await?
                }
                None => {
                    changes
                        .propose_with_secrets(prefix, Vec::new(), vec![secret], self.note)
                        .await?
                }
            };
            return change::proposed(session, &proposed);
        }
        let options = SecretPutOptions {
            expected: self.if_revision.map(expected),
            note: self.note.clone(),
            ..SecretPutOptions::default()
        };
        if self.forget_history {
            return self
                .replace_plaintext(session, &client, secret, options)
                .await;
        }
        self.write(session, &client, secret, options).await
    }

    async fn write(
        &self,
        session: &Session,
        client: &Client,
        secret: Secret,
        options: SecretPutOptions,
    ) -> Result<(), CommandError> {
        let (secrets, key) = (client.secrets(), self.key.clone());
        let written = match self.expires {
            Some(at) => secrets.put_expiring(key, secret, at, options).await?,
            None => secrets.put_with(key, secret, options).await?,
        };
        crate::similar_keys::warn(&session.output, client, [&self.key]).await;
        super::written(session, &self.key, written)
    }

    async fn replace_plaintext(
        &self,
        session: &Session,
        client: &Client,
        secret: Secret,
        options: SecretPutOptions,
    ) -> Result<(), CommandError> {
        let output = session.output.share();
        let client = client.with_remarks(move |remark| match remark {
            Remark::PlainInProposal { .. } => {}
            other => remarks::show(&output, &other),
        });
        self.write(session, &client, secret, options).await?;
        let forgotten = client.secrets().forget_history(self.key.clone()).await;
        let context = "the secret is stored, but --forget-history has failed";
        let forgotten = forgotten.map_err(|error| CommandError::from(error).context(context))?;
        if forgotten.keys + forgotten.proposals > 0 {
            session.output.info(format_args!(
                "the older versions of {} and {} were removed; backups made earlier still contain them",
                count(forgotten.keys, "key"),
                count(forgotten.proposals, "proposal"),
            ));
        }
        Ok(())
    }

    fn read_secret(&self, session: &Session) -> Result<Secret, CommandError> {
        if let Some(path) = &self.file {
            return plaintext::read_file(path);
        }
        if let Some(argument) = &self.insecure_argv {
            return within_limit(argument.to_secret());
        }
        match &self.source {
            Some(argument) if argument.as_str() == "-" => {
                if std::io::stdin().is_terminal() {
                    return Err(CommandError::usage(
                        "a terminal would show the secret while you type; nothing was written, leave out \
                         the - to be asked for it without echo",
                    ));
                }
                let secret = plaintext::read_input()?;
                if is_line_with_newline(secret.expose()) {
                    session.output.info(
                        "the secret ends with a newline, which `echo` adds and `printf %s` does not",
                    );
                }
                Ok(secret)
            }
            Some(_) => Err(CommandError::usage(
                "secrets on the command line are visible to all processes of this machine and stored in \
                 the shell's history; nothing was written. Leave it out to be asked for it, or use --file \
                 FILE, or the value - for standard input (--insecure-argv accepts it anyway). Consider this secret \
                 compromised and choose another",
            )),
            None => {
                // Reports a missing context before the user types the secret.
                session.client()?;
                ask(&self.key)
            }
        }
    }
}

/// Asks twice, because the input is not shown.
fn ask(key: &Key) -> Result<Secret, CommandError> {
    let Some(prompt) = Prompt::detect() else {
        return Err(CommandError::usage(
            "no terminal to ask for the secret; nothing was written, use --file FILE, or - for standard \
             input",
        ));
    };
    let question = format!("Secret for {key} (not shown): ");
    let [first, second] = prompt.ask_secrets([&question, "Repeat: "])?;
    if *first != *second {
        return Err(CommandError::failed(
            "the two entries differ; nothing was written, try again",
        ));
    }
    Ok(Secret::from(first))
}

fn within_limit(secret: Secret) -> Result<Secret, CommandError> {
    match secret.expose().len() {
        length if length > limits::VALUE_BYTES => Err(CommandError::failed(format!(
            "the secret has {length} bytes, the maximum is {}; nothing was written",
            limits::VALUE_BYTES
        ))),
        _ => Ok(secret),
    }
}

/// Whether this is one line of text with its newline, most likely a password from `echo`.
fn is_line_with_newline(bytes: &[u8]) -> bool {
    match bytes {
        [line @ .., b'\n'] => !line.is_empty() && !line.contains(&b'\n'),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_single_line_with_newline_is_suspicious() {
        assert!(is_line_with_newline(b"hunter2\n"));
        for expected in [&b"hunter2"[..], b"", b"\n", b"-----BEGIN\nabc\n"] {
            assert!(!is_line_with_newline(expected), "{expected:?}");
        }
    }
}
