//! `fleet return-keys` and `discard-keys`: decide about the encryption keys that only clients have.

use std::time::Duration;

use holdfast_client::{
    Capability, Client, Expected, Key, KeyRange, PutOptions, RangeOptions, ReadError, Revision,
    WriteError,
};
use holdfast_model::{
    certificate::CertificateName,
    lost_key::{KeyId, LossState, LostKey},
    transit,
};
use serde_json::json;
use tokio::time::Instant;

use crate::{error::CommandError, prompt, session::Session};

/// Bring back the encryption keys that the cluster has lost and clients still hold
///
/// These are the versions of named keys and encryption certificates that the finding key-lost names, as after a restore.
/// They return for decryption only, and new data gets a new version. The command first names the identities that will be
/// able to use them, and asks on a terminal.
#[derive(Debug, clap::Args)]
pub(super) struct ReturnKeys {
    /// Only those with this prefix, such as certificates/NAME/ or holdfast/transit/NAME/ [default: all]
    #[arg(value_name = "KEYS")]
    keys: Option<String>,
}

/// Let clients destroy encryption keys that the cluster has lost
///
/// What those keys have encrypted can never be decrypted again.
#[derive(Debug, clap::Args)]
pub(super) struct DiscardKeys {
    /// The subject of a finding key-lost, or a prefix such as certificates/NAME/ or holdfast/transit/NAME/
    #[arg(value_name = "KEYS", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    keys: String,
    /// Do not ask
    #[arg(long)]
    yes: bool,
}

/// An open record.
struct Loss {
    id: KeyId,
    record: LostKey,
    revision: Revision,
}

impl ReturnKeys {
    pub(super) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let (client, prefix) = (session.connect().await?, self.keys.unwrap_or_default());
        let (mut wanted, mut problems) = (Vec::new(), Vec::new());
        let lost = losses(&client, &prefix).await?;
        for loss in &lost {
            warn_about_users(session, &client, &loss.id).await;
        }
        if let Some(prompt) = session.prompt().filter(|_| !lost.is_empty())
            && !prompt.confirm("Return these keys?")?
        {
            return Err(CommandError::failed("nothing was returned"));
        }
        for loss in lost {
            match loss.decide(&client, LossState::Wanted).await {
                Ok(()) if loss.record.lacks_secret => problems.push(format!(
                    "no client has reported a copy of {}; start one that has decrypted with it, which then returns it, or restore \
                     it with `kvctl backup restore FILE --prefix {}`",
                    loss.id,
                    loss.id.prefix()
                )),
                Ok(()) => wanted.push(loss),
                // The others can still return.
                Err(error @ (WriteError::Invalid { .. } | WriteError::Refused { .. })) => {
                    problems.push(error.to_string())
                }
                Err(error) => return Err(error.into()),
            }
        }
        let (mut returned, deadline) = (Vec::new(), Instant::now() + RETURN_TIMEOUT);
        while !wanted.is_empty() && Instant::now() < deadline {
            tokio::time::sleep(POLL_INTERVAL).await;
            let open = losses(&client, &prefix).await?;
            returned.extend(wanted.extract_if(.., |loss| open.iter().all(|it| it.id != loss.id)));
        }
        problems.extend(wanted.iter().map(|Loss { id, record, .. }| {
            format!("{id} has not arrived yet; start a client that holds it, such as {}, which then returns it, or restore it with `kvctl backup restore FILE --prefix {}`", record.holder, id.prefix())
        }));
        if problems.is_empty() || !returned.is_empty() {
            print(session, &returned, "is back, for decryption only")?;
        }
        await_fresh_versions(session, &client, &returned).await;
        if problems.is_empty() {
            Ok(())
        } else {
            Err(CommandError::failed(problems.join("\n")))
        }
    }
}

impl DiscardKeys {
    pub(super) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let client = session.connect().await?;
        let losses = losses(&client, &self.keys).await?;
        for loss in &losses {
            let question = format!(
                "Discard {}? What it has encrypted can never be decrypted again.",
                loss.id
            );
            prompt::confirm_unless(self.yes, &question)?;
            loss.decide(&client, LossState::Discarded).await?;
        }
        await_fresh_versions(session, &client, &losses).await;
        print(session, &losses, "is discarded")
    }
}

