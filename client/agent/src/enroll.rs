//! Creates the agent's context with a token, at its first start.

use std::{path::Path, time::Duration};

use holdfast_client::identity::{Enrolment, EnrolmentError};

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

/// Enrols if that is pending. With `waits`, also after the servers were unreachable for any time.
pub(crate) async fn if_pending(settings: &Settings, waits: bool) -> Result<(), CommandError> {
    let Some((enrolment, context)) = pending(settings)? else {
        if let Some((enroll, context)) = settings.enroll.as_ref().zip(settings.context.as_deref())
            && is_newer(&enroll.token_file, context)
        {
            crate::logging::start();
            let folder = context.with_file_name("");
            tracing::warn!(
                folder = %folder.display(),
                "the token is not used, because this machine has an identity; to enrol again, delete the context \
                 with its certificates and key"
            );
        }
        return Ok(());
    };
    crate::logging::start();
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
            Err(EnrolmentError::Unavailable(why)) => {
                return Err(CommandError::new(Exit::Unreachable, why));
            }
            Err(error) => return Err(CommandError::from_error(Exit::Failed, &error)),
        }
    }
}

fn is_newer(one: &Path, other: &Path) -> bool {
    let modified = |path: &Path| path.metadata().and_then(|it| it.modified()).ok();
    modified(one) > modified(other)
}

const RETRY_DELAY: Duration = Duration::from_secs(5);
