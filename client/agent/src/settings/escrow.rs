//! `[[escrow]]`: a secret that the agent generates, deposits and puts to use.

use std::time::Duration;

use serde::Deserialize;

use super::{DurationSetting, InvalidField};

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct EscrowSettings {
    /// What the secret is for, such as `disk`: a part of its key.
    pub(crate) name: String,
    /// Program and arguments that put the secret on standard input to use, in place of the previous one.
    pub(crate) exec: Vec<String>,
    /// Program and arguments that say whether a secret is still in use. Default: `exec` with `--check`, if it offers that.
    #[serde(default)]
    pub(crate) check: Vec<String>,
    /// The form of the secret. Default: `digits`.
    #[serde(default)]
    pub(crate) format: SecretFormat,
    /// Age at which it is replaced. Default: 180d.
    #[serde(default = "default_max_age")]
    pub(crate) max_age: DurationSetting,
    /// How long it still works after it was first revealed. Default: 8h.
    #[serde(default = "default_after_reveal")]
    pub(crate) after_reveal: DurationSetting,
    /// How long a routine replacement waits for a backup with the new secret. Default: 2d, or `max_age` if that is shorter.
    backup_wait: Option<DurationSetting>,
    /// Time limit of the programs, after which they and their child processes are killed. Default: 5m.
    #[serde(default = "default_timeout")]
    pub(crate) timeout: DurationSetting,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum SecretFormat {
    /// Eight groups of six digits, which can be read out and typed with any keyboard layout: 159 bits.
    #[default]
    Digits,
    /// Five groups of five letters and digits, for systems that require several kinds of characters: 145 bits.
    Password,
    /// A recovery password of BitLocker: eight groups, each 11 times a number of 16 bits. The program prints its protector's id.
    Bitlocker,
}

impl EscrowSettings {
    pub(crate) fn table(&self) -> String {
        format!("escrow[{}]", self.name)
    }

    pub(crate) fn backup_wait(&self) -> Duration {
        let default = self.max_age.get().min(Duration::from_hours(48));
        self.backup_wait.as_ref().map_or(default, |wait| wait.get())
    }

    pub(super) fn check(&self) -> Result<(), InvalidField> {
        let is_allowed =
            |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"_-".contains(&byte);
        if !(1..=63).contains(&self.name.len()) || !self.name.bytes().all(is_allowed) {
            return Err(InvalidField::new(
                "name",
                "use 1 to 63 of a-z, 0-9, '_' and '-'",
            ));
        }
        if self.exec.first().is_none_or(String::is_empty) {
            return Err(InvalidField::new(
                "exec",
                "name a program, as in [\"/usr/local/sbin/set-key\"]",
            ));
        }
        if self.max_age.get() < Duration::from_secs(1) {
            Err(InvalidField::new("max_age", "use at least 1s"))
        } else {
            Ok(())
        }
    }
}

fn default_max_age() -> DurationSetting {
    DurationSetting::of(Duration::from_hours(180 * 24))
}

fn default_after_reveal() -> DurationSetting {
    DurationSetting::of(Duration::from_hours(8))
}

fn default_timeout() -> DurationSetting {
    DurationSetting::of(Duration::from_mins(5))
}
