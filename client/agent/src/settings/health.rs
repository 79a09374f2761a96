//! How to find out whether the service that uses a set works.

use std::time::Duration;

use http::{Uri, uri::Authority};
use rustls::pki_types::ServerName;
use serde::Deserialize;

use super::{DurationSetting, InvalidField, hook::check_exec};

/// A regular check of the service: exactly one of `exec`, `url`, `tcp` and `listening`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct HealthSettings {
    /// Program and arguments, without a shell. The service is healthy if it exits with 0.
    exec: Option<Vec<String>>,
    /// Address such as `http://127.0.0.1:8080/health`. The service is healthy if the answer has a status from 200 to 299.
    url: Option<String>,
    /// Name of the site for which `url` is asked, in TLS and HTTP. Default: the host in `url`.
    server_name: Option<String>,
    /// `HOST:PORT`. The service is healthy if it accepts a connection.
    tcp: Option<String>,
    /// Units of systemd. The service is healthy if each of them listens on a port. `kvctl app attach` writes it.
    pub(crate) listening: Option<Vec<String>>,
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
    /// With the name of the site.
    Url(Uri, Option<String>),
    Tcp(String),
    #[cfg(unix)]
    Listening(Vec<String>),
}

impl HealthSettings {
    /// The unit, if this is the default check of an app.
    pub(crate) fn unit(&self) -> Option<&str> {
        let (unit, command) = self.exec.as_ref()?.split_last()?;
        (command == holdfast_app::IS_ACTIVE).then_some(unit)
    }

    pub(crate) fn check(&self) -> Result<HealthCheck, InvalidField> {
        if let Some(name) = &self.server_name
            && (self.url.is_none() || ServerName::try_from(name.as_str()).is_err())
        {
            let why = "it needs url, and must be a DNS name such as \"shop.example\"";
            return Err(InvalidField::new("server_name", why));
        }
        match (&self.exec, &self.url, &self.tcp, &self.listening) {
            #[cfg(unix)]
            (None, None, None, Some(units)) => Ok(HealthCheck::Listening(units.clone())),
            (Some(exec), None, None, None) => {
                check_exec(exec)?;
                Ok(HealthCheck::Exec(exec.clone()))
            }
            (None, Some(url), None, None) => match url.parse::<Uri>() {
                Ok(url) if matches!(url.scheme_str(), Some("http" | "https")) => {
                    Ok(HealthCheck::Url(url, self.server_name.clone()))
                }
                _ => {
                    let why = format!(
                        "{url:?} is not an address such as \"http://127.0.0.1:8080/health\""
                    );
                    Err(InvalidField::new("url", why))
                }
            },
            (None, None, Some(address), None) => match address.parse::<Authority>() {
                Ok(parsed) if parsed.port_u16() > Some(0) && !parsed.host().is_empty() => {
                    Ok(HealthCheck::Tcp(address.clone()))
                }
                _ => {
                    let why = format!("{address:?} is not HOST:PORT, such as \"127.0.0.1:5432\"");
                    Err(InvalidField::new("tcp", why))
                }
            },
            _ => Err(InvalidField::new(
                "exec",
                "a health check needs exactly one of exec, url and tcp",
            )),
        }
    }
}

fn default_timeout() -> DurationSetting {
    DurationSetting::of(Duration::from_secs(5))
}
