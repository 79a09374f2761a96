//! The first version of a TLS certificate or of trusted roots, with the caches of an embedded replica.

use std::{any::TypeId, time::SystemTime};

use super::{
    BuildVersion, LiveSource, Version,
    start::{First, Opened},
};
use crate::{
    Mirror, StartPolicy,
    cache::{Claim, EarlierStates, Reader, ReplicaCaches, SavedState},
    certificates::CertificateLoadError,
};

/// Starts with the replica's version, unless a process that had kept running would use an earlier one.
pub(super) async fn start<T: Send + Sync + 'static>(
    source: &LiveSource,
    caches: &ReplicaCaches,
    build: &BuildVersion<T>,
) -> Result<(Opened<T>, Claim), CertificateLoadError> {
    let mut earlier =
        EarlierStates::load(caches, &source.prefix, Reader::of(TypeId::of::<T>())).await;
    let mirror = source
        .mirror(First::ByPolicy, None)
        .await
        .map(|(mirror, _)| mirror);
    let newest = match &mirror {
        Ok(mirror) => {
            earlier.forget_ended_history(mirror).await;
            newest(source, mirror, build).await
        }
        Err(error) => Err(error.clone()),
    };
    let is_final = match &newest {
        Ok(newest) => is_valid(&newest.first),
        Err(error) => matches!(error, CertificateLoadError::Denied { .. }),
    };
    let opened = if is_final || source.start == StartPolicy::ServerOnly {
        newest?
    } else {
        let last_good = last_good(source, &earlier, mirror.ok(), build).await;
        last_good.map_or(newest, Ok)?
    };
    let claim = earlier.claim(opened.state.view.revision(), &opened.mirror);
    claim.keep(SavedState::of(&opened.state));
    claim.flush().await;
    Ok((opened, claim))
}

async fn newest<T>(
    source: &LiveSource,
    mirror: &Mirror,
    build: &BuildVersion<T>,
) -> Result<Opened<T>, CertificateLoadError> {
    let (first, state) = source.first_version(mirror, build).await?;
    Ok(Opened {
        mirror: mirror.clone(),
        kept: None,
        first,
        state,
    })
}

/// The newest earlier version that the state of the mirror would not replace.
async fn last_good<T: Send>(
    source: &LiveSource,
    earlier: &EarlierStates,
    mirror: Option<Mirror>,
    build: &BuildVersion<T>,
) -> Option<Opened<T>> {
    let (client, name) = (&source.client, &source.name);
    let newest = mirror.as_ref().map(Mirror::snapshot);
    let stays = |version: &Version<T>| {
        newest
            .as_ref()
            .is_none_or(|newest| build(name, newest, Some(version)).is_err())
    };
    let mut first = None;
    let mut works = |state: &SavedState| {
        first = build(name, &state.snapshot(), None).ok().filter(stays);
        first.is_some()
    };
    let reason = source.reveals.as_deref();
    let state = earlier
        .last_good(client, mirror.as_ref(), reason, &mut works)
        .await?;
    let mirror = mirror.unwrap_or_else(|| {
        let options = source.mirror_options();
        client.mirror_from(
            source.prefix.clone(),
            options,
            state.to_cached(0).for_mirror(),
            None,
            None,
        )
    });
    Some(Opened {
        mirror,
        kept: None,
        first: first?,
        state: state.snapshot(),
    })
}

fn is_valid<T>(version: &Version<T>) -> bool {
    let now = SystemTime::now();
    let mut certificates = version.certificates.iter();
    certificates.any(|it| (it.not_before..it.not_after).contains(&now))
}
