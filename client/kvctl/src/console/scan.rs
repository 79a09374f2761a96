//! Reads one page of rows from any number of keys, without the records of Holdfast.
//!
//! A scan holds one response at a time. It stops when the page is full or its budget is spent, and names the key at
//! which the next scan continues.

use std::{
    ops::Bound,
    time::{Duration, Instant},
};

use holdfast_client::{Client, Entry, KeyRange, RangeOptions, ReadError};
use maud::Html;

use super::view::PAGE_ROWS;

pub(super) struct Scan<'a> {
    /// The ranges to scan, in order.
    pub(super) ranges: Vec<KeyRange>,
    /// The first key to read; empty for the first page.
    pub(super) from: &'a [u8],
    pub(super) values: bool,
    /// Keys for each request.
    pub(super) batch: u64,
}

/// What becomes of a key.
pub(super) enum Visit<Row = Html> {
    Skip,
    Row(Row),
    /// One row for all keys with this prefix. The scan continues after them without reading them.
    Folder(Vec<u8>, Row),
}

pub(super) struct Scanned<Row = Html> {
    pub(super) rows: Vec<Row>,
    pub(super) next: Option<Vec<u8>>,
    /// The number of keys from `next` on. It may include keys of the last folder.
    pub(super) remaining: u64,
}

impl<Row> Default for Scanned<Row> {
    fn default() -> Self {
        Self {
            rows: Vec::new(),
            next: None,
            remaining: 0,
        }
    }
}

impl Scan<'_> {
    /// For scans that show or skip over every key.
    pub(super) const LISTING: u64 = PAGE_ROWS as u64 + 1;
    /// For scans that show few of the keys.
    pub(super) const SEARCH: u64 = 10_000;

    pub(super) async fn run<Row>(
        self,
        client: &Client,
        visit: impl Fn(&Entry) -> Visit<Row>,
    ) -> Result<Scanned<Row>, ReadError> {
        let client = client.without_any_records();
        let deadline = Instant::now() + MAX_TIME;
        let mut ranges = self.ranges.iter().peekable();
        let mut cursor = self.from.to_vec();
        let mut scanned = Scanned::default();
        let mut read = 0;
        while let Some(range) = ranges.peek() {
            cursor = cursor.max(range.start().to_vec());
            if !range.contains(&cursor) {
                ranges.next();
                continue;
            }
            let options = RangeOptions {
                limit: self.batch,
                keys_only: !self.values,
                ..RangeOptions::default()
            };
            let page = client
                .range(range.continue_from(cursor.clone()), options)
                .await?;
            scanned.remaining = page.count;
            for entry in &page.entries {
                let key = entry.key.as_bytes();
                let visited = if key < cursor.as_slice() {
                    Visit::Skip
                } else {
                    visit(entry)
                };
                match visited {
                    Visit::Skip => {}
                    _ if scanned.rows.len() == PAGE_ROWS => {
                        scanned.next = Some(key.to_vec());
                        return Ok(scanned);
                    }
                    Visit::Row(row) => scanned.rows.push(row),
                    Visit::Folder(prefix, row) => {
                        scanned.rows.push(row);
                        match KeyRange::prefix(prefix).bounds() {
                            Some((_, Bound::Excluded(end))) => cursor = end.to_vec(),
                            _ => return Ok(scanned),
                        }
                    }
                }
                scanned.remaining = scanned.remaining.saturating_sub(1);
            }
            let Some(next) = page.next.filter(|_| page.more) else {
                ranges.next();
                continue;
            };
            cursor = cursor.max(next.as_bytes().to_vec());
            read += page.entries.len();
            if read >= MAX_KEYS || Instant::now() >= deadline {
                scanned.next = Some(cursor);
                return Ok(scanned);
            }
        }
        Ok(scanned)
    }
}

const MAX_TIME: Duration = Duration::from_secs(1);
const MAX_KEYS: usize = 50_000;
