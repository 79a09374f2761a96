//! Elections: one leader at a time, with a value that others can observe.

use std::{
    ops::Deref,
    time::{Duration, Instant},
};

use bytes::Bytes;
use holdfast_proto::{Backoff, Revision, Value, v1};
use tokio_util::task::AbortOnDropHandle;
use tonic::{Status, Streaming};

use crate::{
    Client, Entry, Hold, LockError, LockOptions, ReadError, WatchError, WriteError,
    coordination::queue::{LockRequest, LockResponse},
    error::Failure,
    kv::entry::InvalidResponse,
    reason::{self, FailureClass, describe},
    transport::{
        attempt::Attempt,
        circuit::jittered,
        node::{Needs, Route},
    },
};

/// An election. Created by [`Client::election`].
///
/// ```no_run
/// use holdfast_client::{Client, LockOptions};
///
/// # async fn example(client: Client) -> Result<(), Box<dyn std::error::Error>> {
/// let election = client.election("shop/scheduler");
/// let leadership = election.campaign("10.0.0.3:8080", LockOptions::default()).await?;
/// println!("this instance leads until it resigns or fails");
/// leadership.resign().await?;
///
/// let mut observer = election.observe();
/// while let Some(leader) = observer.next().await? {
///     println!("{:?} leads", leader.value);
/// }
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
pub struct Election {
    client: Client,
    name: String,
}

/// Leadership of an election; see [`Hold`]. Dropping it resigns in the background.
#[derive(Debug)]
pub struct Leadership {
    hold: Hold,
}

/// Observes the leaders of an election. Created by [`Election::observe`].
pub struct Observer {
    election: Election,
    responses: Option<(Streaming<v1::LeaderResponse>, CutOff)>,
    /// The last delivered version; `None` before the first response.
    seen: Option<Option<(Revision, crate::Timestamp)>>,
    failures: u32,
    /// A reader that pauses would block a shared connection.
    has_own_connection: bool,
}

impl Client {
    /// Returns the election with this name.
    pub fn election(&self, name: impl Into<String>) -> Election {
        Election {
            client: self.clone(),
            name: name.into(),
        }
    }
}

impl Election {
    /// Campaigns with a value for observers, and waits up to `options.wait`.
    pub async fn campaign(
        &self,
        value: impl Into<Value>,
        options: LockOptions,
    ) -> Result<Leadership, LockError> {
        // This spares a candidate that does not want to wait its lease and its place in the queue.
        if options.wait == Some(Duration::ZERO) && matches!(self.leader().await, Ok(Some(_))) {
            return Err(LockError::Held {
                name: self.name.clone(),
                waited: Duration::ZERO,
            });
        }
        let value = v1::Value::from(value.into());
        let campaign = |request: LockRequest| v1::CampaignRequest {
            request: Some(request.id),
            name: request.name,
            lease: request.lease,
            value: Some(value.clone()),
        };
        let hold = self
            .client
            .acquire(
                &self.name,
                options,
                campaign,
                |attempt, request| async move { attempt.lock().campaign(request).await },
            )
            .await?;
        Ok(Leadership { hold })
    }

    /// Returns the current leader; `created` of the entry is its fencing token. `None`: there is
    /// none.
    pub async fn leader(&self) -> Result<Option<Entry>, ReadError> {
        let request = v1::LeaderRequest {
            name: self.name.clone(),
        };
        let rpc = async |attempt: Attempt, request| attempt.lock().leader(request).await;
        let response = self.client.send_read(&request, rpc).await?;
        Ok(response.message.leader.map(Entry::from_wire).transpose()?)
    }

    /// Observes the leader. A reader that is slower than the changes skips some leaders, but always gets the newest one.
    pub fn observe(&self) -> Observer {
        Observer {
            election: self.clone(),
            responses: None,
            seen: None,
            failures: 0,
            has_own_connection: true,
        }
    }

    /// The same without a handshake, for a task that never stops reading.
    pub(super) fn observe_on_shared_connection(&self) -> Observer {
        Observer {
            has_own_connection: false,
            ..self.observe()
        }
    }
}

