//! Receives a stream of appends and heartbeats from a leader.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use futures::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use holdfast_disk::{Admission, Log};
use holdfast_proto::peer::v1::{self as wire, append_response::Outcome};
use parking_lot::Mutex;
use prost::Message as _;
use tonic::Streaming;

use crate::{
    failure_detector::StreamGuard,
    peer::service::PeerService,
    record::{
        RecordError, entry_from_wire, log_id_from_wire, log_id_to_wire, vote_from_wire,
        vote_to_wire,
    },
    types::{AppendEntriesRequest, AppendError, AppendResult, Fatal, node_of},
};

/// Passes the requests to consensus, and returns their answers.
pub(super) fn receive(
    service: &PeerService,
    messages: Streaming<wire::AppendRequest>,
) -> BoxStream<'static, wire::AppendResponse> {
    let pending = Arc::new(PendingAppends::default());
    let requests = Requests {
        messages,
        service: service.clone(),
        pending: pending.clone(),
        _guard: service.detector.guard_stream(),
    };
    let requests = stream::unfold(requests, |mut requests| async move {
        Some((requests.next().await?, requests))
    });
    let answered = pending.clone();
    let log = service.local.log.clone();
    let answers = service.raft.stream_append(requests);
    let answers = answers
        .then(move |answer| while_disk_works(log.clone(), response(answered.next(), answer)));
    // A request that was not passed to consensus is the last one of the stream.
    let refused = stream::once(async move { pending.refused.lock().take() });
    answers
        .chain(refused.filter_map(std::future::ready))
        .boxed()
}

/// Appends of a stream that have no answer yet.
#[derive(Default)]
struct PendingAppends {
    /// Sequence numbers that were passed to consensus, with the space for their entries.
    sequences: Mutex<VecDeque<(u64, Option<Admission>)>>,
    /// The answer to the request that could not be.
    refused: Mutex<Option<wire::AppendResponse>>,
}

impl PendingAppends {
    fn next(&self) -> u64 {
        let next = self.sequences.lock().pop_front();
        next.map_or(0, |(sequence, _)| sequence)
    }

    fn refuse(&self, sequence: u64, why: String) {
        *self.refused.lock() = Some(wire::AppendResponse {
            sequence,
            outcome: Some(Outcome::Failed(why)),
            ..Default::default()
        });
    }
}

/// The requests of a stream, up to the first that cannot be passed to consensus.
struct Requests {
    messages: Streaming<wire::AppendRequest>,
    service: PeerService,
    pending: Arc<PendingAppends>,
    _guard: StreamGuard,
}

impl Requests {
    async fn next(&mut self) -> Option<AppendEntriesRequest> {
        let mut message = self.messages.message().await.ok()??;
        if let Some(theirs) = message.log.take() {
            self.service.log_check.compare(theirs).await;
        }
        let sequence = message.sequence;
        let admitted = self.admit(message);
        admitted
            .map_err(|why| self.pending.refuse(sequence, why))
            .ok()
    }

    fn admit(&self, message: wire::AppendRequest) -> Result<AppendEntriesRequest, String> {
        let (service, sequence) = (&self.service, message.sequence);
        // A failed append would stop the node.
        let has_entries = !message.entries.is_empty();
        let admitted = has_entries.then(|| service.local.admit(message.encoded_len()));
        let admission = admitted.transpose().map_err(|full| full.to_string())?;
        let request = append_request(message).map_err(|error| error.to_string())?;
        service.log_check.forks.check(node_of(&request.vote))?;
        service.detector.suspicion.heard(request.vote);
        self.pending
            .sequences
            .lock()
            .push_back((sequence, admission));
        Ok(request)
    }
}

fn append_request(message: wire::AppendRequest) -> Result<AppendEntriesRequest, RecordError> {
    Ok(AppendEntriesRequest {
        vote: vote_from_wire(message.vote)?,
        prev_log_id: message.previous.as_ref().map(log_id_from_wire),
        entries: message
            .entries
            .into_iter()
            .map(entry_from_wire)
            .collect::<Result<_, _>>()?,
        leader_commit: message.leader_commit.as_ref().map(log_id_from_wire),
    })
}

fn response(sequence: u64, answer: Result<AppendResult, Fatal>) -> wire::AppendResponse {
    let mut response = wire::AppendResponse {
        sequence,
        ..Default::default()
    };
    response.outcome = Some(match answer {
        Ok(Ok(id)) => Outcome::Matched(wire::AppendMatched {
            id: id.as_ref().map(log_id_to_wire),
            partial: true,
        }),
        Ok(Err(AppendError::Conflict { hint, .. })) => {
            if let Some(hint) = hint {
                response.next_index = Some(hint.log_ids.last().map_or(0, |last| last.index + 1));
                response.hint = hint.log_ids.iter().map(log_id_to_wire).collect();
            }
            Outcome::Conflict(true)
        }
        Ok(Err(AppendError::HigherVote(vote))) => Outcome::HigherVote(vote_to_wire(&vote)),
        Err(fatal) => Outcome::Failed(fatal.to_string()),
    });
    response
}

/// Holds an answer back while a sync is overdue. Consensus answers heartbeats without the disk, but leaders take
/// an answer as the sign that this node could vote and lead.
async fn while_disk_works(log: Log, response: wire::AppendResponse) -> wire::AppendResponse {
    while log.pending_sync() >= OVERDUE_SYNC {
        tokio::time::sleep(OVERDUE_SYNC / 10).await;
    }
    response
}

/// If all disks hang at once, the followers must count as unresponsive before the leader looks for a successor.
const OVERDUE_SYNC: Duration = Duration::from_millis(100);
