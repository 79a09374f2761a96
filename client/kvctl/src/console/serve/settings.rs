//! The settings file of `console --serve`.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    path::{Path, PathBuf},
    time::Duration,
};

use axum::http::Uri;
use holdfast_client::certificates::CertificateName;
use holdfast_os::guarded_fs;
use serde::{Deserialize, Deserializer, de::Error as _};

use crate::{convert::duration, error::CommandError};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Settings {
    #[serde(deserialize_with = "origin")]
    pub(super) url: Origin,
    pub(super) listen: Option<SocketAddr>,
    #[serde(deserialize_with = "certificate")]
    pub(super) certificate: CertificateName,
    pub(super) token_file: PathBuf,
    #[serde(default = "max_session", deserialize_with = "session")]
    pub(super) session: Duration,
    pub(super) provider: ProviderSettings,
    /// The roles of each group.
    pub(super) groups: BTreeMap<String, Vec<String>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ProviderSettings {
    #[serde(deserialize_with = "issuer")]
    pub(super) issuer: String,
    pub(super) client_id: String,
    pub(super) client_secret_file: Option<PathBuf>,
    pub(super) ca_file: Option<PathBuf>,
    pub(super) scopes: Option<Vec<String>>,
    #[serde(default = "name_claim")]
    pub(super) name_claim: String,
    #[serde(default = "groups_claim")]
    pub(super) groups_claim: String,
}

/// The address of the console, as browsers write it.
pub(super) struct Origin {
    /// Without the brackets of an IPv6 address.
    pub(super) host: String,
    pub(super) port: u16,
    /// The value of the header `Host`.
    pub(super) authority: String,
}

impl Settings {
    /// Paths in the file are relative to its folder.
    pub(super) fn load(file: &Path) -> Result<Self, CommandError> {
        let invalid = |why: String| CommandError::usage(why).context(file.display());
        let text = guarded_fs::read_to_string(file).map_err(|error| {
            invalid(format!(
                "{error}; write the console's settings there, or name another file after --serve"
            ))
        })?;
        let mut settings = Self::parse(&text).map_err(invalid)?;
        let provider = &mut settings.provider;
        let paths = [&mut provider.client_secret_file, &mut provider.ca_file];
        let paths = paths.into_iter().flatten();
        for path in paths.chain([&mut settings.token_file]) {
            *path = file.with_file_name("").join(&path);
        }
        Ok(settings)
    }

    fn parse(text: &str) -> Result<Self, String> {
        // The full error quotes the line, where someone may have put the client secret.
        let settings: Self = toml::from_str(text).map_err(|error| {
            match error.span().filter(|span| span.start > 0) {
                Some(span) => {
                    let line = text[..span.start].matches('\n').count() + 1;
                    format!("line {line}: {}", error.message())
                }
                None => error.message().to_owned(),
            }
        })?;
        if settings.groups.values().all(Vec::is_empty) {
            return Err(
                "[groups] gives no role, so nobody could sign in; add a line such as \"Help Desk\" = [\"helpdesk\"]"
                    .to_owned(),
            );
        }
        Ok(settings)
    }
}

impl std::fmt::Display for Origin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "https://{}", self.authority)
    }
}

/// Whether nobody on the network can read or change the traffic to this address.
pub(super) fn is_protected(url: &str) -> bool {
    is_loopback(url) || url.starts_with("https://") && url.parse::<Uri>().is_ok()
}

pub(super) fn is_loopback(url: &str) -> bool {
    let uri = url.parse::<Uri>().unwrap_or_default();
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    matches!(uri.scheme_str(), Some("http" | "https"))
        && (host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback()))
}

fn origin<'de, D: Deserializer<'de>>(from: D) -> Result<Origin, D::Error> {
    let text = String::deserialize(from)?.to_lowercase();
    let uri = text.parse::<Uri>().unwrap_or_default();
    let (host, port) = (
        uri.host().unwrap_or_default(),
        uri.port_u16().unwrap_or(443),
    );
    let authority = match port {
        443 => host.to_owned(),
        _ => format!("{host}:{port}"),
    };
    let written = text.trim_end_matches('/').trim_end_matches(":443");
    if port == 0 || written != format!("https://{authority}") {
        return Err(D::Error::custom(
            "url is https://, a host and perhaps a port, such as https://console.example:7443",
        ));
    }
    Ok(Origin {
        host: host.trim_matches(['[', ']']).to_owned(),
        port,
        authority,
    })
}

fn issuer<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    Some(String::deserialize(from)?)
        .filter(|url| is_protected(url))
        .ok_or_else(|| D::Error::custom("issuer must be an address that begins with https://"))
}

fn certificate<'de, D: Deserializer<'de>>(from: D) -> Result<CertificateName, D::Error> {
    String::deserialize(from)?.parse().map_err(D::Error::custom)
}

fn session<'de, D: Deserializer<'de>>(from: D) -> Result<Duration, D::Error> {
    duration::parse_nonzero(&String::deserialize(from)?)
        .ok()
        .filter(|session| *session <= max_session())
        .ok_or_else(|| D::Error::custom("session is a time of at most 1h, such as \"15m\""))
}

fn max_session() -> Duration {
    Duration::from_secs(3_600)
}

fn name_claim() -> String {
    "preferred_username".to_owned()
}

fn groups_claim() -> String {
    "groups".to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXAMPLE: &str = include_str!("../../../../../server/packaging/console.toml");

    #[test]
    fn the_url_is_written_as_browsers_send_it() {
        for (url, authority, port) in [
            ("https://Console.example/", "console.example", 443),
            ("https://console.example:443", "console.example", 443),
            ("https://[::1]:7443", "[::1]:7443", 7443),
        ] {
            let text = EXAMPLE.replace("https://console.example:7443", url);
            let origin = Settings::parse(&text).unwrap().url;
            assert_eq!((origin.authority.as_str(), origin.port), (authority, port));
        }
    }

    #[test]
    fn mistakes_are_named_without_quoting_the_line() {
        for (right, wrong, message) in [
            ("https://console", "http://console", "url is https://"),
            (":7443", ":7443/console", "url is https://"),
            (":7443", ":99999", "url is https://"),
            ("https://login", "http://login", "issuer must be"),
            ("#session = \"1h\"", "session = \"2h\"", "at most 1h"),
            ("[\"helpdesk\"]", "[]", "gives no role"),
            ("\ncertificate =", "\n#", "missing field `certificate`"),
            (
                "client_secret_file =",
                "client_secret = \"hunter2\" #",
                "unknown field `client_secret`",
            ),
        ] {
            let error = Settings::parse(&EXAMPLE.replace(right, wrong)).err();
            let error = error.expect(wrong);
            assert!(error.contains(message), "{error}");
            assert!(!error.contains("hunter2"));
        }
    }
}
