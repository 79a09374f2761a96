//! What a service tells a set that it needs, so that the set knows which of its files work.

use std::time::Instant;

use holdfast_client::Key;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

/// Shared between the task of a set and those of its services.
#[derive(Debug, Default)]
pub(crate) struct Usage {
    facts: Mutex<Facts>,
    requests: Mutex<Vec<(Remedy, oneshot::Sender<bool>)>>,
    changed: Notify,
}

/// How a service does with a set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Facts {
    /// The revision with which it has last worked, on any node.
    pub(crate) worked: u64,
    /// The digest of the templates with which it has last worked.
    pub(crate) templates: Option<String>,
    /// The revision that a holder has last fallen back from.
    pub(crate) rejected: u64,
    /// The sum of the [corrections](super::Progress::corrections) of its other sets.
    pub(crate) corrections: u64,
    /// The [digest](super::SetStatus::digest) of the set at its last start here.
    pub(crate) started_with: Option<String>,
    /// When its latest check began, if that has passed.
    pub(crate) passed_at: Option<Instant>,
    /// While this node holds the service: the key of the holder, and its fencing token.
    pub(crate) fence: Option<(Key, u64)>,
    /// Whether it was healthy after its last start, and fails its checks now.
    pub(crate) has_degraded: bool,
}

/// What a set can do for a service that is stopped.
#[derive(Clone, Debug)]
pub(crate) enum Remedy {
    /// Install the last good files, if the service has failed with others. With the cause of the failure.
    LastGood(String),
    /// Install the newest files again.
    Newest,
    /// Publish the last changes that it has made to the files.
    Publish,
}

impl Usage {
    pub(crate) fn facts(&self) -> Facts {
        self.facts.lock().clone()
    }

    pub(crate) fn record(&self, change: impl FnOnce(&mut Facts)) {
        let mut facts = self.facts.lock();
        let before = facts.clone();
        change(&mut facts);
        if *facts != before {
            self.changed.notify_one();
        }
    }

    /// Returns whether the set has installed other files.
    pub(crate) async fn request(&self, remedy: Remedy) -> bool {
        let (answer, answered) = oneshot::channel();
        self.requests.lock().push((remedy, answer));
        self.changed.notify_one();
        answered.await.unwrap_or(false)
    }

    /// A request for which a service still waits.
    pub(crate) fn take_request(&self) -> Option<(Remedy, oneshot::Sender<bool>)> {
        let mut requests = self.requests.lock();
        requests.retain(|(_, answer)| !answer.is_closed());
        requests.pop()
    }

    /// Waits for new facts or a request.
    pub(crate) async fn changed(&self) {
        self.changed.notified().await;
    }
}