impl Loss {
    async fn decide(&self, client: &Client, state: LossState) -> Result<(), WriteError> {
        let options = PutOptions {
            expected: Some(Expected::At(self.revision)),
            ..PutOptions::default()
        };
        let value = self.record.clone().in_state(state);
        client
            .put_with(self.id.record(), value, options)
            .await
            .map(drop)
    }
}

/// Gives the cluster a moment to replace the versions that the lost ones supersede, and warns of those that still encrypt.
async fn await_fresh_versions(session: &Session, client: &Client, decided: &[Loss]) {
    let is_affected = |subject: &str| {
        decided.iter().any(|loss| match &loss.id {
            KeyId::Named(name, ..) => name.as_str() == subject,
            KeyId::Certificate(name, _) => name.as_str() == subject,
        })
    };
    let deadline = Instant::now() + ACTIVATION_TIMEOUT;
    while let Ok(health) = client.cluster().health().await {
        let mut findings = health.findings;
        findings.retain(|it| it.id == "key-superseded" && is_affected(&it.subject));
        if findings.is_empty() || Instant::now() > deadline {
            for finding in findings {
                session.output.warn(format_args!(
                    "{}; run `{}`",
                    finding.description, finding.solution
                ));
            }
            return;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// A restore has also undone revocations, so a thief may get a key that is newer than the theft.
async fn warn_about_users(session: &Session, client: &Client, id: &KeyId) {
    let users = match users(client, id).await {
        Ok(users) if users.is_empty() => "no issued identity".to_owned(),
        Ok(users) => users.join(", "),
        Err(error) => format!("identities that cannot be listed ({error})"),
    };
    session.output.warn(format_args!(
        "{id} will be available to {users}; a restore undoes revocations, so first repeat those with `kvctl identity revoke`. \
         If you revoke an identity later, also rotate the key or renew the certificate"
    ));
}

/// The identities that may reveal a version.
async fn users(client: &Client, id: &KeyId) -> Result<Vec<String>, ReadError> {
    let access = client.access();
    let mut users = Vec::new();
    for known in access.identities().await? {
        let place = Some(KeyRange::single(&id.place()));
        if known.revoked_at.is_none()
            && access
                .can(&known.identity, Capability::Reveal, place)
                .await?
                .allowed
        {
            users.push(known.identity);
        }
    }
    Ok(users)
}

async fn losses(client: &Client, prefix: &str) -> Result<Vec<Loss>, CommandError> {
    let folders = [CertificateName::PREFIX, transit::FOLDER];
    let prefixes = match prefix {
        "" => &folders[..],
        _ if folders.iter().any(|folder| prefix.starts_with(folder)) => &[prefix],
        _ => {
            return Err(CommandError::usage(
                "name the keys as certificates/NAME/ or holdfast/transit/NAME/",
            ));
        }
    };
    let mut losses = Vec::new();
    for prefix in prefixes {
        let range = match Key::new(prefix) {
            Ok(key) if KeyId::of_record(&key).is_some() => KeyRange::single(&key),
            _ => KeyRange::prefix(format!("{}/", prefix.trim_end_matches('/'))),
        };
        let page = client.range_all(range, RangeOptions::default()).await?;
        losses.extend(page.entries.iter().filter_map(|entry| {
            Some(Loss {
                id: KeyId::of_record(&entry.key)?,
                record: LostKey::read(entry.value.as_ref()?).filter(LostKey::is_open)?,
                revision: entry.modified,
            })
        }));
    }
    Ok(losses)
}

fn print(session: &Session, losses: &[Loss], outcome: &str) -> Result<(), CommandError> {
    if session.is_json() {
        let keys = losses.iter().map(|loss| loss.id.place().to_string());
        return session
            .output
            .json(&json!({ "keys": Vec::from_iter(keys) }));
    }
    if losses.is_empty() {
        session.output.info("no client has reported a lost key; those that `kvctl fleet` shows as refused or stale cannot report one");
    }
    losses
        .iter()
        .try_for_each(|loss| session.output.line(format_args!("{} {outcome}", loss.id)))
}

const RETURN_TIMEOUT: Duration = Duration::from_secs(30);
const ACTIVATION_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
