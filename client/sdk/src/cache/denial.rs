//! Keeps the cluster's last word on the disk, whichever process has received it.

use std::{sync::Arc, time::Instant};

use super::{Cache, CacheError};
use crate::Mirror;

/// What a process knows about the denial on the disk.
#[derive(Clone, Copy)]
pub(super) enum Denial {
    Absent,
    /// The mirror has received it, or has started after it. So the mirror knows when it ends.
    Known,
    /// Another process has received it before this time. Only a later answer ends it.
    Foreign(Instant),
}

impl Denial {
    pub(super) fn at_start(cache: &Cache) -> Self {
        if cache.was_denied {
            Self::Known
        } else {
            Self::Absent
        }
    }

    /// Records or ends a denial.
    pub(super) async fn follow(
        &mut self,
        cache: &Arc<Cache>,
        mirror: &Mirror,
    ) -> Result<(), CacheError> {
        if mirror.denial().is_some() {
            *self = Self::Known;
            return cache.blocking(|cache| cache.set_denied(true)).await;
        }
        if !cache.blocking(|cache| Ok(cache.is_denied())).await? {
            *self = Self::Absent;
            return Ok(());
        }
        if cache.is_in_use() || matches!(self, Self::Absent) {
            *self = Self::Foreign(Instant::now());
            return Ok(());
        }
        let has_ended = match *self {
            Self::Foreign(found_at) => mirror.is_allowed_since(found_at),
            _ => mirror.is_allowed(),
        };
        if has_ended {
            cache.blocking(|cache| cache.set_denied(false)).await?;
            *self = Self::Absent;
        }
        Ok(())
    }
}
