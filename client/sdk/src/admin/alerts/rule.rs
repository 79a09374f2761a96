//! Which findings a receiver gets, and when.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{AlertError, invalid};
use crate::{Finding, Severity, units};

/// Which findings a receiver gets, and when.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct AlertRule {
    /// The lowest severity that is sent. Default: warning.
    pub severity: Severity,
    /// Send only the findings with these [ids](Finding::IDS). Default: empty, which means all.
    pub only: Vec<String>,
    /// Send no findings with these ids.
    pub except: Vec<String>,
    /// How long a finding must last before it is sent, and be gone before it is resolved. Default: one minute, so that
    /// a restart causes no alert. At most a year.
    #[serde(with = "units::duration")]
    pub after: Duration,
    /// The interval of reminders, from 10 s to a year. Default: four hours.
    #[serde(with = "units::duration")]
    pub repeat: Duration,
}

impl Default for AlertRule {
    fn default() -> Self {
        Self {
            severity: Severity::Warning,
            only: Vec::new(),
            except: Vec::new(),
            after: Duration::from_secs(60),
            repeat: Duration::from_secs(4 * 60 * 60),
        }
    }
}

impl AlertRule {
    /// Whether findings of this kind and severity are sent.
    pub fn selects(&self, id: &str, severity: Severity) -> bool {
        let is_in = |ids: &[String]| ids.iter().any(|listed| listed == id);
        severity >= self.severity
            && (self.only.is_empty() || is_in(&self.only))
            && !is_in(&self.except)
    }

    /// Reads and checks a stored rule.
    pub fn from_json(json: &str) -> Result<Self, AlertError> {
        let rule: Self = serde_json::from_str(json).map_err(|error| invalid(error.to_string()))?;
        rule.check().map(|()| rule)
    }

    /// The rule as the JSON that the cluster stores.
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("a rule consists of text")
    }

    pub(super) fn check(&self) -> Result<(), AlertError> {
        let mut ids = self.only.iter().chain(&self.except);
        if let Some(id) = ids.find(|id| !Finding::IDS.contains(&id.as_str())) {
            let known = Finding::IDS.join(", ");
            return Err(invalid(format!(
                "no finding has the id {id:?}; use one of {known}"
            )));
        }
        if self.repeat < MIN_REPEAT || self.repeat.max(self.after) > MAX_TIME {
            return Err(invalid(
                "`repeat` must be 10s to 365d, and `after` at most 365d",
            ));
        }
        Ok(())
    }
}

const MIN_REPEAT: Duration = Duration::from_secs(10);
const MAX_TIME: Duration = Duration::from_secs(365 * 24 * 60 * 60);
