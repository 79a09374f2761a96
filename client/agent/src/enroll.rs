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

/// Enrols if that is pending. With `waits`, also after the servers were unreachable for any time.
pub(crate) async fn if_pending(settings: &Settings, waits: bool) -> Result<(), CommandError> {
    let Some((enrolment, context)) = pending(settings)? else {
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

const RETRY_DELAY: Duration = Duration::from_secs(5);
