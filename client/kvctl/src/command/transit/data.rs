//! `transit encrypt`, `decrypt` and `rewrap`: from standard input to standard output.

use std::io::{BufRead as _, BufReader, IsTerminal as _, Read as _, Stdin};

use futures::future::join_all;
use holdfast_client::transit::{
    MAX_PLAINTEXT_BYTES, TransitClient, TransitError, TransitKey, TransitName,
};
use serde_json::json;
use zeroize::Zeroizing;

use crate::{convert::arguments::ArgExt as _, error::CommandError, plaintext, session::Session};

#[derive(Debug, clap::Args)]
pub(crate) struct Data {
    /// Name of the key
    name: TransitName,
    /// Text that is not stored in the ciphertext, but must be the same to decrypt it
    #[arg(long, optional_text())]
    associated_data: String,
    /// For a key that was created with --derived: the context, which must be the same to decrypt
    #[arg(long, value_name = "TEXT")]
    key_context: Option<String>,
    /// Reason for the audit log, which records that the key was read
    #[arg(long, optional_text())]
    reason: String,
}

impl Data {
    pub(super) async fn encrypt(
        self,
        session: &Session,
        transit: &TransitClient,
    ) -> Result<(), CommandError> {
        let key = self.open(transit).await?;
        let plaintext = read(MAX_PLAINTEXT_BYTES)?;
        print(
            session,
            &key.encrypt(&plaintext, self.associated_data.as_bytes())
                .await?,
        )
    }

    pub(super) async fn decrypt(self, transit: &TransitClient) -> Result<(), CommandError> {
        let key = self.open(transit).await?;
        let ciphertext = read(MAX_CIPHERTEXT_BYTES)?;
        let ciphertext = String::from_utf8_lossy(&ciphertext);
        let plaintext = key
            .decrypt(ciphertext.trim_ascii(), self.associated_data.as_bytes())
            .await?;
        if std::io::stdout().is_terminal() && !plaintext::is_printable(plaintext.expose()) {
            return Err(CommandError::usage(
                "the plaintext is no text; redirect the output to a file",
            ));
        }
        plaintext::write_output(plaintext.expose())
    }

    pub(super) async fn rewrap(
        self,
        session: &Session,
        transit: &TransitClient,
    ) -> Result<(), CommandError> {
        if let Some(wait) = super::waiting(transit, &transit.get(&self.name).await?).await {
            return Err(CommandError::failed(format!(
                "nothing was rewrapped, because the old version still encrypts: {wait}"
            )));
        }
        let key = self.open(transit).await?;
        let mut input = BufReader::with_capacity(BYTES_AT_ONCE, std::io::stdin());
        let mut number = 0_u64;
        loop {
            let lines = read_lines(&mut input)?;
            if lines.is_empty() {
                return Ok(());
            }
            let associated_data = self.associated_data.as_bytes();
            let rewrapping = lines
                .iter()
                .map(|line| key.rewrap(line.trim_ascii(), associated_data));
            for rewrapped in join_all(rewrapping).await {
                number += 1;
                let rewrapped = rewrapped.map_err(|error| {
                    CommandError::from(error).context(format_args!("line {number}"))
                })?;
                print(session, &rewrapped)?;
            }
        }
    }

    async fn open(&self, transit: &TransitClient) -> Result<TransitKey, TransitError> {
        transit.get(&self.name).await?;
        let loader = transit.key(self.name.clone(), &self.reason);
        let key = loader.without_reports().open().await?;
        Ok(key.with_context(self.key_context.as_deref().unwrap_or_default().as_bytes()))
    }
}

/// One byte more than the limit is enough for a refusal. The buffer does not grow, so it leaves no copies.
fn read(limit: usize) -> Result<Zeroizing<Vec<u8>>, CommandError> {
    let mut bytes = Zeroizing::new(Vec::with_capacity(limit + 2));
    std::io::stdin()
        .take(limit as u64 + 1)
        .read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Waits for one line, and adds those that have arrived with it, so that their rewraps share a question to the cluster.
fn read_lines(input: &mut BufReader<Stdin>) -> std::io::Result<Vec<String>> {
    let mut lines = Vec::new();
    while lines.is_empty() || input.buffer().contains(&b'\n') {
        let mut line = Vec::new();
        let mut limited = input.by_ref().take(MAX_CIPHERTEXT_BYTES as u64);
        if limited.read_until(b'\n', &mut line)? == 0 {
            break;
        }
        lines.push(String::from_utf8_lossy(&line).into_owned());
    }
    Ok(lines)
}

fn print(session: &Session, ciphertext: &str) -> Result<(), CommandError> {
    if session.is_json() {
        session.output.json_line(
            &json!({ "ciphertext": ciphertext, "version": TransitKey::version_of(ciphertext) }),
        )
    } else {
        session.output.line(ciphertext)
    }
}

const BYTES_AT_ONCE: usize = 64 * 1024;
const MAX_CIPHERTEXT_BYTES: usize = 2 * MAX_PLAINTEXT_BYTES;
