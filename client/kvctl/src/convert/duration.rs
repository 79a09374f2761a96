//! Durations with a unit, parsed and printed.

use std::time::Duration;

use holdfast_model::duration;

/// Parses a duration of at most a year.
pub(crate) fn parse(text: &str) -> Result<Duration, String> {
    parse_up_to(text, 365)
}

/// Like [`parse`], with another limit than a year.
pub(crate) fn parse_up_to(text: &str, days: u64) -> Result<Duration, String> {
    match duration::parse(text).ok_or(duration::ADVICE)? {
        parsed if parsed <= Duration::from_secs(days * 86_400) => Ok(parsed),
        _ => Err(format!("use at most {days}d")),
    }
}

/// Like [`parse`], but rejects zero.
pub(crate) fn parse_nonzero(text: &str) -> Result<Duration, String> {
    nonzero(parse(text)?)
}

pub(crate) fn nonzero(duration: Duration) -> Result<Duration, String> {
    match duration {
        duration if duration.as_millis() == 0 => {
            Err("the duration must be longer than zero; use at least 1ms".to_owned())
        }
        duration => Ok(duration),
    }
}

/// A duration in its largest units: `1h 5m`, `3.2 s`.
pub(crate) fn show(duration: Duration) -> String {
    let seconds = duration.as_secs();
    match seconds {
        0 => format!("{} ms", duration.as_millis()),
        1..60 => format!("{:.1} s", duration.as_secs_f64()),
        60..3_600 => format!("{}m {}s", seconds / 60, seconds % 60),
        3_600..86_400 => format!("{}h {}m", seconds / 3_600, seconds % 3_600 / 60),
        _ => format!("{}d {}h", seconds / 86_400, seconds % 86_400 / 3_600),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_a_limit() {
        assert_eq!(parse("365d"), Ok(Duration::from_secs(365 * 86_400)));
        assert_eq!(parse("366d").unwrap_err(), "use at most 365d");
    }

    #[test]
    fn durations_are_printed_in_their_largest_units() {
        for (millis, shown) in [
            (7, "7 ms"),
            (3_210, "3.2 s"),
            (65_000, "1m 5s"),
            (3_900_000, "1h 5m"),
            (176_400_000, "2d 1h"),
        ] {
            assert_eq!(show(Duration::from_millis(millis)), shown);
        }
    }
}
