//! `secret generate`: stores a random secret.

use holdfast_client::{Alphabet, Expected, Key, Recipe, SecretPutOptions, WriteError, limits};

use crate::{
    convert::arguments::{ArgExt as _, expected, parse_key},
    error::CommandError,
    plain_write::check_key_of_secret,
    plaintext::{self, is_printable},
    session::Session,
};

/// Generate a random secret and store it under a new key
///
/// The secret is generated on this machine with the system's random number generator. It is not printed; use
/// `kvctl secret get` to open it.
#[derive(Debug, clap::Args)]
pub(crate) struct Generate {
    /// Key of the secret
    #[arg(value_parser = parse_key)]
    key: Key,

    /// Number of characters, or of bytes with --alphabet bytes
    #[arg(long, value_name = "N", value_parser = parse_length, default_value = "32")]
    length: usize,

    /// Characters to use: alphanumeric, digits, hex, base64url, printable or bytes
    #[arg(long, value_name = "NAME", default_value_t)]
    alphabet: Alphabet,

    /// Also print the secret
    #[arg(long)]
    show: bool,

    /// Replace the value of an existing key
    #[arg(long, conflicts_with = "if_revision")]
    replace: bool,

    /// Write only if the key was last changed at this revision; 0: only if the key does not exist
    #[arg(long, value_name = "REVISION")]
    if_revision: Option<u64>,

    /// Note that is stored in the key's history, not encrypted
    #[arg(long, optional_text())]
    note: String,

    /// Write also a key that a running service does not accept. The history says so
    #[arg(long)]
    force: bool,
}

impl Generate {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        if self.show && session.is_json() {
            return Err(CommandError::usage(
                "--show cannot be combined with -o json; nothing was written, use one of them",
            ));
        }
        let recipe = Recipe {
            length: self.length,
            alphabet: self.alphabet,
        };
        if recipe.bits() < MIN_BITS {
            session.output.warn(format_args!(
                "{:.0} bits of randomness can be guessed by trying; use at least {MIN_BITS}",
                recipe.bits()
            ));
        }
        let options = SecretPutOptions {
            expected: if self.replace {
                None
            } else {
                Some(self.if_revision.map_or(Expected::Absent, expected))
            },
            note: self.note.clone(),
            ..SecretPutOptions::default()
        };
        let client = session.connect_to_write(self.force).await?;
        check_key_of_secret(&client, &self.key).await?;
        let secrets = client.secrets();
        crate::similar_keys::warn(&session.output, &client, [&self.key]).await;
        let generated = secrets.generate(self.key.clone(), &recipe, options);
        let (secret, written) = generated.await.map_err(|error| self.failure(error))?;
        super::written(session, &self.key, written)?;
        if self.show {
            let terminal = session.output.is_terminal();
            if terminal && !is_printable(secret.expose()) {
                session.output.warn(format_args!(
                    "binary data is not printed to a terminal; use `kvctl secret get {} --file FILE`",
                    self.key
                ));
                return Ok(());
            }
            plaintext::write_output(secret.expose())?;
            if terminal {
                plaintext::write_output(b"\n")?;
            }
        }
        Ok(())
    }

    fn failure(&self, error: WriteError) -> CommandError {
        match error {
            WriteError::Conflict { .. } if self.if_revision.is_none() => {
                CommandError::failed(format!(
                    "{} exists already; nothing was written, add --replace to give it a new value",
                    self.key
                ))
            }
            error => error.into(),
        }
    }
}

fn parse_length(text: &str) -> Result<usize, String> {
    text.parse()
        .ok()
        .filter(|length| (1..=limits::VALUE_BYTES).contains(length))
        .ok_or_else(|| format!("the length must be between 1 and {}", limits::VALUE_BYTES))
}

/// Secrets with less randomness can be found by brute force.
const MIN_BITS: f64 = 80.0;
