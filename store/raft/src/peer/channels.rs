//! Channels to peers.
//!
//! They are opened before they are needed, since a handshake during an election, or before the first entry of a
//! new leader, would prolong the time without writes.

use std::{
    collections::{HashMap, VecDeque},
    error::Error,
    io,
    sync::{Arc, Weak},
    time::Duration,
};

use holdfast_proto::{
    NodeId,
    limits::{MESSAGE_BYTES, REQUEST_BYTES},
    peer::v1::{PingRequest, PingResponse, raft_client::RaftClient},
};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use tonic::{Status, transport::Channel};

use crate::options::{Dial, DialError, PeerNode, Purpose};

pub(crate) type Client = RaftClient<Channel>;

/// After this time without the answer to a small request, the connection is replaced. It covers a handshake or several
/// syncs. No failover waits for it.
pub(crate) const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// The transfer of a byte at 1 Mbit/s.
const TIME_PER_BYTE: Duration = Duration::from_micros(8);
const ROUND_TRIP_SAMPLES: usize = 5;

/// Like [`ANSWER_TIMEOUT`], for a request that has to wait for the transfer of `bytes`.
pub(crate) fn answer_timeout(bytes: usize) -> Duration {
    ANSWER_TIMEOUT + TIME_PER_BYTE * bytes.min(REQUEST_BYTES) as u32
}

/// The channels of a replica, one for each peer and purpose.
pub(crate) struct Channels {
    dial: Arc<dyn Dial>,
    open: Mutex<HashMap<(u64, Purpose), (String, Channel)>>,
    round_trips: Mutex<HashMap<NodeId, VecDeque<Duration>>>,
    snapshots: Mutex<HashMap<NodeId, Weak<()>>>,
}

impl Channels {
    pub(crate) fn new(dial: Arc<dyn Dial>) -> Self {
        Self {
            dial,
            open: Mutex::default(),
            round_trips: Mutex::default(),
            snapshots: Mutex::default(),
        }
    }

    /// A client for a peer. Reuses the channel unless the address has changed.
    pub(crate) fn client(&self, peer: &PeerNode, purpose: Purpose) -> Result<Client, DialError> {
        let key = (peer.id.0, purpose);
        let mut open = self.open.lock();
        let known = open
            .get(&key)
            .filter(|(address, _)| *address == peer.address)
            .map(|(_, channel)| channel.clone());
        let channel = match known {
            Some(channel) => channel,
            None => {
                let channel = self.dial.channel(peer, purpose)?;
                open.insert(key, (peer.address.clone(), channel.clone()));
                channel
            }
        };
        Ok(RaftClient::new(channel)
            .max_decoding_message_size(MESSAGE_BYTES)
            .max_encoding_message_size(MESSAGE_BYTES))
    }

    /// Drops a channel that does not answer. Otherwise it would be used until the kernel detects that the
    /// connection is broken.
    pub(crate) fn forget(&self, peer: &PeerNode, purpose: Purpose) {
        self.open.lock().remove(&(peer.id.0, purpose));
        self.dial.forget(peer, purpose);
    }

    /// Opens the channel for appends. Pings keep the one for heartbeats open.
    pub(crate) async fn open(&self, peer: &PeerNode) {
        if let Ok(mut client) = self.client(peer, Purpose::Append) {
            // A timeout proves nothing, since the request may wait behind entries.
            drop(timeout(ANSWER_TIMEOUT, client.ping(PingRequest::default())).await);
        }
    }

    /// Pings a peer, over a new connection if the old one is broken.
    pub(crate) async fn ping(
        &self,
        peer: &PeerNode,
        request: PingRequest,
    ) -> Result<PingResponse, Status> {
        let client = self.client(peer, Purpose::Heartbeat);
        let mut client = client.map_err(|error| Status::unavailable(error.to_string()))?;
        let began = Instant::now();
        let Ok(answer) = timeout(ANSWER_TIMEOUT, client.ping(request)).await else {
            self.forget(peer, Purpose::Heartbeat);
            self.forget(peer, Purpose::Append);
            return Err(Status::deadline_exceeded("no answer in time"));
        };
        let answer = answer?.into_inner();
        let mut round_trips = self.round_trips.lock();
        let samples = round_trips.entry(peer.id).or_default();
        samples.push_front(began.elapsed());
        samples.truncate(ROUND_TRIP_SAMPLES);
        Ok(answer)
    }

