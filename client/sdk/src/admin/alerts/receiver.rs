//! Where notifications go.

use std::fmt;

use http::Uri;
use rustls_pki_types::{CertificateDer, pem::PemObject as _};
use serde::{Deserialize, Serialize};
use zeroize::Zeroize as _;

use super::{AlertError, invalid};

/// A receiver of alerts: where notifications go, and with which credentials.
///
/// A receiver with credentials is stored as one secret, together with its address. Stored
/// credentials therefore cannot be directed to another server.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct AlertReceiver {
    /// The protocol and format of the notifications.
    pub kind: ReceiverKind,
    /// The URL of the receiver, or the name of its command.
    pub target: String,
    /// Whether the URL itself is a credential. URLs of Slack and Teams, and all URLs with a query,
    /// always count as credentials.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub secret_url: bool,
    /// The user for SMTP, or for HTTP basic authentication.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The user's password. Without a user, it is sent as an HTTP bearer token.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub password: Option<String>,
    /// Certificates (PEM) to trust instead of those of the node's system.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca: Option<String>,
    /// The sender of e-mails.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// The recipients of e-mails.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub to: Vec<String>,
}

/// The protocol and format of notifications.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum ReceiverKind {
    /// Holdfast's own JSON, posted to a URL.
    Webhook,
    /// The API of Prometheus Alertmanager.
    Alertmanager,
    /// An incoming webhook of Slack.
    Slack,
    /// A workflow webhook of Microsoft Teams.
    Teams,
    /// SMTP: `smtp://` with STARTTLS, `smtps://` with TLS, or `smtp+plain://` without encryption.
    Email,
    /// A command that `alert-commands.toml` defines on each node.
    Command,
}

impl AlertReceiver {
    /// Creates a receiver without credentials. `target` is its URL, or the name of its command.
    pub fn new(kind: ReceiverKind, target: impl Into<String>) -> Self {
        Self {
            kind,
            target: target.into(),
            secret_url: false,
            user: None,
            password: None,
            ca: None,
            from: None,
            to: Vec::new(),
        }
    }

    /// Reads and checks a stored receiver.
    pub fn from_json(json: &[u8]) -> Result<Self, AlertError> {
        // The parser's message may quote a password.
        let receiver: Self = serde_json::from_slice(json)
            .map_err(|_| invalid("it is not the JSON of a receiver"))?;
        receiver.check().map(|()| receiver)
    }

    /// Whether the receiver is stored as a secret.
    pub fn is_secret(&self) -> bool {
        let is_chat = matches!(self.kind, ReceiverKind::Slack | ReceiverKind::Teams);
        is_chat || self.secret_url || self.password.is_some() || self.target.contains('?')
    }

    /// The certificates in [`ca`](Self::ca).
    pub fn trusted(&self) -> Option<Vec<CertificateDer<'static>>> {
        let pem = self.ca.as_ref()?.as_bytes();
        Some(CertificateDer::pem_slice_iter(pem).flatten().collect())
    }

    pub(super) fn to_json(&self) -> String {
        serde_json::to_string(self).expect("a receiver consists of text")
    }

    pub(super) fn check(&self) -> Result<(), AlertError> {
        let is_email = self.kind == ReceiverKind::Email;
        require(
            is_email || (self.from.is_none() && self.to.is_empty()),
            "only e-mail has `from` and `to`; leave them out",
        )?;
        if self.kind == ReceiverKind::Command {
            let is_name = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
            let has_more = self.is_secret() || self.user.is_some() || self.ca.is_some();
            return require(
                !self.target.is_empty() && self.target.chars().all(is_name) && !has_more,
                "a command is given only by its name in alert-commands.toml of the nodes, without a path or credentials",
            );
        }
        let url: Uri = self.target.parse().unwrap_or_default();
        let authority = url.authority().map_or("", |authority| authority.as_str());
        require(
            !authority.contains('@'),
            "the URL contains a user; give user and password separately",
        )?;
        require(
            url.port_u16().is_some_and(|port| port > 0)
                || url.host().unwrap_or_default() == authority,
            "the port in the URL must be a number from 1 to 65535",
        )?;
        require(
            self.user.is_none() || self.password.is_some(),
            "a user needs a password",
        )?;
        require(
            self.password.as_deref() != Some(""),
            "the password is empty; check its source",
        )?;
        let has_key = self
            .ca
            .as_ref()
            .is_some_and(|pem| pem.contains("PRIVATE KEY"));
        require(
            !has_key && self.trusted().is_none_or(|trusted| !trusted.is_empty()),
            "the CA must be certificates in PEM format, without a private key",
        )?;
        let scheme = url.scheme_str().unwrap_or_default();
        if is_email {
            self.check_email(scheme)
        } else {
            require(
                matches!(scheme, "http" | "https"),
                "the URL must look like https://HOST/PATH or http://HOST/PATH",
            )
        }
    }

    fn check_email(&self, scheme: &str) -> Result<(), AlertError> {
        require(
            matches!(scheme, "smtp" | "smtps" | "smtp+plain"),
            "the URL must be smtp://HOST:PORT (STARTTLS), smtps://HOST:PORT (TLS) or smtp+plain://HOST:PORT",
        )?;
        require(
            self.password.is_none() || (self.user.is_some() && scheme != "smtp+plain"),
            "a password needs a user and an encrypted connection: smtp:// or smtps://",
        )?;
        let is_address = |text: &String| {
            text.trim_matches('@').contains('@') && !text.contains(char::is_control)
        };
        require(
            self.from.as_ref().is_some_and(is_address)
                && !self.to.is_empty()
                && self.to.iter().all(is_address),
            "e-mail needs `from` and `to`, with addresses such as ops@example.com",
        )
    }
}

/// Shows the kind with the host or command, and never credentials.
impl fmt::Display for AlertReceiver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let url: Uri = self.target.parse().unwrap_or_default();
        let host = url.host().unwrap_or_default();
        match self.kind {
            ReceiverKind::Command => write!(f, "command {}", self.target),
            ReceiverKind::Email => write!(f, "email to {} through {host}", self.to.join(", ")),
            kind => write!(f, "{} at {host}", kind.as_str()),
        }
    }
}

impl fmt::Debug for AlertReceiver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "AlertReceiver({self})")
    }
}

impl Drop for AlertReceiver {
    fn drop(&mut self) {
        self.target.zeroize();
        self.password.zeroize();
    }
}

impl ReceiverKind {
    /// All kinds of receivers.
    pub const ALL: &[Self] = &[
        Self::Webhook,
        Self::Alertmanager,
        Self::Slack,
        Self::Teams,
        Self::Email,
        Self::Command,
    ];

    /// The name of the kind in lower case.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Webhook => "webhook",
            Self::Alertmanager => "alertmanager",
            Self::Slack => "slack",
            Self::Teams => "teams",
            Self::Email => "email",
            Self::Command => "command",
        }
    }
}

fn require(holds: bool, otherwise: &str) -> Result<(), AlertError> {
    holds.then_some(()).ok_or_else(|| invalid(otherwise))
}
