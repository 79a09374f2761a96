//! Keeps nodes that are too old out of consensus. They would misread the entries of this release, and ignore its rules.
//!
//! A node of this release says so on each connection and in each request. Any other node is asked for its status first.

use std::{
    collections::HashMap,
    fmt,
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};

use holdfast_core::COMMANDS_VERSION;
use holdfast_model::version::NUMBER;
use holdfast_proto::{peer::v1::node_client::NodeClient, v1};
use parking_lot::Mutex;
use tonic::{Status, transport::Channel};

use crate::status::Reason;

/// The version that a peer reports, such as `0.3.0+1a2b3c4d`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Release(String);

impl Release {
    /// Asks the node at the other end of a channel.
    pub async fn ask(channel: Channel) -> Result<Self, Status> {
        let request = v1::StatusRequest { local: true };
        let status = NodeClient::new(channel).status(request).await?;
        let row = status.into_inner().members.pop().unwrap_or_default();
        Ok(Self(row.version))
    }

    pub fn is_too_old(&self) -> bool {
        numbers(&self.0) < numbers(OLDEST_PEER)
    }

    /// Whether it knows [`COMMANDS_VERSION`].
    pub(super) fn has_newest_version(version: &str) -> bool {
        numbers(version) >= numbers(FIRST_OF_VERSION)
    }

    /// Explains why a node of this release is refused.
    pub fn objection(&self) -> String {
        if self.is_too_old() {
            format!("runs {self}, but {NUMBER} works only with nodes of {OLDEST_PEER} or later")
        } else {
            format!(
                "runs {self}, but cluster version {COMMANDS_VERSION} needs {FIRST_OF_VERSION} or later"
            )
        }
    }
}

impl fmt::Display for Release {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

/// What the peers that had to be asked have answered, by their names.
#[derive(Default)]
pub struct PeerReleases {
    answers: Mutex<HashMap<String, (Release, Instant)>>,
    refuses_previous: AtomicBool,
}

impl PeerReleases {
    /// For a cluster that has the newest version. The previous release would replay its entries by the earlier rules.
    pub(crate) fn refuse_previous(&self) {
        self.refuses_previous.store(true, Ordering::Relaxed);
    }

    /// Asks a peer over a new channel, and fails if it is too old or does not say.
    pub(super) async fn check(&self, name: &str, channel: Channel) -> Result<(), String> {
        let release = match self.refused_within(name, ASK_INTERVAL) {
            Some(release) => release,
            None => match Release::ask(channel).await {
                Ok(release) => self.note(name, release),
                // It takes no entries from this node either, and this node has to learn why.
                Err(status) if is_final(&status) => return Ok(()),
                Err(status) => return Err(status.message().to_owned()),
            },
        };
        if self.refuses(&release) {
            return Err(format!("{name} {}", release.objection()));
        }
        Ok(())
    }

    /// For a peer that need not be asked any more.
    pub(super) fn forget(&self, name: &str) {
        self.answers.lock().remove(name);
    }

    /// Whether a peer was asked, and is new enough.
    pub(crate) fn is_accepted(&self, name: &str) -> bool {
        let answers = self.answers.lock();
        let answer = answers.get(name);
        answer.is_some_and(|(release, _)| !self.refuses(release))
    }

    /// The release of a peer that was refused a moment ago.
    pub(crate) fn refused(&self, name: &str) -> Option<Release> {
        self.refused_within(name, 3 * ASK_INTERVAL)
    }

    fn refuses(&self, release: &Release) -> bool {
        let lacks_version = !Release::has_newest_version(&release.0);
        release.is_too_old() || (lacks_version && self.refuses_previous.load(Ordering::Relaxed))
    }

    fn refused_within(&self, name: &str, time: Duration) -> Option<Release> {
        let answers = self.answers.lock();
        let (release, at) = answers.get(name)?;
        (self.refuses(release) && at.elapsed() < time).then(|| release.clone())
    }

    fn note(&self, name: &str, release: Release) -> Release {
        let answer = (release.clone(), Instant::now());
        let earlier = self.answers.lock().insert(name.to_owned(), answer);
        let is_news = earlier.is_none_or(|(earlier, _)| earlier != release);
        if is_news && self.refuses(&release) {
            tracing::warn!("refused {name}: it {}; upgrade it", release.objection());
        }
        release
    }
}

fn is_final(refusal: &Status) -> bool {
    Reason::Removed.is_of(refusal) || Reason::Fenced.is_of(refusal)
}

fn numbers(version: &str) -> Vec<u32> {
    let parts = version.split(['.', '+', '-']).take(3);
    parts.map_while(|part| part.parse().ok()).collect()
}

/// The previous release.
const OLDEST_PEER: &str = "0.3.0";
/// The first release that knows [`COMMANDS_VERSION`].
const FIRST_OF_VERSION: &str = "0.4.0";
/// HTTP/2 under another name in the TLS handshake, which only nodes of this release or a later one know.
pub(super) const PROTOCOL: &[u8] = b"holdfast-peer/2";
/// Consensus tries a refused peer again several times a second.
const ASK_INTERVAL: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests;
