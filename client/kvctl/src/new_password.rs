//! The decision about one value that looks like a secret. Nothing stores it until someone has said how.

use holdfast_client::{Client, Key, Value};
use holdfast_formats::passwords::{is_new_password, looks_secret};

use crate::{
    error::CommandError,
    plain_write::{self, PlainWrite},
    session::Session,
};

/// A value that a command is about to store as plaintext.
pub(crate) struct NewValue<'a> {
    pub(crate) key: &'a Key,
    pub(crate) value: &'a Value,
    /// The sentences that tell a script how to encrypt it, and how to store it as it is.
    pub(crate) advice: String,
}

impl NewValue<'_> {
    /// Whether it is a new password that a person wants encrypted. Fails if there is nobody to ask.
    pub(crate) async fn ask(
        &self,
        session: &Session,
        client: &Client,
    ) -> Result<bool, CommandError> {
        let Self { key, advice, .. } = self;
        if !self.needs_decision(client).await? {
            return Ok(false);
        }
        let Some(prompt) = session.prompt() else {
            return Err(CommandError::usage(format!(
                "nothing was written: {key} looks like a secret. {advice}"
            )));
        };
        (session.output).notice(format_args!("{key} looks like a secret"));
        let encrypts = prompt.recommend(
            "Encrypt it? Services then need the right to reveal it. Otherwise all readers see it.",
        )?;
        if encrypts {
            plain_write::check_key_of_secret(client, key).await?;
        }
        Ok(encrypts)
    }

    /// A secret and its overrides need none, because no plaintext is accepted for them.
    async fn needs_decision(&self, client: &Client) -> Result<bool, CommandError> {
        let name = self.key.to_string();
        // Other values cost no request.
        if !looks_secret(&name, self.value) {
            return Ok(false);
        }
        let present = plain_write::stored(client, self.key).await?;
        let write = PlainWrite::check(client, self.key).await?;
        Ok(is_new_password(&name, present.as_ref(), self.value) && !write.overrides_secret())
    }
}
