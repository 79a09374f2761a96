//! Answers of an issuer that have not ended a signing request.

use serde::{Deserialize, Serialize};

use crate::format;

/// What an issuer has answered to the pending signing request. Stored as JSON.
///
/// It counts only while it is newer than the request and the settings, so a client that does not know it need not delete it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IssuerAnswer {
    /// How many answers the cluster has refused.
    pub refusals: u32,
    /// The chain of the last answer, PEM, if it is not valid yet. `None`: the last answer was refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept: Option<String>,
}

impl IssuerAnswer {
    /// Parses the JSON that [`to_json`](Self::to_json) returns.
    pub fn from_json(json: &str) -> Result<Self, serde_json::Error> {
        format::read(json)
    }

    /// Returns the record as the cluster stores it.
    pub fn to_json(&self) -> String {
        format::write(self)
    }
}
