//! `fleet forget`: deletes reports of services that no longer exist.

use holdfast_client::{Client, ForgetOptions};
use serde_json::json;

use crate::{
    convert::{
        arguments::parse_identity,
        prefix::{self, PrefixArgument},
        text::count,
    },
    error::CommandError,
    session::Session,
};

/// Delete reports of services that no longer exist
///
/// A service that still runs reports again within a minute.
#[derive(Debug, clap::Args)]
#[command(mut_arg(
    "prefix",
    prefix::optional("Only reports on settings with this prefix")
))]
#[command(group(
    clap::ArgGroup::new("which").required(true).multiple(true)
        .args(["prefix", "prefix_option", "identity", "instance", "stale"])
))]
pub(crate) struct Forget {
    #[command(flatten)]
    prefix: PrefixArgument,

    /// Only reports of this identity
    #[arg(long, value_name = "IDENTITY", value_parser = parse_identity)]
    identity: Option<String>,

    /// Only reports of this instance
    #[arg(long, value_name = "NAME")]
    instance: Option<String>,

    /// Only reports on this set of files
    #[arg(long, value_name = "NAME")]
    set: Option<String>,

    /// Only instances that have not reported for three minutes
    #[arg(long)]
    stale: bool,
}

impl Forget {
    pub(super) async fn run(self, session: &Session, client: &Client) -> Result<(), CommandError> {
        let options = ForgetOptions {
            identity: self.identity,
            instance: self.instance,
            set: self.set,
            stale: self.stale,
        };
        let forgotten = client
            .fleet()
            .forget(self.prefix.as_str().to_owned(), options)
            .await?;
        if session.is_json() {
            return session.output.json(&json!({ "forgotten": forgotten }));
        }
        session
            .output
            .info(format_args!("{} deleted", count(forgotten, "report")));
        Ok(())
    }
}
