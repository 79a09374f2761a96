//! Installs the files of a set or a certificate.

use std::sync::Arc;

use holdfast_plan::set::{Digest, Outcome};
use tokio_util::sync::CancellationToken;

use super::{Context, blocking, commands::hook_context, hook, journal::Journal, source::Built};
use crate::{
    error::chain,
    install::{self, InstallError, Staged},
};

/// Files that have passed the check, and wait beside the installed ones.
pub(super) struct Vetted {
    digest: Digest,
    staged: Staged,
}

/// Writes the files beside the installed ones, and runs the check on them.
pub(super) async fn vet(
    context: &Context,
    journal: &mut Journal,
    built: &Arc<Built>,
    abort: &CancellationToken,
) -> Result<Vetted, Outcome> {
    let settings = &context.settings;
    let digest = built.files.digest;
    let staged = stage(context, journal, built).await?;
    if let Some(check) = &settings.check
        && !restores_lost_files(context, journal, built).await
    {
        let context = hook_context(settings, staged.folder(), built.files.revision);
        let refusal = match abort
            .run_until_cancelled(hook::check(check, &context))
            .await
        {
            Some(Ok(())) => return Ok(Vetted { digest, staged }),
            Some(Err(error)) => {
                Outcome::Refused(format!("the check command rejected it: {}", chain(&error)))
            }
            None => Outcome::Aborted,
        };
        discard(staged).await;
        return Err(refusal);
    }
    Ok(Vetted { digest, staged })
}

/// `has_retired_key`: a key has turned out to be retired, which the files of a lost record may contain.
pub(super) async fn install(
    context: &Context,
    journal: &mut Journal,
    built: &Arc<Built>,
    vetted: Option<Vetted>,
    has_retired_key: bool,
) -> Result<(), Outcome> {
    let staged = match vetted.filter(|vetted| vetted.digest == built.files.digest) {
        Some(vetted) => vetted.staged,
        None => stage(context, journal, built).await?,
    };
    if let Err(why) = prepare(context, journal, built, &staged).await {
        discard(staged).await;
        return Err(Outcome::Failed(why));
    }
    let present = journal
        .record
        .installed
        .as_ref()
        .and_then(|it| it.certificate.as_ref());
    // The older folders contain a key that was retired.
    let has_retired = match (present, &built.desired.certificate) {
        (Some(present), Some(next)) => present.decrypts_more_than(next),
        (present, _) => present.is_none() && has_retired_key,
    };
    let keep = if has_retired {
        0
    } else {
        context.settings.keep
    };
    let installed = blocking(move || staged.install(keep)).await;
    #[cfg(windows)]
    crate::windows::certificates::remove_unused(&context.settings);
    crate::fault::crash_at("installed");
    if let Err(why) = installed {
        // It may have failed after the files were replaced.
        let before = journal.installed();
        journal.resolve_pending_installation();
        return Err(if journal.installed() == before {
            Outcome::Failed(why)
        } else {
            Outcome::Interrupted(why)
        });
    }
    journal.commit().await;
    Ok(())
}

/// Deletes the files of a certificate that was deleted from the cluster.
pub(super) async fn remove(context: &Context, journal: &mut Journal) -> Result<(), Outcome> {
    let settings = Arc::clone(&context.settings);
    let name = &context.settings.name;
    if let Err(why) = blocking(move || install::remove(&settings)).await {
        tracing::warn!(set = %name, why, "cannot remove the files of a deleted certificate");
        return Err(Outcome::Failed(why));
    }
    tracing::warn!(set = %name, "the certificate was deleted from the cluster, and its files from this node");
    journal.record.installed = None;
    journal.record.hook_run = None;
    journal.try_save().await;
    Ok(())
}

async fn stage(
    context: &Context,
    journal: &mut Journal,
    built: &Arc<Built>,
) -> Result<Staged, Outcome> {
    let settings = Arc::clone(&context.settings);
    let built = Arc::clone(built);
    let last_serial = journal.record.serial;
    let staging = blocking(move || {
        let serial = install::next_serial(&settings, last_serial)?;
        Ok::<_, InstallError>((serial, install::stage(&settings, serial, &built.desired)?))
    });
    let (serial, staged) = staging.await.map_err(Outcome::Failed)?;
    journal.record.serial = serial;
    Ok(staged)
}

/// All that must have happened before the staged files replace the installed ones.
async fn prepare(
    context: &Context,
    journal: &mut Journal,
    built: &Arc<Built>,
    staged: &Staged,
) -> Result<(), String> {
    let own = context.clone();
    let installed = journal.record.installed.clone();
    let next = Arc::clone(built);
    blocking(move || {
        install::keep_foreign_files(
            &own.settings,
            installed.as_ref(),
            &next.desired,
            &own.copies,
        )
    })
    .await?;
    #[cfg(windows)]
    crate::windows::certificates::add(&context.settings, staged.folder()).await?;
    journal.begin(&built.desired, staged.version()).await
}

async fn discard(staged: Staged) {
    // If this fails, the next installation removes the staged files.
    let _ = blocking(move || staged.discard()).await;
}

/// These have passed the check before, and no files are there for it to protect. It may fail now for another reason, such
/// as a typo in its command.
async fn restores_lost_files(context: &Context, journal: &Journal, built: &Built) -> bool {
    let installed = journal.record.installed.clone();
    let Some(installed) = installed.filter(|_| journal.has_installed(&built.desired)) else {
        return false;
    };
    let settings = Arc::clone(&context.settings);
    let is_gone = tokio::task::spawn_blocking(move || install::is_gone(&settings, &installed));
    is_gone.await.unwrap_or(false)
}
