//! Creates the agent's context with a token, at its first start. A token also replaces a certificate that has expired,
//! or whose CA was retired.

use std::{
    path::Path,
    time::{Duration, SystemTime},
};

use holdfast_client::{
    Client,
    identity::{Enrolment, EnrolmentError},
};
use holdfast_proto::Backoff;

use crate::{
    error::{CommandError, Exit, chain},
    settings::Settings,
};

/// The enrolment that has to happen first, and the context that it writes.
pub(crate) fn pending(settings: &Settings) -> Result<Option<(Enrolment, &Path)>, CommandError> {
    let Some((enroll, context)) = settings.enroll.as_ref().zip(settings.context.as_deref()) else {
        return Ok(None);
    };
    if context.exists() {
        return Ok(None);
    }
    let enrolment = Enrolment::from_file(&enroll.token_file).map_err(|error| {
        CommandError::new(Exit::Usage, format!("enroll.token_file: {}", chain(&error)))
    })?;
    Ok(Some(match &enroll.name {
        Some(name) => (enrolment.with_name(name), context),
        None => (enrolment, context),
    }))
}

/// For commands that need a server, and must not use up a token.
pub(crate) fn require_done(settings: &Settings) -> Result<(), CommandError> {
    match pending(settings)? {
        Some(_) => Err(CommandError::new(
            Exit::Failed,
            "this machine is not enrolled yet; start the agent first",
        )),
        None => Ok(()),
    }
}

/// Enrols if that is pending. With `waits`, also after the servers were unreachable, or the name was taken, for any time.
pub(crate) async fn if_pending(settings: &Settings, waits: bool) -> Result<(), CommandError> {
    let Some((enrolment, context)) = pending(settings)? else {
        return Ok(());
    };
    crate::logging::start();
    let (mut logged, mut pause) = (String::new(), WAITING.pauses());
    loop {
        match enrolment.write_context(context).await {
            Ok(enrolled) => {
                tracing::info!(
                    identity = enrolled.identity,
                    "enrolled; the token is no longer needed"
                );
                return Ok(());
            }
            Err(EnrolmentError::Unavailable(why)) if waits => {
                tracing::warn!(why, "not enrolled yet");
                tokio::time::sleep(RETRY_DELAY).await;
            }
            Err(EnrolmentError::Waiting(why)) if waits => {
                if why != logged {
                    tracing::warn!(why, "waiting for an administrator");
                }
                logged = why;
                tokio::time::sleep(pause()).await;
            }
            Err(EnrolmentError::Unavailable(why)) => {
                return Err(CommandError::new(Exit::Unreachable, why));
            }
            Err(error) => return Err(CommandError::from_error(Exit::Failed, &error)),
        }
    }
}

/// Tries a new token if the certificate has expired and the cluster does not renew it, or if the token names another CA.
pub(crate) fn when_expired(
    client: &Client,
    settings: &Settings,
) -> impl Future<Output = ()> + use<> {
    let (client, enroll) = (client.clone(), settings.enroll.as_ref());
    let files = enroll
        .map(|it| it.token_file.clone())
        .zip(settings.context.clone());
    async move {
        let Some((token, context)) = files else {
            return;
        };
        let (mut logged, mut pause) = (String::new(), WAITING.pauses());
        loop {
            // Reads the file each time, so that a new token needs no restart.
            // An old token would extend a temporary certificate for ever. Each renewal writes the CA's file.
            let is_new = is_newer(&token, &context.with_file_name("ca.crt"));
            let is_expired = has_passed(client.certificate_expiry());
            if is_new
                && (!is_expired || client.renew_certificate().await.is_err())
                && let Ok(enrolment) = Enrolment::from_file(&token)
            {
                match enrolment
                    .renew_context(&context)
                    .await
                    .map_err(|error| chain(&error))
                {
                    Ok(None) => {}
                    Ok(Some(enrolled)) => {
                        tracing::info!(identity = enrolled.identity, "enrolled again")
                    }
                    Err(why) if why == logged => {}
                    Err(why) => {
                        tracing::warn!(why, "the token does not replace the certificate");
                        logged = why;
                    }
                }
            }
            tokio::time::sleep(pause()).await;
        }
    }
}

fn has_passed(time: Option<SystemTime>) -> bool {
    time.is_some_and(|time| time < SystemTime::now())
}

fn is_newer(one: &Path, other: &Path) -> bool {
    let modified = |path: &Path| path.metadata().and_then(|it| it.modified()).ok();
    modified(one) > modified(other)
}

const RETRY_DELAY: Duration = Duration::from_secs(5);
const WAITING: Backoff = Backoff::from_millis(500, 30_000);
