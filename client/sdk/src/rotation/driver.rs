//! Asks the cluster for the next step of a rotation, until that ends or the time is up.

use std::{
    mem::discriminant,
    time::{Duration, Instant},
};

use holdfast_model::rotation::steps::{Answer, Event, Request};
use holdfast_proto::{Key, Value, v1};

use super::{Login, Outcome, Reader, Revoked, RotateError, RotateOptions, Wait};
use crate::{Client, Secret, WriteError, kv::entry::InvalidResponse, transport::attempt::Attempt};

pub(super) struct Driver<'a> {
    client: &'a Client,
    key: Key,
    options: RotateOptions,
    request: Request,
    started_at: Instant,
    last_wait: Option<Wait>,
    /// After [`Revoked::InUse`]: when to try again, and the pause that led there.
    retry: Option<(Instant, Duration)>,
    /// The readers when the old login was ended.
    readers: Option<Vec<Reader>>,
}

struct Response {
    answer: Answer,
    password: Option<Secret>,
    readers: Vec<Reader>,
}

impl<'a> Driver<'a> {
    pub(super) fn new(client: &'a Client, key: Key, options: RotateOptions) -> Self {
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let request = Request {
            user_key: options.user_key.as_ref().map(Key::to_string),
            users: options.users.clone(),
            every_ms: options.every.map(millis),
            overlap_ms: millis(options.overlap),
            mode: options.mode,
            ends_other_user: options.ends_other_user,
            ..Request::default()
        };
        Self {
            client,
            key,
            options,
            request,
            started_at: Instant::now(),
            last_wait: None,
            retry: None,
            readers: None,
        }
    }

    pub(super) async fn run<E, S, R>(
        mut self,
        mut set: impl FnMut(Login) -> S,
        mut revoke: impl FnMut(Login) -> R,
    ) -> Result<Outcome, RotateError<E>>
    where
        S: Future<Output = Result<(), E>>,
        R: Future<Output = Result<Revoked, E>>,
    {
        loop {
            let Response {
                answer,
                mut readers,
                ..
            } = self.ask(None).await?;
            let wait = match answer {
                Answer::Follow(number) => {
                    self.request.follows = Some(number);
                    continue;
                }
                Answer::NotDue(ms) => return Ok(Outcome::NotDue(Duration::from_millis(ms))),
                Answer::Confirm(user) => return Err(RotateError::OtherUser(user)),
                Answer::Rotated => {
                    return Ok(Outcome::Rotated {
                        readers: self.readers,
                    });
                }
                Answer::Cancelled => return Ok(Outcome::Cancelled),
                Answer::Busy => Wait::OtherCaller,
                Answer::AwaitsReaders => {
                    readers.retain(Reader::is_awaited);
                    Wait::Readers(readers)
                }
                Answer::Overlaps(ms) => Wait::Overlap(Duration::from_millis(ms)),
                _ if self.retry.is_some_and(|(at, _)| Instant::now() < at) => Wait::InUse,
                Answer::Claimable | Answer::Run(_) => {
                    self.call(&mut set, &mut revoke).await?;
                    continue;
                }
            };
            self.announce(&wait);
            if self.is_time_up() {
                return Ok(Outcome::Waiting(wait));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Runs the closure whose turn it is, unless another caller is faster.
    async fn call<E, S, R>(
        &mut self,
        set: impl FnOnce(Login) -> S,
        revoke: impl FnOnce(Login) -> R,
    ) -> Result<(), RotateError<E>>
    where
        S: Future<Output = Result<(), E>>,
        R: Future<Output = Result<Revoked, E>>,
    {
        let lease = self.client.grant_lease(LEASE_TTL).await?;
        let response = self.ask(Some(Event::Claim(lease.id().get()))).await?;
        let (Answer::Run(call), Some(password)) = (response.answer, response.password) else {
            return Ok(());
        };
        let login = Login {
            password,
            user: call.user,
            old_user: call.old_user,
            is_urgent: call.is_urgent,
            lease: lease.clone(),
        };
        let running = async {
            if call.revokes {
                revoke(login).await.map_err(RotateError::Revoke)
            } else {
                set(login)
                    .await
                    .map(|()| Revoked::Ended)
                    .map_err(RotateError::Set)
            }
        };
        let result = tokio::select! {
            biased;
            result = tokio::time::timeout(CALL_TIMEOUT, running) => result.unwrap_or(Err(RotateError::Interrupted)),
            () = lease.lost() => return Err(RotateError::Interrupted),
        };
        if let Ok(Revoked::Ended) = result {
            self.ask(Some(Event::Succeeded(lease.id().get()))).await?;
            self.retry = None;
            self.readers = call.revokes.then_some(response.readers);
        }
        // If this fails, the lease expires.
        drop(lease.revoke().await);
        if result? == Revoked::InUse {
            let pause = self
                .retry
                .map_or(FIRST_PAUSE, |(_, last)| (2 * last).min(MAX_PAUSE));
            self.retry = Some((Instant::now() + pause, pause));
        }
        Ok(())
    }

    /// Once the rotation is under way, an outage of the cluster is one more thing to wait for.
    async fn ask(&mut self, event: Option<Event>) -> Result<Response, WriteError> {
        loop {
            match self.ask_once(event).await {
                Err(WriteError::Unknown { .. } | WriteError::Unreachable { .. })
                    if self.request.follows.is_some() && !self.is_time_up() =>
                {
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
                result => return result,
            }
        }
    }

    async fn ask_once(&mut self, event: Option<Event>) -> Result<Response, WriteError> {
        let request = Request {
            event,
            ..self.request.clone()
        };
        let request = v1::RotationRequest {
            key: self.key.to_bytes(),
            note: self.options.note.clone(),
            ..request.into()
        };
        let rpc = async |attempt: Attempt, request| attempt.rotations().advance(request).await;
        let response = self.client.send_write(&request, rpc).await?.message;
        let password = match response.password.map(Value::try_from) {
            Some(Ok(Value::Bytes(password))) => Some(crate::kv::secret::into_secret(password)),
            _ => None,
        };
        Ok(Response {
            answer: response.answer.ok_or(InvalidResponse("answer"))?.into(),
            password,
            readers: response.readers.iter().map(Into::into).collect(),
        })
    }

    fn announce(&mut self, wait: &Wait) {
        let is_same = match (&self.last_wait, wait) {
            (Some(Wait::Readers(last)), Wait::Readers(now)) => last == now,
            (Some(last), _) => discriminant(last) == discriminant(wait),
            (None, _) => false,
        };
        self.last_wait = Some(wait.clone());
        if let Some(listener) = self.options.on_wait.as_ref().filter(|_| !is_same) {
            listener(wait);
        }
    }

    fn is_time_up(&self) -> bool {
        self.started_at.elapsed() >= self.options.wait
    }
}

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// After a crash, the next caller waits this long.
const LEASE_TTL: Duration = Duration::from_secs(10);
const CALL_TIMEOUT: Duration = Duration::from_mins(10);
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(30);
