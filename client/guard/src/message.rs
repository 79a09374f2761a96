//! What a supervisor and its guard tell each other: lines of JSON.

use std::{fmt, io, time::Duration};

use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines},
    net::{
        UnixStream,
        unix::{OwnedReadHalf, OwnedWriteHalf},
    },
};

use crate::{BootTime, Deadline};

/// From the supervisor.
#[derive(Serialize, Deserialize)]
pub(crate) enum Order {
    Start {
        plan: serde_json::Value,
        deadline: Deadline,
        /// Whether the service stops as soon as the supervisor is gone.
        is_tied: bool,
    },
    Extend(Deadline),
    /// See [`Report::disarmed`].
    Disarm(Duration),
    Arm,
    /// Passes SIGTERM on, which the service may ignore.
    Interrupt,
    Stop {
        grace_ms: u64,
    },
}

/// From the guard, when a supervisor connects. Reports follow.
#[derive(Serialize, Deserialize)]
pub(crate) struct Greeting {
    pub(crate) plan: Option<serde_json::Value>,
    pub(crate) report: Report,
}

/// The state of a guard.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    /// The latest deadline that it has received.
    pub deadline: Deadline,
    /// Whether the service has started, and has not ended by itself.
    pub is_running: bool,
    /// How the service has ended by itself.
    pub ending: Option<Ending>,
    /// Why the guard stops the service, and ends.
    pub cause: Option<Cause>,
    /// Whether no process of the service is left.
    pub is_done: bool,
    /// Set while it is disarmed: it acts as if a lease of this length had just been renewed.
    pub disarmed: Option<Duration>,
}

impl Report {
    /// The deadline that applies now.
    pub fn effective_deadline(&self) -> Deadline {
        let renewed = |time| Deadline::new(BootTime::now(), time, Duration::ZERO);
        self.disarmed.map_or(self.deadline, renewed)
    }
}

/// How a service has ended by itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Ending {
    /// With this exit status.
    Exited(i32),
    /// By this signal.
    Signalled(i32),
    /// It did not start, for this reason.
    NotStarted(String),
    /// As this sentence says.
    Other(String),
}

/// Why a guard ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    /// The lease was not renewed in time.
    Deadline,
    /// The supervisor has ordered it, or is gone.
    Ordered,
    /// It has received a signal, was killed, or hangs.
    Signal,
}

impl fmt::Display for Ending {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Exited(status) => write!(f, "it ended with exit status {status}"),
            Self::Signalled(signal) => write!(f, "it ended by signal {signal}"),
            Self::NotStarted(why) | Self::Other(why) => f.write_str(why),
        }
    }
}

pub(crate) struct Receiver(Lines<BufReader<OwnedReadHalf>>);
pub(crate) struct Sender(OwnedWriteHalf);

pub(crate) fn split(stream: UnixStream) -> (Receiver, Sender) {
    let (read, write) = stream.into_split();
    (Receiver(BufReader::new(read).lines()), Sender(write))
}

impl Receiver {
    /// `None` at the end of the connection. Skips messages of newer versions. Cancel safe.
    pub(crate) async fn next<T: DeserializeOwned>(&mut self) -> Option<T> {
        loop {
            if let Ok(message) = serde_json::from_str(&self.0.next_line().await.ok()??) {
                return Some(message);
            }
        }
    }
}

impl Sender {
    pub(crate) async fn send(&mut self, message: &impl Serialize) -> io::Result<()> {
        let line = serde_json::to_string(message)? + "\n";
        self.0.write_all(line.as_bytes()).await
    }
}
