//! How many instances a step includes.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

/// A step of a rollout: a number of instances such as `1`, or a share of them such as `25%`. Other text is a
/// [`RolloutStepError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
#[non_exhaustive]
pub enum RolloutStep {
    /// A fixed number of instances.
    Instances(u32),
    /// A share of the instances, in percent.
    Percent(u8),
}

/// The error for a step of a rollout that is neither a number nor a percentage.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a step; use a number of instances such as 1, or a share such as 25%")]
pub struct RolloutStepError(String);

impl RolloutStep {
    /// Returns how many of `all` instances use the new values in this step.
    pub fn count(self, all: usize) -> usize {
        match self {
            Self::Instances(count) => all.min(count as usize),
            Self::Percent(share) => (all * usize::from(share)).div_ceil(100),
        }
    }
}

impl FromStr for RolloutStep {
    type Err = RolloutStepError;

    fn from_str(text: &str) -> Result<Self, RolloutStepError> {
        let step = match text.strip_suffix('%') {
            Some(share) => share.parse().ok().map(Self::Percent),
            None => text.parse().ok().map(Self::Instances),
        };
        step.filter(|step| !matches!(step, Self::Instances(0) | Self::Percent(0 | 101..)))
            .ok_or_else(|| RolloutStepError(text.to_owned()))
    }
}

impl fmt::Display for RolloutStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Instances(count) => write!(f, "{count}"),
            Self::Percent(share) => write!(f, "{share}%"),
        }
    }
}

impl From<RolloutStep> for String {
    fn from(step: RolloutStep) -> Self {
        step.to_string()
    }
}

impl TryFrom<String> for RolloutStep {
    type Error = RolloutStepError;

    fn try_from(text: String) -> Result<Self, RolloutStepError> {
        text.parse()
    }
}
