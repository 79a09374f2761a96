//! `alert silence`: holds notifications back during planned work.

use std::time::Duration;

use holdfast_client::ReceiverName;
use serde_json::json;

use super::named_or_all;
use crate::{convert::duration, error::CommandError, session::Session};

/// Hold notifications back during planned work; what still holds afterwards is sent then
#[derive(Debug, clap::Args)]
pub(crate) struct Silence {
    /// Name of the receiver [default: all]
    name: Option<ReceiverName>,

    /// How long from now, such as 2h; at most 30d
    #[arg(long = "for", value_name = "TIME", value_parser = duration::parse)]
    #[arg(required_unless_present = "end")]
    #[arg(visible_alias = "ttl")]
    length: Option<Duration>,

    /// End the silence now
    #[arg(long, conflicts_with = "length")]
    end: bool,
}

impl Silence {
    pub(super) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let alerts = session.connect().await?.alerts();
        let mut names = Vec::new();
        for name in named_or_all(&alerts, self.name).await? {
            let result = match self.length {
                Some(length) => {
                    alerts.silence(&name, length).await?;
                    format!("is silenced for {}", duration::show(length))
                }
                None => {
                    alerts.end_silence(&name).await?;
                    "gets notifications".to_owned()
                }
            };
            if !session.is_json() {
                session.output.line(format_args!("{name} {result}"))?;
            }
            names.push(name.to_string());
        }
        if session.is_json() {
            session.output.json(&json!({ "names": names }))?;
        }
        Ok(())
    }
}
