//! The changes of etcd, in whole revisions and across reconnects.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::FutureExt as _;
use holdfast_proto::etcd::{
    etcdserverpb::WatchResponse,
    mvccpb::{KeyValue, event::EventType},
};
use tonic::Streaming;

use super::{error::MigrationError, source::Source, writer::TransactionSize};
use crate::output::Output;

pub(super) struct Feed {
    /// The last revision that was returned.
    revision: i64,
    stream: Option<Streaming<WatchResponse>>,
    /// Received events, and their size.
    events: Vec<(EventType, KeyValue)>,
    size: TransactionSize,
    /// Whether the last revision in `events` may continue in the next response.
    is_fragment: bool,
}

/// The new state of each changed key; `None`: it was deleted.
pub(super) type Changes = BTreeMap<Bytes, Option<KeyValue>>;

impl Feed {
    pub(super) fn after(revision: i64) -> Self {
        Self {
            revision,
            stream: None,
            events: Vec::new(),
            size: TransactionSize::default(),
            is_fragment: false,
        }
    }

    /// Waits for the next revisions: as many as fit into a transaction, at least one. Reconnects without a time limit.
    pub(super) async fn next(
        &mut self,
        source: &mut Source,
        output: &Output,
    ) -> Result<Changes, MigrationError> {
        loop {
            match self.receive(source).await {
                Ok(()) => return Ok(self.take()),
                Err(MigrationError::Unavailable(cause)) => {
                    output.warn(format_args!("etcd is unavailable ({cause}); reconnecting"));
                    *self = Self::after(self.revision);
                    source.fail_over().await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Waits for one complete revision, and adds those that have already arrived.
    async fn receive(&mut self, source: &mut Source) -> Result<(), MigrationError> {
        loop {
            let must_wait = self.complete_revisions().next().is_none();
            let stream = match &mut self.stream {
                Some(stream) => stream,
                None => self.stream.insert(source.watch(self.revision).await?),
            };
            let response = if must_wait {
                stream.message().await?
            } else if self.size.fits()
                && let Some(response) = stream.message().now_or_never()
            {
                response?
            } else {
                return Ok(());
            };
            let ended = || MigrationError::Unavailable("the watch ended".to_owned());
            self.add(response.ok_or_else(ended)?)?;
        }
    }

    fn add(&mut self, response: WatchResponse) -> Result<(), MigrationError> {
        if response.compact_revision > 0 {
            return Err(MigrationError::Compacted);
        }
        if response.canceled {
            return Err(MigrationError::Unavailable(response.cancel_reason));
        }
        self.is_fragment = response.fragment;
        let known = self.events.len();
        let events = response.events.into_iter();
        self.events
            .extend(events.filter_map(|event| Some((event.r#type(), event.kv?))));
        self.size = size_with(self.size, &self.events[known..]);
        if self
            .revisions()
            .any(|events| events.len() > MAX_REVISION_EVENTS)
        {
            return Err(MigrationError::TooLarge);
        }
        Ok(())
    }

    fn revisions(&self) -> impl DoubleEndedIterator<Item = &[(EventType, KeyValue)]> {
        self.events
            .chunk_by(|(_, one), (_, next)| one.mod_revision == next.mod_revision)
    }

    fn complete_revisions(&self) -> impl Iterator<Item = &[(EventType, KeyValue)]> {
        let mut revisions = self.revisions();
        if self.is_fragment {
            revisions.next_back();
        }
        revisions
    }

    fn take(&mut self) -> Changes {
        let (mut size, mut taken) = (TransactionSize::default(), 0);
        for revision in self.complete_revisions() {
            size = size_with(size, revision);
            if taken > 0 && !size.fits() {
                break;
            }
            taken += revision.len();
        }
        let mut changes = Changes::new();
        for (kind, pair) in self.events.drain(..taken) {
            self.revision = pair.mod_revision;
            changes.insert(pair.key.clone(), (kind == EventType::Put).then_some(pair));
        }
        self.size = size_with(TransactionSize::default(), &self.events);
        changes
    }
}

fn size_with(size: TransactionSize, events: &[(EventType, KeyValue)]) -> TransactionSize {
    events
        .iter()
        .fold(size, |size, (_, pair)| size.with(&pair.key, &pair.value))
}

/// The deletion of a range can have any number of events, and each costs a read. Above this, keys are compared in pages.
const MAX_REVISION_EVENTS: usize = 2_000;
