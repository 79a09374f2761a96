//! Timestamps of the cluster as text, always in UTC.

use std::time::SystemTime;

use holdfast_client::Timestamp;

/// Reads RFC 3339, a date and time in UTC, a date, or a duration before now. A date `is_end` includes its whole day.
pub(crate) fn parse(text: &str, is_end: bool) -> Result<Timestamp, String> {
    let text = text.trim();
    if let Some(ago) = holdfast_model::duration::parse(text) {
        let at = SystemTime::now().checked_sub(ago);
        return Ok(Timestamp::from(at.unwrap_or(SystemTime::UNIX_EPOCH)));
    }
    let in_utc = |_| jiff::tz::Offset::UTC.to_timestamp(text.parse()?);
    let at = text.parse::<jiff::Timestamp>().or_else(in_utc).map_err(|_| {
        "write a date such as 2026-03-31, a time in UTC such as 2026-03-31T14:00, or a duration before now such as 30d"
    })?;
    let day = if is_end && text.len() <= "2026-03-31".len() {
        86_400_000
    } else {
        0
    };
    Ok(Timestamp::from_millis(
        u64::try_from(at.as_millisecond() + day).unwrap_or(0),
    ))
}

/// Like [`parse`], for a time that is still to come. A duration counts from now, and a date means the start of its day.
pub(crate) fn parse_future(text: &str) -> Result<Timestamp, String> {
    let now = SystemTime::now();
    let at = match holdfast_model::duration::parse(text.trim()) {
        Some(ahead) => now.checked_add(ahead).map(Timestamp::from),
        None => parse(text, false).ok(),
    };
    match at {
        Some(at) if at > Timestamp::from(now) => Ok(at),
        Some(_) => Err("this time has passed; a date means the start of its day in UTC".to_owned()),
        None => Err(
            "write a date such as 2030-03-31, a time in UTC such as 2030-03-31T14:00, or a duration from now such as 90d".to_owned(),
        ),
    }
}

/// To the second, for tables.
pub(crate) fn short(at: Timestamp) -> String {
    at.to_short_text()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_printed_in_utc() {
        let at = Timestamp::from_millis(1_700_000_000_123);
        assert_eq!(at.to_string(), "2023-11-14T22:13:20.123Z");
        assert_eq!(short(at), "2023-11-14 22:13:20");
        assert_eq!(
            short(Timestamp::from_millis(u64::MAX)),
            format!("{} ms", u64::MAX)
        );
    }
}
