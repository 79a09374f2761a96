//! Sends the same operations to two servers and compares the responses.
//!
//! Changes are sent one after the other, each to some node; consecutive reads are sent at once, over several
//! connections. After a difference, the run searches for a short sequence of operations that reproduces it.

use std::{
    collections::BTreeMap,
    fmt,
    time::{Duration, Instant},
};

use anyhow::Context as _;
use etcd_client::proto::{
    PbCompactionRequest, PbDeleteRequest, PbLeaseLeasesRequest, PbLeaseRevokeRequest, PbPutRequest,
    PbRangeRequest,
};
use futures::future::try_join;
use parking_lot::Mutex;
use tonic::Code;

use super::{
    Endpoints,
    gateway::Gateway,
    generate::Generator,
    normalize,
    operation::{Answer, Operation},
    readable::readable,
    wire::{Refusal, Wire},
};

/// One of the two servers.
pub struct Side {
    /// Its name in reports.
    pub name: &'static str,
    channels: Vec<Wire>,
    /// Its revision when the comparison began.
    base: i64,
}

/// Two servers with the same state.
pub struct Pair {
    sides: [Side; 2],
    done: u64,
    tally: Mutex<BTreeMap<String, u64>>,
}

/// Different responses to the same operation.
#[derive(Clone, Debug)]
pub struct Mismatch {
    /// The operation.
    pub operation: Operation,
    /// The normalized responses.
    pub answers: [String; 2],
}

impl Side {
    /// Connects to each node.
    pub async fn connect(name: &'static str, endpoints: &Endpoints) -> anyhow::Result<Self> {
        let mut channels = Vec::new();
        for node in (0..endpoints.urls.len()).cycle().take(CONNECTIONS) {
            channels.push(Wire::Grpc(endpoints.channel(node).await?));
        }
        Ok(Self {
            name,
            channels,
            base: 0,
        })
    }

    /// Like [`Side::connect`], with JSON over HTTP/1.1 and TLS 1.2.
    pub fn over_json(name: &'static str, endpoints: &Endpoints) -> anyhow::Result<Self> {
        let channels =
            (0..endpoints.urls.len()).map(|node| Gateway::new(endpoints, node).map(Wire::Json));
        Ok(Self {
            name,
            channels: channels.collect::<Result<_, _>>()?,
            base: 0,
        })
    }

    /// Sends an operation over connection `number`, modulo their count. The response is normalized.
    async fn ask(&self, operation: &Operation, number: u64) -> Result<Answer, Refusal> {
        let place = usize::try_from(number).unwrap_or(0) % self.channels.len();
        let answer = operation.send(&self.channels[place], self.base).await?;
        if let (Operation::Grant(asked), Answer::Grant(granted)) = (operation, &answer)
            && asked.id == 0
        {
            // The two servers chose different ids, so later operations could not use them.
            let id = granted.id;
            let revocation = Operation::Revoke(PbLeaseRevokeRequest { id });
            revocation.send(&self.channels[place], 0).await?;
        }
        Ok(normalize::answer(operation, answer, self.base))
    }

    /// Deletes all keys and leases, and compacts the history.
    async fn reset(&mut self) -> anyhow::Result<()> {
        self.base = 0;
        let first = &self.channels[0];
        let send = async |operation: Operation| {
            let answer = operation.send(first, 0).await;
            answer.map_err(|refusal| anyhow::anyhow!("{}: {refusal:?}", self.name))
        };
        let Answer::Leases(leases) = send(Operation::Leases(PbLeaseLeasesRequest {})).await? else {
            unreachable!("each operation has its own answer")
        };
        for lease in leases.leases {
            send(Operation::Revoke(PbLeaseRevokeRequest { id: lease.id })).await?;
        }
        // Some compacted revisions, for reads below the base.
        for _ in 0..3 {
            let key = b"reset".to_vec();
            send(Operation::Put(PbPutRequest {
                key,
                ..PbPutRequest::default()
            }))
            .await?;
        }
        let deleted = send(Operation::Delete(PbDeleteRequest {
            key: vec![0],
            range_end: vec![0],
            prev_kv: false,
        }))
        .await?;
        let Answer::Delete(deleted) = deleted else {
            unreachable!("each operation has its own answer")
        };
        let revision = deleted.header.context("an answer with a header")?.revision;
        send(Operation::Compact(PbCompactionRequest {
            revision,
            physical: true,
        }))
        .await?;
        self.base = revision;
        Ok(())
    }

