//! File permissions.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

/// Permissions such as `"0640"`, without set-user-id, set-group-id and sticky bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FileMode(u32);

impl FileMode {
    pub(crate) const fn of(bits: u32) -> Self {
        Self(bits & 0o777)
    }

    pub(crate) fn bits(self) -> u32 {
        self.0
    }
}

impl FromStr for FileMode {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let is_octal =
            (3..=4).contains(&text.len()) && text.bytes().all(|byte| (b'0'..=b'7').contains(&byte));
        match u32::from_str_radix(text, 8) {
            Ok(bits @ 0..=0o777) if is_octal => Ok(Self(bits)),
            _ => Err(format!(
                "{text:?} is not a valid mode; use \"0000\" to \"0777\", such as \"0640\""
            )),
        }
    }
}

impl fmt::Display for FileMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:04o}", self.0)
    }
}

impl<'de> Deserialize<'de> for FileMode {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?
            .parse()
            .map_err(D::Error::custom)
    }
}

impl Serialize for FileMode {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn modes_contain_permission_bits_only() {
        assert_eq!("0640".parse(), Ok(FileMode::of(0o640)));
        assert_eq!("750".parse(), Ok(FileMode::of(0o750)));
        for wrong in ["", "64", "4755", "0888", "rw-r--r--", "+644", "00640"] {
            assert!(wrong.parse::<FileMode>().is_err(), "{wrong:?} was accepted");
        }
    }
}
