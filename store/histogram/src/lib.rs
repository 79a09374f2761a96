//! The part of the crate `base2histogram` that openraft uses, in 64 counters per histogram.
//!
//! openraft records the sizes of its batches in histograms and shows them only with its feature
//! `runtime-stats`, which Holdfast does not enable. The published crate allocates 21 MB of tables for
//! them, half of the memory of an idle node. The workspace replaces it through `[patch.crates-io]`.
//!
//! Cargo ignores the patches of dependencies. A program that depends on Holdfast through a git URL
//! gets the published crate: it works the same and uses 21 MB more memory. These two lines in the
//! program's `Cargo.toml` save them:
//!
//! ```toml
//! [patch.crates-io]
//! base2histogram = { git = "URL of this repository" }
//! ```

use std::{fmt, marker::PhantomData};

/// Counts of values, by their number of significant bits. `T` is there for compatibility only.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Histogram<T = ()> {
    /// Bucket `n` counts the values from `2^n` up to `2^(n+1) - 1`; the first one also counts 0.
    buckets: [u64; 64],
    metadata: PhantomData<T>,
}

impl<T> Default for Histogram<T> {
    fn default() -> Self {
        Self {
            buckets: [0; 64],
            metadata: PhantomData,
        }
    }
}

impl<T> Histogram<T> {
    /// Without values.
    pub fn new() -> Self {
        Self::default()
    }

    /// Counts a value.
    pub fn record(&mut self, value: u64) {
        self.record_n(value, 1);
    }

    /// Counts a value `count` times.
    pub fn record_n(&mut self, value: u64, count: u64) {
        self.buckets[value.max(1).ilog2() as usize] += count;
    }

    /// How many values were counted.
    pub fn total(&self) -> u64 {
        self.buckets.iter().sum()
    }

    /// The lower end of the bucket below or in which the given share of the values is, in per mille.
    fn permille(&self, share: u64) -> u64 {
        let rank = (self.total() * share).div_ceil(1000).max(1);
        let mut seen = 0;
        let bucket = self.buckets.iter().position(|count| {
            seen += count;
            seen >= rank
        });
        bucket.map_or(0, |bucket| 1 << bucket)
    }

    /// The distribution, exact to a factor of two.
    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats {
            samples: self.total(),
            p0_1: self.permille(1),
            p1: self.permille(10),
            p5: self.permille(50),
            p10: self.permille(100),
            p50: self.permille(500),
            p90: self.permille(900),
            p99: self.permille(990),
            p99_9: self.permille(999),
        }
    }
}

/// The distribution of the values in a [`Histogram`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names say which percentile it is")]
pub struct PercentileStats {
    pub samples: u64,
    pub p0_1: u64,
    pub p1: u64,
    pub p5: u64,
    pub p10: u64,
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    pub p99_9: u64,
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            samples,
            p50,
            p90,
            p99,
            ..
        } = self;
        write!(
            f,
            "[samples: {samples}, P50: {p50}, P90: {p90}, P99: {p99}]"
        )
    }
}

/// Histograms by name. The published crate draws them.
#[derive(Clone, Debug, Default)]
pub struct AsciiChart(Vec<(String, Histogram)>);

impl AsciiChart {
    /// Without histograms.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a histogram.
    #[must_use]
    pub fn add(mut self, name: impl Into<String>, histogram: Histogram) -> Self {
        self.0.push((name.into(), histogram));
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_powers_of_two() {
        let mut histogram = Histogram::<()>::new();
        assert_eq!(histogram.percentile_stats().p50, 0);
        histogram.record_n(5, 98);
        histogram.record(0);
        histogram.record(u64::MAX);
        let stats = histogram.percentile_stats();
        assert_eq!((stats.samples, stats.p1, stats.p50), (100, 1, 4));
        assert_eq!((stats.p99, stats.p99_9), (4, 1 << 63));
    }
}
