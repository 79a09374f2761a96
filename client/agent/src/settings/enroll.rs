//! `[enroll]`: the agent gets its identity with a token if its context does not exist yet.

use std::path::PathBuf;

use serde::Deserialize;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct EnrollSettings {
    /// File with a token of `kvctl identity token`. Only needed until the context exists.
    pub(crate) token_file: PathBuf,
    /// Name of the identity. Default: the one that the token was made for, or else the host name.
    pub(crate) name: Option<String>,
}
