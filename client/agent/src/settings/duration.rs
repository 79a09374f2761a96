//! Durations with a unit.

use std::{str::FromStr, time::Duration};

use holdfast_model::duration;
use serde::{Deserialize, Deserializer, de::Error as _};

/// A duration such as `500ms`, `10s`, `5m` or `2h`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd)]
pub(crate) struct DurationSetting(Duration);

impl DurationSetting {
    pub(crate) const fn of(duration: Duration) -> Self {
        Self(duration)
    }

    pub(crate) fn get(self) -> Duration {
        self.0
    }
}

impl FromStr for DurationSetting {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parsed = duration::parse(text);
        match parsed.ok_or_else(|| format!("{text:?} is not a duration; {}", duration::ADVICE))? {
            parsed if (1..=MAX_MS).contains(&parsed.as_millis()) => Ok(Self(parsed)),
            _ => Err(format!("{text:?} is out of range; use 1ms to 365d")),
        }
    }
}

impl<'de> Deserialize<'de> for DurationSetting {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?
            .parse()
            .map_err(D::Error::custom)
    }
}

/// One year.
const MAX_MS: u128 = 8_760 * 3_600_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_require_a_unit() {
        assert_eq!(
            "500ms".parse(),
            Ok(DurationSetting::of(Duration::from_millis(500)))
        );
        assert_eq!(
            "2h".parse(),
            Ok(DurationSetting::of(Duration::from_secs(7_200)))
        );
        for wrong in ["", "5", "s", "0s", "-1s", "9999999h", "5é"] {
            assert!(
                wrong.parse::<DurationSetting>().is_err(),
                "{wrong:?} was accepted"
            );
        }
    }
}
