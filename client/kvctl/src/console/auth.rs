//! Decides whether a request comes from the operator's browser.
//!
//! A one-time token is exchanged for a cookie. Browsers send cookies to every port of a host, so a server of another
//! local user could collect it. The cookie is therefore limited to a random path, which only the signed-in browser
//! learns. The path alone grants nothing.

use std::sync::atomic::{AtomicBool, Ordering};

use axum::http::{HeaderMap, Method};
use subtle::ConstantTimeEq as _;
use tokio::sync::Notify;

use crate::error::CommandError;

/// The credentials of one run of the console.
pub(super) struct Auth {
    hosts: [String; 2],
    token: String,
    is_token_used: AtomicBool,
    signed_in: Notify,
    /// `name=value`.
    cookie: String,
    base: String,
}

impl Auth {
    pub(super) fn new(port: u16) -> Result<Self, CommandError> {
        Ok(Self {
            hosts: ["127.0.0.1", "localhost"].map(|host| format!("{host}:{port}")),
            token: random()?,
            is_token_used: AtomicBool::new(false),
            signed_in: Notify::new(),
            cookie: format!("holdfast={}", random()?),
            base: format!("/{}/", random()?),
        })
    }

    pub(super) fn token(&self) -> &str {
        &self.token
    }

    /// The path that contains all pages.
    pub(super) fn base(&self) -> &str {
        &self.base
    }

    /// Consumes the token and returns the value of `Set-Cookie`.
    pub(super) fn sign_in(&self, token: &str) -> Option<String> {
        if !equal(token, &self.token) || self.is_token_used.swap(true, Ordering::SeqCst) {
            return None;
        }
        self.signed_in.notify_one();
        Some(format!(
            "{}; Path={}; HttpOnly; SameSite=Strict",
            self.cookie, self.base
        ))
    }

    /// Waits until the token is consumed.
    pub(super) async fn signed_in(&self) {
        self.signed_in.notified().await;
    }

    /// False for a web site whose name resolves to loopback (DNS rebinding).
    pub(super) fn is_own_host(&self, headers: &HeaderMap) -> bool {
        self.hosts
            .iter()
            .any(|host| header(headers, "host") == Some(host.as_str()))
    }

    /// The name of the requested page, if the operator requested it.
    pub(super) fn admit<'a>(
        &self,
        method: &Method,
        path: &'a str,
        headers: &HeaderMap,
    ) -> Option<&'a str> {
        let (base, page) = path.split_at_checked(self.base.len())?;
        // Cookies of other programs on this host need not be text.
        let cookies = String::from_utf8_lossy(headers.get("cookie")?.as_bytes());
        let has_cookie = cookies
            .split(';')
            .any(|cookie| equal(cookie.trim(), &self.cookie));
        (has_cookie && equal(base, &self.base) && is_same_origin("http://", method, headers))
            .then_some(page)
    }
}

/// `SameSite` does not prevent forged requests here: all ports of a host are one site.
pub(super) fn is_same_origin(scheme: &str, method: &Method, headers: &HeaderMap) -> bool {
    let has_own_origin = match header(headers, "origin") {
        Some(origin) => origin.strip_prefix(scheme) == header(headers, "host"),
        None => method == Method::GET,
    };
    has_own_origin
        && matches!(
            header(headers, "sec-fetch-site"),
            None | Some("same-origin" | "none")
        )
}

pub(super) fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

pub(super) fn equal(one: &str, other: &str) -> bool {
    one.as_bytes().ct_eq(other.as_bytes()).into()
}

pub(super) fn random() -> Result<String, CommandError> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(|error| {
        CommandError::failed(format!("the system provides no random numbers: {error}"))
    })?;
    Ok(hex::encode(bytes))
}
