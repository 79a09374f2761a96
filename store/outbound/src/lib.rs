//! Connections to servers outside the cluster: the receivers of alerts, and the provider of a sign-in.
//!
//! [`HttpClient`] sends a request. [`proxy`] chooses its proxy, and [`Trusted`] verifies its server. The nodes and the console
//! share them, so the same certificate file and the same variables work for both.
//!
//! Not here: connections within the cluster, which trust only its own CA and use no proxy.

mod http_client;
pub mod proxy;
mod trust;

use http::Uri;

pub use self::{
    http_client::{HttpClient, SendError, basic_authorization},
    trust::Trusted,
};

/// Without the brackets of an IPv6 address.
pub fn host(url: &Uri) -> &str {
    url.host().unwrap_or_default().trim_matches(['[', ']'])
}

fn is_https(url: &Uri) -> bool {
    url.scheme_str() == Some("https")
}
