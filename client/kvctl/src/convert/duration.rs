//! Durations with a unit, parsed and printed.

use std::time::Duration;

/// Parses `500ms`, `10s`, `5m`, `2h` or `7d`.
pub(crate) fn parse(text: &str) -> Result<Duration, String> {
    parse_up_to(text, 365)
}

/// Like [`parse`], with another limit than a year.
pub(crate) fn parse_up_to(text: &str, days: u64) -> Result<Duration, String> {
    let digits = text.trim_end_matches(|character: char| character.is_ascii_alphabetic());
    let unit_ms = match &text[digits.len()..] {
        "ms" => 1,
        "s" => 1_000,
        "m" => 60_000,
        "h" => 3_600_000,
        "d" => 86_400_000,
        _ => return Err(FORM.to_owned()),
    };
    let number: u64 = digits.parse().map_err(|_| FORM)?;
    match number.checked_mul(unit_ms) {
        Some(millis) if millis <= days * 86_400_000 => Ok(Duration::from_millis(millis)),
        _ => Err(format!("use at most {days}d")),
    }
}

/// Like [`parse`], but rejects zero.
pub(crate) fn parse_nonzero(text: &str) -> Result<Duration, String> {
    nonzero(parse(text)?)
}

pub(crate) fn nonzero(duration: Duration) -> Result<Duration, String> {
    match duration {
        Duration::ZERO => Err("the duration must be longer than zero".to_owned()),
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

const FORM: &str = "use a whole number with one unit: 500ms, 10s, 90m, 2h or 7d";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_require_a_unit() {
        assert_eq!(parse("500ms"), Ok(Duration::from_millis(500)));
        assert_eq!(parse("2h"), Ok(Duration::from_secs(7_200)));
        assert_eq!(parse("0s"), Ok(Duration::ZERO));
        for wrong in [
            "",
            "5",
            "s",
            "5 s",
            "-1s",
            "1.5s",
            "5w",
            "9999999999d",
            "5é",
        ] {
            assert!(parse(wrong).is_err(), "{wrong:?} was accepted");
        }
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
