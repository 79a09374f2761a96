//! Durations as people write them, the same in commands, settings files and configurations.

use std::time::Duration;

use jiff::{Span, SpanRelativeTo};

/// Parses one or more numbers with units: `500ms`, `30s`, `1.5h`, `1h 30m`, `7d`. A day has 24 hours. `None` for
/// anything else, and for negative durations.
pub fn parse(text: &str) -> Option<Duration> {
    let text = text.trim();
    // Only a span has days.
    let duration = text.parse().ok().or_else(|| {
        let span: Span = text.parse().ok()?;
        span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()
    });
    Duration::try_from(duration?).ok()
}

/// What to write instead of a text that [`parse`] refuses.
pub const ADVICE: &str = "use a number with a unit, such as 500ms, 10s, 1h30m or 7d";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_require_a_unit_of_fixed_length() {
        for (text, millis) in [
            ("500ms", 500),
            ("0s", 0),
            (" 5 s ", 5_000),
            ("1.5s", 1_500),
            ("1h30m", 5_400_000),
            ("1h 30m", 5_400_000),
            ("7d", 604_800_000),
            ("1d 1s", 86_401_000),
        ] {
            assert_eq!(parse(text), Some(Duration::from_millis(millis)), "{text}");
        }
        for wrong in ["", "5", "s", "-1s", "1 month", "1y", "9999999999d", "5é"] {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
    }
}
