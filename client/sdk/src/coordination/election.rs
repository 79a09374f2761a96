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

/// An election, which has at most one leader at a time. Created by [`Client::election`].
///
/// Candidates call [`Election::campaign`]. Other clients find the leader with [`Election::leader`]
/// or [`Election::observe`].
///
/// ```no_run
/// use holdfast_client::{Client, coordination::LockOptions};
///
/// # async fn example(client: Client) -> Result<(), Box<dyn std::error::Error>> {
/// let election = client.election("shop/scheduler");
/// let leadership = election.campaign("10.0.0.3:8080", LockOptions::default()).await?;
/// println!("this instance leads until it resigns or fails");
/// leadership.resign().await?;
///
/// if let Some(leader) = election.leader().await? {
///     println!("{} leads now", leader.author);
/// }
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
pub struct Election {
    client: Client,
    name: String,
}

/// The leadership that [`Election::campaign`] has won. Dropping it resigns in the background. It
/// also has the methods of [`Hold`], such as [`Hold::token`] and [`Hold::lost`].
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
    /// Returns a handle for the election with this name. An election needs no setup, and this call
    /// sends no request. The name must not be empty or end with `/`.
    pub fn election(&self, name: impl Into<String>) -> Election {
        Election {
            client: self.clone(),
            name: name.into(),
        }
    }
}

impl Election {
    /// Becomes a candidate, and waits until this client leads. Observers then see `value`, such as
    /// the address of this instance.
    ///
    /// By default, the call waits without a limit, and the leadership has a lease of 10 s; see
    /// [`LockOptions`]. Cancelling the call withdraws the candidate. A leader can lose its
    /// leadership, so stop the work when [`Hold::lost`] returns, and pass [`Hold::token`] to the
    /// protected resource.
    ///
    /// # Errors
    ///
    /// After any error, the caller does not lead.
    ///
    /// * [`LockError::Held`] if another client still leads after [`LockOptions::wait`].
    /// * [`LockError::Lost`] if the candidate's lease ends during the wait, for example in an
    ///   outage.
    /// * [`LockError::Write`] if the client may not use the election, the name or the time to live
    ///   is invalid, or no server responds in time.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use holdfast_client::coordination::LockOptions;
    ///
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// # async fn schedule_jobs(fencing_token: holdfast_client::Revision) {}
    /// let election = client.election("shop/scheduler");
    /// let leadership = election.campaign("10.0.0.3:8080", LockOptions::default()).await?;
    /// tokio::select! {
    ///     () = schedule_jobs(leadership.token()) => leadership.resign().await?,
    ///     () = leadership.lost() => println!("another instance may lead now"),
    /// }
    /// # Ok(()) }
    /// ```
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

    /// Returns the entry of the current leader, or `None` if there is no leader.
    ///
    /// The entry has the leader's value, and [`Entry::created`] is its fencing token.
    ///
    /// # Errors
    ///
    /// * [`ReadError::Invalid`] if the name of the election is invalid.
    /// * [`ReadError::Denied`] if the client may not observe the election.
    /// * [`ReadError::Unreachable`] if no server responds in time, and [`ReadError::Unauthorized`]
    ///   if authentication fails.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let leader = client.election("shop/scheduler").leader().await?;
    /// if let Some(address) = leader.and_then(|entry| entry.value) {
    ///     println!("the scheduler runs at {address}");
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn leader(&self) -> Result<Option<Entry>, ReadError> {
        let request = v1::LeaderRequest {
            name: self.name.clone(),
        };
        let rpc = async |attempt: Attempt, request| attempt.lock().leader(request).await;
        let response = self.client.send_read(&request, rpc).await?;
        Ok(response.message.leader.map(Entry::from_wire).transpose()?)
    }

    /// Creates an observer that delivers the current leader, and then each change of the leader.
    ///
    /// A reader that is slower than the changes skips some leaders, but always gets the newest one.
    /// [`Observer::next`] connects and reports the errors.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let mut observer = client.election("shop/scheduler").observe();
    /// loop {
    ///     match observer.next().await?.and_then(|leader| leader.value) {
    ///         Some(address) => println!("the scheduler runs at {address}"),
    ///         None => println!("there is no scheduler"),
    ///     }
    /// }
    /// # }
    /// ```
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
    /// Changes the value that observers see, without a new election. Returns the revision of the
    /// change.
    ///
    /// # Errors
    ///
    /// * [`WriteError::Refused`] with [`Reason::Conflict`](crate::Reason::Conflict) if this client
    ///   no longer leads.
    /// * [`WriteError::Denied`] if the client may no longer use the election.
    /// * [`WriteError::Unreachable`] if no server accepts the request in time, and
    ///   [`WriteError::Unauthorized`] if authentication fails.
    /// * [`WriteError::Unknown`] if the value may have been changed.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(leadership: holdfast_client::coordination::Leadership) -> Result<(), Box<dyn std::error::Error>> {
    /// leadership.proclaim("10.0.0.3:9090").await?;
    /// # Ok(()) }
    /// ```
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

    /// Gives up the leadership, and waits until the cluster has confirmed that. The next candidate
    /// then leads.
    ///
    /// # Errors
    ///
    /// * [`LockError::Lost`] if the leadership had already been lost.
    /// * [`LockError::Write`] if the request fails. The leadership then ends with its lease, which
    ///   is revoked in the background or expires.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(leadership: holdfast_client::coordination::Leadership) -> Result<(), Box<dyn std::error::Error>> {
    /// leadership.resign().await?;
    /// # Ok(()) }
    /// ```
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
    /// Waits for a new leader, or for a new value of the current leader. The first call returns the
    /// current state. `None` means that there is no leader, and does not end the observation.
    ///
    /// The observer reconnects if its connection is lost. This method is cancel safe.
    /// [`Election::observe`] has an example.
    ///
    /// # Errors
    ///
    /// * [`WatchError::Denied`] if the client may not observe the election.
    /// * [`WatchError::Refused`] if the name of the election is invalid.
    /// * [`WatchError::Unauthorized`] if authentication fails, and [`WatchError::Invalid`] if this
    ///   version cannot decode a message.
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