impl Leadership {
    /// Changes the value that observers see. Returns its revision.
    pub async fn proclaim(&self, value: impl Into<Value>) -> Result<Revision, WriteError> {
        let client = self.hold.client();
        let write = client.begin_write();
        let request = v1::ProclaimRequest {
            request: Some(write.id().into()),
            name: self.name().to_owned(),
            lease: self.lease().id().get(),
            token: self.token().get(),
            value: Some(value.into().into()),
        };
        let rpc = async |attempt: Attempt, request| attempt.lock().proclaim(request).await;
        let response = client.send_write(&request, rpc).await?;
        Ok(Revision::new(response.message.revision).ok_or(InvalidResponse("revision"))?)
    }

    /// Resigns. [`LockError::Lost`]: leadership had already been lost.
    pub async fn resign(self) -> Result<(), LockError> {
        self.hold
            .release(|attempt, request| async move { attempt.lock().resign(request).await })
            .await
    }
}

impl Deref for Leadership {
    type Target = Hold;

    fn deref(&self) -> &Hold {
        &self.hold
    }
}

impl LockResponse for v1::CampaignResponse {
    const ALWAYS_QUEUES: bool = true;

    fn granted(self) -> Option<(u64, Bytes)> {
        (self.token != 0).then_some((self.token, self.key))
    }
}

/// Ends when the node of a stream has lost its majority.
type CutOff = AbortOnDropHandle<()>;

impl Observer {
    /// Waits for a newer leader, or a new value of the current one; `None`: there is no leader.
    /// Continues across lost connections. Cancel safe.
    pub async fn next(&mut self) -> Result<Option<Entry>, WatchError> {
        loop {
            let response = match self.receive().await {
                Ok(response) => response,
                Err(status) => {
                    self.recover(status).await?;
                    continue;
                }
            };
            self.failures = 0;
            let leader = response.leader.map(Entry::from_wire).transpose();
            let leader = leader.map_err(|error| WatchError::Invalid {
                message: error.to_string(),
            })?;
            let version = leader.as_ref().map(|entry| (entry.modified, entry.at));
            // A new connection repeats the current state.
            if self.seen != Some(version) {
                self.seen = Some(version);
                return Ok(leader);
            }
        }
    }

    async fn receive(&mut self) -> Result<v1::LeaderResponse, Status> {
        let ended = || Status::unavailable("the server ended the observation");
        if self.responses.is_none() {
            let client = &self.election.client;
            let nodes = client.nodes();
            let node = nodes.pick(Route::Spread, Needs::Majority, None);
            let node = node.ok_or_else(ended)?;
            let asked_at = Instant::now();
            let limit = client.options().attempt_timeout;
            let attempt = if self.has_own_connection {
                Attempt::isolated(&node, limit)
            } else {
                Attempt::new(&node, limit)
            };
            let mut lock = attempt.lock();
            let request = v1::LeaderRequest {
                name: self.election.name.clone(),
            };
            let response = tokio::time::timeout(limit, lock.observe(request)).await;
            let response = response.unwrap_or_else(|_| Err(Status::unavailable("no response")));
            match response {
                Ok(responses) => {
                    let cut_off = tokio::spawn(node.until_cut_off(attempt.channel().channel));
                    self.responses = Some((responses.into_inner(), CutOff::new(cut_off)));
                }
                Err(status) => {
                    nodes.record_unreachable(&node, asked_at);
                    node.doubt_majority();
                    return Err(status);
                }
            }
        }
        match &mut self.responses {
            Some((responses, cut_off)) => tokio::select! {
                response = responses.message() => response?.ok_or_else(ended),
                _ = cut_off => Err(Status::unavailable("the node is silent or has no majority")),
            },
            None => Err(ended()),
        }
    }

    async fn recover(&mut self, status: Status) -> Result<(), WatchError> {
        self.responses = None;
        self.failures += 1;
        let nodes = self.election.client.nodes().len() as u32;
        match reason::classify(&status) {
            FailureClass::Final => return Err(Failure::Refused(status).into()),
            FailureClass::Untrusted if self.failures >= nodes => {
                let message = describe(&status);
                return Err(WatchError::Unauthorized { message });
            }
            _ => {}
        }
        tokio::time::sleep(jittered(BACKOFF.pause(self.failures))).await;
        Ok(())
    }
}

impl std::fmt::Debug for Observer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Observer")
            .field("election", &self.election.name)
            .finish_non_exhaustive()
    }
}

const BACKOFF: Backoff = Backoff::from_millis(20, 1_000);
