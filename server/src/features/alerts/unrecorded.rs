//! Ledgers that the store has not accepted yet. The nodes keep them in their folders and exchange them directly.

use std::{collections::BTreeMap, time::Duration};

use holdfast_client::ReceiverName;
use holdfast_core::State;
use holdfast_kernel::{
    context::{NodeContext, peers::request_within},
    dir::files,
};
use holdfast_proto::{Revision, peer::v1::AlertLedger};
use holdfast_raft::PeerNode;
use parking_lot::Mutex;

use super::{ledger::Ledger, ledgers, stored};

/// This node's copies.
#[derive(Default)]
pub(crate) struct UnrecordedLedgers {
    copies: Mutex<BTreeMap<ReceiverName, Ledger>>,
    /// What the file has.
    saved: tokio::sync::Mutex<BTreeMap<ReceiverName, Ledger>>,
}

impl UnrecordedLedgers {
    /// Adds the copy of a peer, and returns the result.
    pub(crate) fn exchange(&self, name: &ReceiverName, json: &str) -> AlertLedger {
        if let Ok(ledger) = serde_json::from_str(json) {
            self.add(name, ledger);
        }
        self.to_wire(name)
    }

    pub(super) fn add(&self, name: &ReceiverName, ledger: Ledger) {
        self.copies
            .lock()
            .entry(name.clone())
            .or_default()
            .merge(ledger);
    }

    pub(super) fn contains(&self, name: &ReceiverName) -> bool {
        self.copies.lock().contains_key(name)
    }

    /// All that this node knows, with the revision of the stored part.
    pub(super) fn merged(&self, state: &State, name: &ReceiverName) -> (Ledger, Option<Revision>) {
        let (mut ledger, revision) = stored::ledger(state, name);
        ledger.merge(self.copies.lock().get(name).cloned().unwrap_or_default());
        (ledger, revision)
    }

    /// Drops the copies that add nothing to the store, and those of removed receivers.
    pub(super) fn forget_recorded(&self, state: &State) {
        self.copies.lock().retain(|name, copy| {
            let (stored, _) = stored::ledger(state, name);
            let mut merged = stored.clone();
            merged.merge(copy.clone());
            merged.pruned() != stored && state.get(name.receiver_key().as_bytes()).is_some()
        });
    }

    /// Adds the copies of the last run. A damaged file counts as empty.
    pub(super) async fn load(&self, context: &NodeContext) {
        let json = tokio::fs::read(context.dir.path().join(FILE)).await;
        let saved = serde_json::from_slice::<BTreeMap<String, Ledger>>(&json.unwrap_or_default());
        for (name, ledger) in saved.unwrap_or_default() {
            if let Ok(name) = name.parse() {
                self.add(&name, ledger.clone());
                self.saved.lock().await.insert(name, ledger);
            }
        }
    }

    /// Brings the file up to date. It exists only while there are copies.
    pub(super) async fn save(&self, context: &NodeContext) {
        let mut saved = self.saved.lock().await;
        let copies = self.copies.lock().clone();
        if *saved == copies {
            return;
        }
        let by_name = copies
            .iter()
            .map(|(name, it)| (name.to_string(), it.clone()));
        let by_name = BTreeMap::from_iter(by_name);
        let path = context.dir.path().join(FILE);
        let written = tokio::task::spawn_blocking(move || {
            if by_name.is_empty() {
                return files::remove(&path);
            }
            let json = serde_json::to_vec(&by_name).expect("ledgers consist of text and numbers");
            files::write_atomically(&path, &json, files::Mode::Private)
        });
        match written.await {
            Ok(Ok(())) => *saved = copies,
            Ok(Err(error)) => tracing::debug!(%error, "could not save the owed alerts"),
            Err(_) => {}
        }
    }

    fn to_wire(&self, name: &ReceiverName) -> AlertLedger {
        AlertLedger {
            receiver: name.to_string(),
            json: self
                .copies
                .lock()
                .get(name)
                .map(Ledger::to_json)
                .unwrap_or_default(),
        }
    }
}

/// Sends this node's copy to peers, and adds theirs.
pub(super) async fn share(context: &NodeContext, name: &ReceiverName, peers: &[PeerNode]) {
    let exchanges = peers.iter().map(|peer| async move {
        let mut client = context.peers.client(peer).ok()?;
        let request = request_within(ledgers(context).to_wire(name), TIMEOUT);
        let answer = tokio::time::timeout(TIMEOUT, client.exchange_ledger(request)).await;
        serde_json::from_str(&answer.ok()?.ok()?.get_ref().json).ok()
    });
    for ledger in futures::future::join_all(exchanges)
        .await
        .into_iter()
        .flatten()
    {
        ledgers(context).add(name, ledger);
    }
}

/// In the node's folder.
const FILE: &str = "alerts-owed.json";
const TIMEOUT: Duration = Duration::from_secs(2);