    /// The peer counts as receiving a snapshot until the result is dropped.
    pub(crate) fn begin_snapshot(&self, peer: NodeId) -> Arc<()> {
        let guard = Arc::new(());
        self.snapshots.lock().insert(peer, Arc::downgrade(&guard));
        guard
    }

    pub(crate) fn receiving_snapshots(&self) -> Vec<NodeId> {
        let mut snapshots = self.snapshots.lock();
        snapshots.retain(|_, guard| guard.strong_count() > 0);
        snapshots.keys().copied().collect()
    }

    /// The shortest of the last round trips to each peer. The others may include handshakes and pauses.
    pub(crate) fn round_trips(&self) -> Vec<(NodeId, Duration)> {
        let round_trips = self.round_trips.lock();
        let complete = round_trips
            .iter()
            .filter(|(_, samples)| samples.len() == ROUND_TRIP_SAMPLES);
        complete
            .filter_map(|(id, samples)| Some((*id, *samples.iter().min()?)))
            .collect()
    }
}

/// Whether the peer's machine refuses connections, which means that the peer's process has ended.
pub(crate) fn is_refusal(status: &Status) -> bool {
    let mut cause: Option<&(dyn Error + 'static)> = Some(status);
    while let Some(error) = cause {
        let here = error.downcast_ref::<io::Error>();
        if here.is_some_and(|error| error.kind() == io::ErrorKind::ConnectionRefused) {
            return true;
        }
        cause = error.source();
    }
    false
}

#[cfg(test)]
mod tests {
    use tonic::transport::Endpoint;

    use super::*;

    /// Records created channels, which reach nobody.
    #[derive(Default)]
    struct RecordingDial(Mutex<Vec<(String, Purpose)>>, Mutex<Vec<Purpose>>);

    impl Dial for RecordingDial {
        fn channel(&self, peer: &PeerNode, purpose: Purpose) -> Result<Channel, DialError> {
            self.0.lock().push((peer.address.clone(), purpose));
            Ok(Endpoint::from_static("http://127.0.0.1:1").connect_lazy())
        }

        fn forget(&self, _: &PeerNode, purpose: Purpose) {
            self.1.lock().push(purpose);
        }
    }

    fn peer(address: &str) -> PeerNode {
        PeerNode {
            id: NodeId(2),
            name: "n2".to_owned(),
            address: address.to_owned(),
        }
    }

    #[tokio::test]
    async fn each_purpose_has_one_channel_that_is_reused() {
        let dial = Arc::new(RecordingDial::default());
        let channels = Channels::new(dial.clone());
        let purposes = [Purpose::Heartbeat, Purpose::Append, Purpose::Snapshot];
        for _ in 0..100 {
            for purpose in purposes {
                channels.client(&peer("here:1"), purpose).unwrap();
            }
        }
        let created = dial.0.lock().clone();
        assert_eq!(
            created,
            purposes.map(|purpose| ("here:1".to_owned(), purpose))
        );
    }

    #[tokio::test]
    async fn a_channel_is_replaced_after_an_address_change_or_when_it_was_dropped() {
        let dial = Arc::new(RecordingDial::default());
        let channels = Channels::new(dial.clone());
        channels.client(&peer("here:1"), Purpose::Append).unwrap();
        channels.client(&peer("there:2"), Purpose::Append).unwrap();
        channels.forget(&peer("there:2"), Purpose::Append);
        channels.client(&peer("there:2"), Purpose::Append).unwrap();
        let addresses: Vec<_> = dial.0.lock().iter().map(|(to, _)| to.clone()).collect();
        assert_eq!(addresses, ["here:1", "there:2", "there:2"]);
        assert_eq!(*dial.1.lock(), [Purpose::Append]);
    }
}
