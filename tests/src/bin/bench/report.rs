//! Prints results as Markdown tables.

use std::time::Duration;

use hdrhistogram::Histogram;
use holdfast_tests::figures;

/// Starts a table of single values.
pub(crate) fn title(title: &str) {
    figures::table(title, &["", "measured"]);
}

/// Prints a value.
pub(crate) fn add(name: impl AsRef<str>, value: f64, unit: &str) {
    figures::row(&[name.as_ref(), &figures::rounded(value, unit)]);
}

/// Prints the median and the maximum of some durations.
pub(crate) fn gaps(name: &str, gaps: &mut [Duration]) {
    gaps.sort_unstable();
    let count = gaps.len();
    for (which, gap) in [("median", gaps.get(count / 2)), ("worst", gaps.last())] {
        let ms = gap.map_or(f64::NAN, |gap| gap.as_secs_f64() * 1e3);
        add(format!("{name}: {which} of {count}"), ms, "ms");
    }
}

/// Latencies from a microsecond to a minute, with three digits.
pub(crate) fn histogram() -> Histogram<u64> {
    Histogram::new_with_bounds(1, 60_000_000, 3).expect("the bounds are in order")
}

/// A quantile in ms.
pub(crate) fn quantile_ms(histogram: &Histogram<u64>, quantile: f64) -> f64 {
    histogram.value_at_quantile(quantile) as f64 / 1e3
}

/// Bytes in megabytes.
pub(crate) fn megabytes(bytes: u64) -> f64 {
    bytes as f64 / 1e6
}
