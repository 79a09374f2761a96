//! Brings a notification to its receiver.

#[cfg(feature = "alerts")]
mod email;
#[cfg(feature = "alerts")]
mod formats;
#[cfg(feature = "alerts")]
mod webhook;

use std::time::Duration;

use holdfast_client::{ReceiverKind, ReceiverName};
use holdfast_kernel::{context::NodeContext, dir::commands::Commands};

#[cfg(feature = "alerts")]
pub(super) use self::email::check_addresses;
use super::{notification::Notification, stored};

/// Why a notification did not reach everybody.
#[derive(Debug, Default)]
pub(super) struct Undelivered {
    pub(super) why: String,
    /// The pause that the receiver asked for.
    pub(super) retry_after: Option<Duration>,
    /// The mailboxes that have it.
    pub(super) accepted: Vec<String>,
    /// The mailboxes that have refused it for good.
    pub(super) refused: Vec<String>,
}

impl<T: Into<String>> From<T> for Undelivered {
    fn from(why: T) -> Self {
        Self {
            why: why.into(),
            ..Self::default()
        }
    }
}

/// Makes one attempt. `mailboxes` are those that get an e-mail; `None`: all.
#[cfg_attr(
    not(feature = "alerts"),
    expect(unused_variables, reason = "no e-mail is sent")
)]
pub(super) async fn send(
    context: &NodeContext,
    name: &ReceiverName,
    notification: &Notification,
    mailboxes: Option<&[String]>,
) -> Result<(), Undelivered> {
    let receiver = stored::receiver(&context.keys, &context.replica.store().view(), name)?;
    let sending = async move {
        match receiver.kind {
            ReceiverKind::Command => {
                let commands = Commands::new(context.dir.path(), COMMANDS, "command");
                let (title, input) = (notification.title(), format!("{}\n", notification.json()));
                commands
                    .run(&receiver.target, ("HOLDFAST_ALERT", &title), &input)
                    .await
                    .map(drop)
                    .map_err(|error| error.to_string().into())
            }
            #[cfg(feature = "alerts")]
            ReceiverKind::Email => {
                email::send(&receiver, notification, mailboxes.unwrap_or(&receiver.to)).await
            }
            #[cfg(feature = "alerts")]
            kind => webhook::post(&receiver, formats::json(kind, notification)).await,
            #[cfg(not(feature = "alerts"))]
            _ => Err("this node runs only commands; build it with the feature `alerts`".into()),
        }
    };
    let result = tokio::time::timeout(TIMEOUT, sending).await;
    result.unwrap_or_else(|_| {
        Err(format!("no answer within {TIMEOUT:?}; check the receiver and the firewall").into())
    })
}

/// Lists the commands that read a notification (JSON).
const COMMANDS: &str = "alert-commands.toml";
pub(super) const TIMEOUT: Duration = Duration::from_secs(15);
