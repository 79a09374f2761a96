//! How to find out whether the service that uses a set works.

use std::time::Duration;

use http::{Uri, uri::Scheme};
use serde::Deserialize;

use super::{DurationSetting, InvalidField, hook::check_exec};

/// A regular check of the service: exactly one of `exec` and `url`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct HealthSettings {
    /// Program and arguments, without a shell. The service is healthy if it exits with 0.
    exec: Option<Vec<String>>,
    /// Address such as `http://127.0.0.1:8080/health`. The service is healthy if the answer has a status from 200 to 299.
    url: Option<String>,
    /// Pause between two checks. Default: 10s for a set, 2s for a service.
    pub(crate) interval: Option<DurationSetting>,
    /// Time limit of a check. Default: 5s.
    #[serde(default = "default_timeout")]
    pub(crate) timeout: DurationSetting,
}

/// The configured check.
#[derive(Clone, Debug)]
pub(crate) enum HealthCheck {
    Exec(Vec<String>),
    Url(Uri),
}

impl HealthSettings {
    pub(crate) fn check(&self) -> Result<HealthCheck, InvalidField> {
        match (&self.exec, &self.url) {
            (Some(exec), None) => {
                check_exec(exec)?;
                Ok(HealthCheck::Exec(exec.clone()))
            }
            (None, Some(url)) => {
                let parsed: Option<Uri> = url.parse().ok();
                let usable = parsed
                    .filter(|url| url.scheme() == Some(&Scheme::HTTP) && url.host().is_some());
                usable.map(HealthCheck::Url).ok_or_else(|| {
                    let why = format!(
                        "{url:?} is not an address such as \"http://127.0.0.1:8080/health\"; for https use exec"
                    );
                    InvalidField::new("url", why)
                })
            }
            _ => Err(InvalidField::new(
                "exec",
                "a health check needs exactly one of exec and url",
            )),
        }
    }
}

fn default_timeout() -> DurationSetting {
    DurationSetting::of(Duration::from_secs(5))
}
