//! Cluster time, which leaders stamp into commands.

use std::{
    fmt,
    time::{Duration, SystemTime},
};

use serde::{Serialize, Serializer};

/// A point in cluster time, in milliseconds since 1970-01-01 UTC.
///
/// A later revision has an earlier time only after a correction of cluster time. A timestamp is displayed and serialized
/// as RFC 3339 text in UTC, such as `2023-11-14T22:13:20.123Z`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timestamp(u64);

impl Timestamp {
    /// Creates a timestamp from milliseconds since 1970-01-01 UTC.
    pub fn from_millis(millis: u64) -> Self {
        Self(millis)
    }

    /// Returns the milliseconds since 1970-01-01 UTC.
    pub fn as_millis(self) -> u64 {
        self.0
    }

    /// Returns the milliseconds since `earlier`, or 0 if `earlier` is later.
    pub fn millis_since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }

    /// Formats it for people, in UTC and to the second, such as `2023-11-14 22:13:20`.
    #[doc(hidden)]
    pub fn to_short_text(self) -> String {
        match self.on_calendar() {
            Some(time) => time.strftime("%F %T").to_string(),
            None => self.to_string(),
        }
    }

    /// `None` after the year 9999, with which RFC 3339 ends.
    fn on_calendar(self) -> Option<jiff::Timestamp> {
        jiff::Timestamp::from_millisecond(self.0.try_into().ok()?).ok()
    }
}

/// Converts a time such as the end of a certificate, so that it can be displayed. A time before 1970 becomes 0.
impl From<SystemTime> for Timestamp {
    fn from(time: SystemTime) -> Self {
        let since = time.duration_since(SystemTime::UNIX_EPOCH);
        let millis = since.unwrap_or_default().as_millis();
        Self(u64::try_from(millis).unwrap_or(u64::MAX))
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.on_calendar() {
            Some(time) => f.pad(&format!("{time:.3}")),
            None => f.pad(&format!("{} ms", self.0)),
        }
    }
}

/// When this release was made, 2027-01-01, as the time since 1970.
#[doc(hidden)]
pub const RELEASED: Duration = Duration::from_secs(1_798_761_600);

/// Whether a time lies before this release was made, so that a clock that shows it was never set.
#[doc(hidden)]
pub fn is_unset(time: impl Into<Timestamp>) -> bool {
    u128::from(time.into().0) < RELEASED.as_millis()
}

impl Serialize for Timestamp {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}
