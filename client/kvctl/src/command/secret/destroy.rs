//! `secret destroy`: deletes the encryption keys of secret versions.

use holdfast_client::{Client, DestroyOptions, Key, Revision};
use serde_json::json;

use super::plain_versions;
use crate::{
    convert::{
        arguments::{ArgExt as _, parse_key, parse_revision},
        text::count,
        view::{KeyView, join},
    },
    error::CommandError,
    prompt::Prompt,
    session::Session,
};

/// Destroy a secret permanently: all its versions and the key, or one version
///
/// Each version has its own encryption key. Destroying deletes these keys on every node, so that copies of the
/// version in logs, snapshots and histories can no longer be opened, even with the keyring. It does not affect
/// backups made earlier, people who have already opened the secret, and clients that have not received the
/// change yet. Change the secret where it is used as well.
#[derive(Debug, clap::Args)]
pub(crate) struct Destroy {
    /// Key of the secret
    #[arg(value_parser = parse_key)]
    key: Key,

    /// Destroy only the version written at this revision, and the key if it is the current one [default: all versions and the key]
    #[arg(long, value_parser = parse_revision)]
    revision: Option<Revision>,

    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,

    /// Note that is stored in the key's history, not encrypted
    #[arg(long, optional_text())]
    note: String,
}

impl Destroy {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        if !self.yes {
            self.confirm()?;
        }
        let options = DestroyOptions {
            revision: self.revision,
            note: self.note.clone(),
        };
        let client = session.connect().await?;
        let secrets = client.secrets();
        let destroyed = secrets.destroy(self.key.clone(), options).await?;
        self.warn_of_leftovers(session, &client).await;
        if session.is_json() {
            let json = join(KeyView::new(&self.key), json!({ "destroyed": destroyed }));
            return session.output.json(&json);
        }
        session.output.info(format_args!(
            "{} of {} destroyed; backups made earlier still contain it",
            count(destroyed, "version"),
            self.key
        ));
        Ok(())
    }

    /// Values from before the key was a secret have no encryption key to destroy.
    async fn warn_of_leftovers(&self, session: &Session, client: &Client) {
        // Who may destroy a secret may not be allowed to read.
        if let Ok(plain @ 1..) = plain_versions::number(client, &self.key).await {
            session.output.warn(format_args!(
                "{} of {} from before it was a secret can still be revealed from its history; change the password if it \
                 is still in use",
                count(plain as u64, "plain value"),
                self.key
            ));
        }
    }

    fn confirm(&self) -> Result<(), CommandError> {
        let what = match self.revision {
            Some(revision) => format!("the version of {} written at revision {revision}", self.key),
            None => format!("all versions of {} and the key", self.key),
        };
        let Some(prompt) = Prompt::detect() else {
            return Err(CommandError::usage(format!(
                "no terminal to confirm that {what} should be destroyed; nothing was destroyed, add \
                 --yes"
            )));
        };
        let question = format!(
            "This destroys {what} permanently.\nIts encryption keys are deleted on every node: copies in \
             logs, snapshots and histories can no longer be opened.\nBackups made earlier still contain \
             it, and people who have opened it still know it.\nDestroy?"
        );
        if prompt.confirm(&question)? {
            Ok(())
        } else {
            Err(CommandError::failed("nothing was destroyed"))
        }
    }
}
