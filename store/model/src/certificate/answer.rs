//! Answers of an issuer that have not ended a signing request.

use serde::{Deserialize, Serialize};

use crate::format;

/// What an issuer has answered since it last delivered a certificate. Stored as JSON.
///
/// It outlasts a cancelled request, so that the next one does not order a certificate too early.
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
