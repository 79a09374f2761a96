//! Durations and sizes as people write them in configurations: `30s`, `5 MiB`.
//!
//! ```
//! use std::time::Duration;
//!
//! #[derive(serde::Deserialize, serde::Serialize)]
//! struct Upload {
//!     #[serde(with = "holdfast_client::units::duration")]
//!     timeout: Duration,
//!     #[serde(with = "holdfast_client::units::size")]
//!     limit: u64,
//!     #[serde(default, with = "holdfast_client::units::duration::option")]
//!     keep_for: Option<Duration>,
//! }
//!
//! let upload: Upload = serde_json::from_str(r#"{"timeout": "1m 30s", "limit": "5 MiB"}"#)?;
//! assert_eq!(upload.timeout, Duration::from_secs(90));
//! assert_eq!(upload.limit, 5 << 20);
//! # Ok::<(), serde_json::Error>(())
//! ```

/// Defines the module `option` within the module of a unit.
macro_rules! option {
    ($type:ty) => {
        /// The same for an `Option`. Also give the field serde's `default`, so that it may be missing in any format.
        pub mod option {
            use serde::{Deserialize, Deserializer, Serialize, Serializer};

            #[derive(Deserialize, Serialize)]
            #[serde(transparent)]
            struct WithUnit(#[serde(with = "super")] $type);

            /// Serializes `None`, or a value with its unit.
            pub fn serialize<S: Serializer>(
                value: &Option<$type>,
                to: S,
            ) -> Result<S::Ok, S::Error> {
                value.map(WithUnit).serialize(to)
            }

            /// Deserializes `None`, or a value with its unit.
            pub fn deserialize<'de, D: Deserializer<'de>>(
                from: D,
            ) -> Result<Option<$type>, D::Error> {
                Ok(Option::<WithUnit>::deserialize(from)?.map(|value| value.0))
            }
        }
    };
}

/// A [`std::time::Duration`] as text with units: `500ms`, `30s`, `1h 30m`, `7d`.
///
/// ```
/// #[derive(serde::Deserialize)]
/// struct Upload {
///     #[serde(with = "holdfast_client::units::duration")]
///     timeout: std::time::Duration,
/// }
/// ```
pub mod duration {
    use std::time::Duration;

    use holdfast_proto::Value;
    use serde::{Deserialize, Deserializer, Serializer, de::Error as _};

    option!(std::time::Duration);

    /// Serializes a duration as text, in the largest unit that needs no fraction.
    pub fn serialize<S: Serializer>(duration: &Duration, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&Value::from(*duration).to_string())
    }

    /// Deserializes a duration from text with units, such as `1m 30s`.
    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Duration, D::Error> {
        let text = String::deserialize(from)?;
        holdfast_model::duration::parse(&text)
            .ok_or_else(|| D::Error::custom("expected a duration with its unit, such as 30s or 5m"))
    }
}

/// A number of bytes as text with a unit: `512`, `64 KiB`, `1.5 GB`.
///
/// ```
/// #[derive(serde::Deserialize)]
/// struct Upload {
///     #[serde(with = "holdfast_client::units::size")]
///     limit: u64,
/// }
/// ```
pub mod size {
    use serde::{Deserializer, Serializer, de::Error, de::Visitor};

    option!(u64);

    const UNITS: [(&str, u64); 10] = [
        ("", 1),
        ("b", 1),
        ("kb", 1_000),
        ("kib", 1 << 10),
        ("mb", 1_000_000),
        ("mib", 1 << 20),
        ("gb", 1_000_000_000),
        ("gib", 1 << 30),
        ("tb", 1_000_000_000_000),
        ("tib", 1 << 40),
    ];

    /// Serializes a number of bytes in the largest binary unit that needs no fraction.
    pub fn serialize<S: Serializer>(bytes: &u64, to: S) -> Result<S::Ok, S::Error> {
        let units = [(40, "TiB"), (30, "GiB"), (20, "MiB"), (10, "KiB")];
        let unit = units
            .iter()
            .find(|(shift, _)| *bytes > 0 && bytes.trailing_zeros() >= *shift);
        match unit {
            Some((shift, unit)) => to.serialize_str(&format!("{} {unit}", bytes >> shift)),
            None => to.serialize_u64(*bytes),
        }
    }

    /// Deserializes a size from a number of bytes, or from text with a unit.
    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<u64, D::Error> {
        from.deserialize_any(SizeVisitor)
    }

    struct SizeVisitor;

    impl Visitor<'_> for SizeVisitor {
        type Value = u64;

        fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            f.write_str("a size such as 5 MiB")
        }

        fn visit_u64<E: Error>(self, bytes: u64) -> Result<u64, E> {
            Ok(bytes)
        }

        fn visit_i64<E: Error>(self, bytes: i64) -> Result<u64, E> {
            u64::try_from(bytes).map_err(|_| E::custom("a size cannot be negative"))
        }

        fn visit_str<E: Error>(self, text: &str) -> Result<u64, E> {
            parse(text).ok_or_else(|| E::custom("expected a size such as 512, 64 KiB or 1.5 GB"))
        }
    }

    fn parse(text: &str) -> Option<u64> {
        let text = text.trim();
        let end = text.find(|character: char| !character.is_ascii_digit() && character != '.');
        let (number, unit) = text.split_at(end.unwrap_or(text.len()));
        let unit = unit.trim().to_ascii_lowercase();
        let (_, factor) = UNITS.iter().find(|(name, _)| *name == unit)?;
        match number.parse::<u64>() {
            Ok(number) => number.checked_mul(*factor),
            Err(_) => {
                let bytes = number.parse::<f64>().ok()? * *factor as f64;
                (bytes.fract() == 0.0 && bytes < u64::MAX as f64).then_some(bytes as u64)
            }
        }
    }

    #[cfg(test)]
    mod tests {
        use super::*;

        #[test]
        fn sizes_have_decimal_and_binary_units() {
            for (text, bytes) in [
                ("512", Some(512)),
                ("5 MiB", Some(5 << 20)),
                ("5mb", Some(5_000_000)),
                ("1.5 GiB", Some(3 << 29)),
                ("0.3 B", None),
                ("5 M", None),
                ("-1", None),
                ("", None),
                ("99999999 TiB", None),
            ] {
                assert_eq!(parse(text), bytes, "{text}");
            }
        }
    }
}