    /// Waits until each node has applied all operations.
    async fn catch_up(&self) -> Result<(), Refusal> {
        let linearizable = Operation::Range(PbRangeRequest {
            key: b"reset".to_vec(),
            count_only: true,
            ..PbRangeRequest::default()
        });
        for channel in &self.channels {
            linearizable.send(channel, self.base).await?;
        }
        Ok(())
    }
}

impl Pair {
    /// Resets both servers. They must have no other clients.
    pub async fn new(left: Side, right: Side) -> anyhow::Result<Self> {
        let mut pair = Self {
            sides: [left, right],
            done: 0,
            tally: Mutex::default(),
        };
        pair.reset().await?;
        Ok(pair)
    }

    /// Resets both servers and sends `count` random operations. The error describes the first difference, and a
    /// short sequence that reproduces it.
    pub async fn compare(&mut self, seed: u64, count: usize) -> anyhow::Result<()> {
        self.reset().await?;
        let mut generator = Generator::new(seed);
        let mut sequence: Vec<Operation> = Vec::new();
        let mut now = 0;
        while sequence.len() < count {
            let burst = generator.burst(now);
            sequence.extend(burst.iter().cloned());
            match self.send_both(&burst).await {
                Ok(revision) => now = now.max(revision),
                Err(mismatch) => return Err(self.report(seed, &sequence, mismatch).await),
            }
        }
        Ok(())
    }

    /// Resets both. Returns their revisions, to which all later ones are relative.
    pub async fn restart(&mut self) -> anyhow::Result<[i64; 2]> {
        self.reset().await?;
        Ok([self.sides[0].base, self.sides[1].base])
    }

    /// Sends operations to both and returns the newest relative revision.
    pub async fn change(&mut self, operations: &[Operation]) -> anyhow::Result<i64> {
        let sent = self.send_both(operations).await;
        sent.map_err(|mismatch| anyhow::anyhow!("the responses differ: {mismatch:?}"))
    }

    /// Compacts both.
    pub async fn compact(&mut self, revision: i64) -> anyhow::Result<()> {
        let physical = true;
        let compaction = Operation::Compact(PbCompactionRequest { revision, physical });
        self.change(&[compaction]).await.map(|_| ())
    }

    /// How often each kind of operation had each outcome.
    pub fn tally(&self) -> BTreeMap<String, u64> {
        self.tally.lock().clone()
    }

    async fn reset(&mut self) -> anyhow::Result<()> {
        let [left, right] = &mut self.sides;
        try_join(left.reset(), right.reset()).await?;
        self.done = 0;
        Ok(())
    }

    /// Sends operations to both and returns the newest relative revision.
    async fn send_both(&mut self, operations: &[Operation]) -> Result<i64, Mismatch> {
        let mut now = 0;
        for chunk in operations.chunk_by(|one, next| one.reads() && next.reads()) {
            if chunk.iter().any(Operation::is_local) {
                let [left, right] = &self.sides;
                // Otherwise the result of a serializable read depends on the progress of its node.
                let _ = futures::join!(left.catch_up(), right.catch_up());
            }
            let begin = self.done;
            let responses = chunk
                .iter()
                .zip(begin..)
                .map(|(operation, number)| self.ask(operation, number));
            for revision in futures::future::join_all(responses).await {
                now = now.max(revision?);
            }
            self.done += chunk.len() as u64;
        }
        Ok(now)
    }

    async fn ask(&self, operation: &Operation, number: u64) -> Result<i64, Mismatch> {
        let [left, right] = &self.sides;
        let (left, right) =
            futures::join!(left.ask(operation, number), right.ask(operation, number));
        let silent = |answer: &Result<Answer, Refusal>| matches!(answer, Err(it) if [Code::Unavailable, Code::Unknown].contains(&it.code));
        // No fault is injected here, so a server that does not respond has failed.
        if left != right || silent(&left) {
            return Err(Mismatch {
                operation: operation.clone(),
                answers: [readable(&left), readable(&right)],
            });
        }
        let outcome = match &left {
            Ok(_) => format!("{}: done", operation.name()),
            Err(refusal) => format!("{}: {:?}, {}", operation.name(), refusal.code, refusal.text),
        };
        *self.tally.lock().entry(outcome).or_default() += 1;
        Ok(left.map_or(0, |answer| answer.revision()))
    }

