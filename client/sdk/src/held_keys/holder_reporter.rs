//! The reports of a handle of a named key or an encryption certificate. A holder is the place that keeps the key.

use std::sync::Arc;

use crate::{Client, Report, Reporter, cache::HolderShare};

/// Reports for the holder to which a handle belongs.
pub(crate) enum HolderReporter {
    /// The process is the holder.
    Process(Reporter),
    /// The client is that of an embedded replica, whose member is the holder.
    Member(HolderShare),
}

impl HolderReporter {
    /// `instance` names the process.
    pub(crate) fn new(client: &Client, instance: String) -> Self {
        match client.replica_caches() {
            Some(caches) => Self::Member(Arc::clone(caches.holder_reports()).share(instance)),
            None => Self::Process(client.reporter(instance)),
        }
    }

    /// Whether the holder can start without servers, even if the handle has no cache.
    pub(crate) fn has_replica(&self) -> bool {
        matches!(self, Self::Member(_))
    }

    /// What to send before a cache is first written. A member never starts from a cache that is older than its replica.
    pub(crate) fn announcement(&self, report: Report) -> Option<(Reporter, Report)> {
        match self {
            Self::Process(reporter) => Some((reporter.clone(), report)),
            Self::Member(_) => None,
        }
    }

    /// See [`Reporter::tell`].
    pub(crate) fn tell(&self, report: Report) {
        match self {
            Self::Process(reporter) => reporter.tell(report),
            Self::Member(share) => share.tell(report),
        }
    }

    /// See [`Reporter::announce`].
    pub(crate) async fn announce(&self, report: Report) {
        match self {
            Self::Process(reporter) => reporter.announce(report).await,
            Self::Member(share) => share.announce(report).await,
        }
    }
}
