//! Reads and changes the records of [services that fail over](holdfast_model::service), for `kvctl` and `kvagent`.

use holdfast_model::{
    record::Violation,
    service::{self, Event, Service, ServiceName},
};

use crate::{Client, Entry, HistoryOptions, KeyRange, RangeOptions, ReadError, WriteError};

/// The services of a cluster.
pub struct ServicesClient(Client);

/// Why a service could not be read or changed.
#[derive(Debug, thiserror::Error)]
pub enum ServiceError {
    /// Nothing was changed.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The cause says whether something was changed.
    #[error(transparent)]
    Write(#[from] WriteError),
    /// Its state does not allow this. Nothing was changed.
    #[error(transparent)]
    Refused(#[from] Violation),
}

impl Client {
    /// The services that fail over between nodes.
    #[doc(hidden)]
    pub fn services(&self) -> ServicesClient {
        ServicesClient(self.clone())
    }
}

impl ServicesClient {
    /// The services that the caller may read, by name.
    pub async fn list(&self) -> Result<Vec<Service>, ServiceError> {
        let all = KeyRange::prefix(service::FOLDER);
        let mut entries = Vec::new();
        for range in self
            .0
            .access()
            .allowed(crate::Capability::Read, all)
            .await?
        {
            entries.extend(
                self.0
                    .range_all(range, RangeOptions::default())
                    .await?
                    .entries,
            );
        }
        // `kvctl status` names invalid records.
        Ok(Service::all(entries.iter().map(Entry::stored))
            .into_iter()
            .flatten()
            .collect())
    }

    /// One service, which has no nodes if it is unknown. Also returns the revision of the store.
    pub async fn get(&self, name: &ServiceName) -> Result<(Service, u64), ServiceError> {
        let page = self
            .0
            .range_all(name.range(), RangeOptions::default())
            .await?;
        let service = Service::read(name.clone(), page.entries.iter().map(Entry::stored))?;
        Ok((service, page.revision))
    }

    /// Applies an event to the newest state, and returns the result.
    pub async fn change(&self, name: &ServiceName, event: &Event) -> Result<Service, ServiceError> {
        loop {
            let (mut service, _) = self.get(name).await?;
            let Some(change) = service.change(event)? else {
                return Ok(service);
            };
            if self
                .0
                .transact(change.transaction, change.note)
                .await?
                .succeeded
            {
                service.state = change.state;
                return Ok(service);
            }
        }
    }

    /// The latest events, newest first. The note of each describes it.
    pub async fn events(&self, name: &ServiceName, limit: u64) -> Result<Vec<Entry>, ServiceError> {
        let options = HistoryOptions {
            limit,
            values: true,
            ..HistoryOptions::default()
        };
        let versions = self.0.history(name.state_key(), options).await?.versions;
        Ok(versions.into_iter().map(|version| version.entry).collect())
    }
}
