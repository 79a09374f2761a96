//! The cookies of the served console.

use axum::http::HeaderMap;

pub(super) struct Cookie {
    /// Because of the prefix `__Host-`, no other host of the domain can set the cookie.
    name: &'static str,
    /// `None`: until the browser closes.
    seconds: Option<u32>,
}

/// The id of the session.
pub(super) const SESSION: Cookie = Cookie {
    name: "__Host-holdfast",
    seconds: None,
};

/// The attempt to sign in, while the browser is at the provider.
pub(super) const ATTEMPT: Cookie = Cookie {
    name: "__Host-holdfast-sign-in",
    seconds: Some(600),
};

/// Present from a sign-out to the next sign-in. It must outlast the provider's cookies, so it has the longest life
/// that browsers allow.
pub(super) const SIGNED_OUT: Cookie = Cookie {
    name: "__Host-holdfast-signed-out",
    seconds: Some(400 * 24 * 3_600),
};

impl Cookie {
    pub(super) fn read<'a>(&self, headers: &'a HeaderMap) -> Option<&'a str> {
        // Cookies of other programs in this domain need not be text.
        let lines = headers.get_all("cookie").into_iter();
        let cookies = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
        cookies
            .filter_map(|cookie| str::from_utf8(cookie).ok()?.trim().split_once('='))
            .find_map(|(name, value)| (name == self.name).then_some(value))
    }

    pub(super) fn set(&self, value: &str) -> (&'static str, String) {
        self.header(value, self.seconds)
    }

    pub(super) fn remove(&self) -> (&'static str, String) {
        self.header("", Some(0))
    }

    /// With `SameSite=Strict`, the browser would return from the provider without its cookies.
    fn header(&self, value: &str, seconds: Option<u32>) -> (&'static str, String) {
        let age = seconds.map(|seconds| format!("; Max-Age={seconds}"));
        let (name, age) = (self.name, age.unwrap_or_default());
        let cookie = format!("{name}={value}; Path=/; Secure; HttpOnly; SameSite=Lax{age}");
        ("set-cookie", cookie)
    }
}
