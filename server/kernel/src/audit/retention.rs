//! How long records are kept. Whole segments are deleted, the oldest first.

use std::{
    fs,
    path::{Path, PathBuf},
};

use super::segment;

#[derive(Clone, Copy, Debug)]
pub struct Retention {
    /// The size at which a new segment starts.
    pub(super) segment_bytes: u64,
    /// The age at which a new segment starts.
    pub(super) segment_ms: u64,
    pub(super) keep_ms: u64,
    /// Of all segments of one log. It wins over the age.
    pub(super) max_bytes: u64,
}

impl Retention {
    pub(super) fn new(keep_days: u32, max_mib: u32) -> Self {
        let (keep_ms, max_bytes) = (u64::from(keep_days) * DAY_MS, u64::from(max_mib) << 20);
        Self {
            segment_bytes: (max_bytes / 16).min(8 << 20),
            segment_ms: (keep_ms / 4).min(7 * DAY_MS),
            keep_ms,
            max_bytes,
        }
    }

    /// Whether records of this time need not be kept.
    pub(crate) fn is_over(&self, at_ms: u64, now_ms: u64) -> bool {
        at_ms.saturating_add(self.keep_ms) < now_ms
    }

    /// How many of these segments are deleted before another one begins; never the last. One has expired when the first
    /// record of the next has, so a log that has lost nothing begins with an expired record or with its very first.
    pub(super) fn dispensable(&self, segments: &[(u64, PathBuf)], now_ms: u64) -> usize {
        let mut bytes = self.segment_bytes + size(segments);
        let gone = segments.windows(2).take_while(|pair| {
            let is_too_large = bytes > self.max_bytes;
            bytes = bytes.saturating_sub(size(&pair[..1]));
            is_too_large
        });
        gone.count().max(self.expired(segments, now_ms))
    }

    /// A segment that begins in the future or before an earlier one was begun with a wrong clock, and decides nothing.
    fn expired(&self, segments: &[(u64, PathBuf)], now_ms: u64) -> usize {
        let (mut count, mut latest_ms) = (0, 0);
        for (place, (_, path)) in segments.iter().enumerate() {
            match segment::first_record(path).map(|first| first.at_ms) {
                Some(at_ms) if at_ms < latest_ms || (at_ms > now_ms && place > 0) => {}
                Some(at_ms) if self.is_over(at_ms, now_ms) => (count, latest_ms) = (place, at_ms),
                None if place == 0 => {}
                _ => break,
            }
        }
        count
    }

    /// Whether the segments before these were deleted for their age or their size.
    pub(super) fn explains_start(&self, segments: &[(u64, PathBuf)], now_ms: u64) -> bool {
        let oldest = segments
            .first()
            .and_then(|(_, path)| segment::first_record(path));
        oldest.is_some_and(|oldest| self.is_over(oldest.at_ms, now_ms))
            || size(segments) + 2 * self.segment_bytes > self.max_bytes
    }

    /// Says so if records will soon be deleted for their size, or are already.
    pub(super) fn space_problem(&self, folder: &Path, now_ms: u64) -> Option<String> {
        let segments = segment::list(folder).ok()?;
        let oldest = segment::first_record(&segments.first()?.1)?.at_ms;
        let bytes = size(&segments);
        (bytes > self.max_bytes / 4 * 3 && !self.is_over(oldest, now_ms)).then(|| {
            format!(
                "its audit log takes {} of {} MiB after {} of {} days; when it is full, the oldest records are deleted",
                bytes >> 20,
                self.max_bytes >> 20,
                now_ms.saturating_sub(oldest) / DAY_MS,
                self.keep_ms / DAY_MS
            )
        })
    }
}

impl Default for Retention {
    fn default() -> Self {
        super::Settings::default().retention()
    }
}

pub(super) fn delete(segments: &[(u64, PathBuf)]) {
    for (_, path) in segments {
        if let Err(error) = fs::remove_file(path) {
            tracing::warn!(%error, "could not delete an old segment of an audit log");
        }
    }
}

fn size(segments: &[(u64, PathBuf)]) -> u64 {
    let sizes = segments
        .iter()
        .filter_map(|(_, path)| fs::metadata(path).ok());
    sizes.map(|metadata| metadata.len()).sum()
}

const DAY_MS: u64 = 24 * 60 * 60 * 1_000;
