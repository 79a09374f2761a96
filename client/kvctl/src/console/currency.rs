//! A page is current as a whole, or says since when it is not.
//!
//! No page chooses parts to refresh. Its layout names its [`Currency`], and the script follows that.

use axum::http::{Method, StatusCode};

/// How a page stays true.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Currency {
    /// The script refreshes all of it, and says since when that has failed.
    Live,
    /// It names the time of its state. Refreshing it would search the store, fill the audit log, or change what is being reviewed.
    Snapshot,
    /// An error that passes without the operator's help. The script loads the page again when it has.
    Outage,
    /// It shows no state of the cluster.
    Timeless,
}

impl Currency {
    pub(super) fn of(method: &Method, page: &str, status: StatusCode) -> Self {
        let is_get = method == Method::GET;
        let may_pass = status.is_server_error() || status == StatusCode::FORBIDDEN;
        if is_get && may_pass {
            Self::Outage
        } else if is_get && status.is_success() && LIVE.contains(&page) {
            Self::Live
        } else if !status.is_success() || (is_get && EMPTY_FORMS.contains(&page)) {
            Self::Timeless
        } else {
            Self::Snapshot
        }
    }

    /// For the script.
    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::Live => "live",
            Self::Snapshot => "snapshot",
            Self::Outage => "outage",
            Self::Timeless => "timeless",
        }
    }
}

const LIVE: [&str; 14] = [
    "overview",
    "apps",
    "apps-show",
    "services",
    "services-show",
    "parameters-key",
    "changes",
    "changes-proposal",
    "changes-rollout",
    "secrets-key",
    "escrow-key",
    "certificates",
    "certificates-show",
    "fleet",
];
const EMPTY_FORMS: [&str; 3] = ["parameters-new", "parameters-import", "secrets-new"];