    /// Describes a difference and a short sequence that reproduces it.
    async fn report(
        &mut self,
        seed: u64,
        sequence: &[Operation],
        mismatch: Mismatch,
    ) -> anyhow::Error {
        let shrunk = self.shrink(sequence).await;
        let names = [self.sides[0].name, self.sides[1].name];
        let mut text = format!(
            "seed {seed}: after {} operations the answers to\n  {}\ndiffer:\n  {}: {}\n  {}: {}\n",
            sequence.len(),
            readable(&mismatch.operation),
            names[0],
            mismatch.answers[0],
            names[1],
            mismatch.answers[1],
        );
        match shrunk {
            Ok(shrunk) => text += &format!("a short sequence with a difference:\n{shrunk}"),
            Err(error) => text += &format!("no shorter sequence was found: {error:#}"),
        }
        anyhow::Error::msg(text)
    }

    /// Finds a short end of the sequence that still differs, then removes what is not needed.
    async fn shrink(&mut self, sequence: &[Operation]) -> anyhow::Result<Shrunk> {
        let deadline = Instant::now() + SHRINKING;
        let mut found = None;
        for length in [8, 32, 128, 512, 2048, 8192, usize::MAX] {
            let tail = &sequence[sequence.len().saturating_sub(length)..];
            found = self.differs(tail).await?;
            if found.is_some() || length >= sequence.len() || Instant::now() > deadline {
                break;
            }
        }
        let mut shrunk = found.context("it does not differ when it is repeated")?;
        // Reads usually only reveal the difference.
        let (last, before) = shrunk.sequence.split_last().context("something differs")?;
        let changes = before.iter().filter(|operation| !operation.reads());
        let sequence: Vec<Operation> = changes.chain([last]).cloned().collect();
        if let Some(shorter) = self.differs(&sequence).await? {
            shrunk = shorter;
        }
        let mut chunk = shrunk.sequence.len() / 2;
        while chunk > 0 {
            let mut at = 0;
            while at < shrunk.sequence.len() {
                if Instant::now() > deadline {
                    return Ok(shrunk);
                }
                let mut without = shrunk.sequence.clone();
                without.drain(at..(at + chunk).min(without.len()));
                match self.differs(&without).await? {
                    Some(shorter) => shrunk = shorter,
                    None => at += chunk,
                }
            }
            chunk /= 2;
        }
        Ok(shrunk)
    }

    /// Resets both and sends a sequence, one operation at a time, up to the first difference.
    async fn differs(&mut self, sequence: &[Operation]) -> anyhow::Result<Option<Shrunk>> {
        self.reset().await?;
        for (place, operation) in sequence.iter().enumerate() {
            if let Err(mismatch) = self.send_both(std::slice::from_ref(operation)).await {
                let sequence = sequence[..=place].to_vec();
                return Ok(Some(Shrunk { sequence, mismatch }));
            }
        }
        Ok(None)
    }
}

impl Answer {
    /// The revision of its header.
    fn revision(&self) -> i64 {
        let header = match self {
            Self::Range(it) => &it.header,
            Self::Put(it) => &it.header,
            Self::Delete(it) => &it.header,
            Self::Txn(it) => &it.header,
            Self::Compact(it) => &it.header,
            Self::Grant(it) => &it.header,
            Self::Revoke(it) => &it.header,
            Self::KeepAlive(it) => &it.header,
            Self::TimeToLive(it) => &it.header,
            Self::Leases(it) => &it.header,
        };
        header.as_ref().map_or(0, |header| header.revision)
    }
}

/// A short sequence with the difference at its end.
struct Shrunk {
    sequence: Vec<Operation>,
    mismatch: Mismatch,
}

impl fmt::Display for Shrunk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hidden = self.sequence.len().saturating_sub(SHOWN);
        if hidden > 0 {
            writeln!(f, "  ({hidden} operations before)")?;
        }
        for operation in &self.sequence[hidden..] {
            writeln!(f, "  {}", readable(operation))?;
        }
        let [left, right] = &self.mismatch.answers;
        write!(f, "with the responses\n  {left}\n  {right}")
    }
}

/// Of each side, spread over its nodes.
const CONNECTIONS: usize = 6;
const SHOWN: usize = 40;
const SHRINKING: Duration = Duration::from_secs(30);
