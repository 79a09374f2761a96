//! The keys of both stores in order, with one page of each in memory.

use std::{cmp::Ordering, collections::VecDeque};

use holdfast_client::{Client, Entry, KeyRange, RangeOptions};
use holdfast_proto::etcd::mvccpb::KeyValue;

use super::{error::MigrationError, source::Source};

/// Joins one revision of etcd with the current keys of Holdfast.
pub(super) struct Pages<'a> {
    source: &'a mut Source,
    client: &'a Client,
    revision: i64,
    etcd: Cursor<KeyValue>,
    holdfast: Cursor<Entry>,
    /// etcd limits a page by keys only, so this number adapts to their size.
    limit: i64,
    /// The number of keys in etcd, known after the first page.
    pub(super) total: u64,
}

/// One key in etcd and in Holdfast.
pub(super) type Pair = (Option<KeyValue>, Option<Entry>);

struct Cursor<T> {
    page: VecDeque<T>,
    unread: Option<KeyRange>,
}

impl<'a> Pages<'a> {
    pub(super) fn new(source: &'a mut Source, client: &'a Client, revision: i64) -> Self {
        Self {
            etcd: Cursor::new(&source.range),
            holdfast: Cursor::new(&source.range),
            source,
            client,
            revision,
            limit: FIRST_PAGE_KEYS,
            total: 0,
        }
    }

    pub(super) async fn next(&mut self) -> Result<Option<Pair>, MigrationError> {
        self.read_etcd().await?;
        self.read_holdfast().await?;
        let order = match (self.etcd.page.front(), self.holdfast.page.front()) {
            (Some(pair), Some(entry)) => pair.key[..].cmp(entry.key.as_bytes()),
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
            (None, None) => return Ok(None),
        };
        Ok(Some((
            self.etcd.page.pop_front_if(|_| order.is_le()),
            self.holdfast.page.pop_front_if(|_| order.is_ge()),
        )))
    }

    async fn read_etcd(&mut self) -> Result<(), MigrationError> {
        while let Some(range) = self.etcd.needed() {
            let page = match self.source.page(&range, self.revision, self.limit).await {
                Err(MigrationError::TooLarge) if self.limit > 1 => {
                    self.limit = 1;
                    continue;
                }
                page => page?,
            };
            let sizes = page
                .kvs
                .iter()
                .map(|pair| pair.key.len() + pair.value.len());
            if sizes.sum::<usize>() < PAGE_BYTES / 2 {
                self.limit = (self.limit * 2).min(MAX_PAGE_KEYS);
            }
            self.total = self.total.max(page.count.unsigned_abs());
            let last = page.kvs.last().filter(|_| page.more);
            self.etcd.unread = last.map(|last| range.continue_from([&last.key[..], &[0]].concat()));
            self.etcd.page = page.kvs.into();
        }
        Ok(())
    }

    async fn read_holdfast(&mut self) -> Result<(), MigrationError> {
        while let Some(range) = self.holdfast.needed() {
            let page = self
                .client
                .range(range.clone(), RangeOptions::default())
                .await?;
            self.holdfast.unread = page.next.map(|next| range.continue_from(next.to_bytes()));
            self.holdfast.page = page.entries.into();
        }
        Ok(())
    }
}

impl<T> Cursor<T> {
    fn new(range: &KeyRange) -> Self {
        Self {
            page: VecDeque::new(),
            unread: Some(range.clone()),
        }
    }

    /// The range to read, if the page is used up.
    fn needed(&self) -> Option<KeyRange> {
        self.unread
            .as_ref()
            .filter(|_| self.page.is_empty())
            .cloned()
    }
}

const FIRST_PAGE_KEYS: i64 = 32;
const MAX_PAGE_KEYS: i64 = 1024;
const PAGE_BYTES: usize = 4 * 1024 * 1024;
