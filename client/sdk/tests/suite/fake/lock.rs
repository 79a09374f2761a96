//! The lock service, with a single lock or election and its queue.

use std::pin::Pin;

use futures::Stream;
use holdfast_proto::v1;
use tonic::{Request, Response, Status, async_trait};

use super::{Context, refusal};

#[async_trait]
impl v1::lock_server::Lock for Context {
    async fn acquire(
        &self,
        request: Request<v1::LockAcquireRequest>,
    ) -> Result<Response<v1::LockAcquireResponse>, Status> {
        self.apply_behavior().await?;
        let request = request.into_inner();
        let mut changed = self.shared.changed.subscribe();
        loop {
            let answer = {
                let header = self.header();
                let mut state = self.shared.state();
                if !state.leases.contains_key(&request.lease) {
                    let status = Status::not_found("the lease is gone");
                    return Err(refusal(status, "lease_missing"));
                }
                if !state
                    .lock_queue
                    .iter()
                    .any(|(lease, _)| *lease == request.lease)
                {
                    state.revision += 1;
                    let token = state.revision;
                    state.lock_queue.push((request.lease, token));
                }
                let (first, token) = state.lock_queue[0];
                v1::LockAcquireResponse {
                    header,
                    held: first == request.lease,
                    token,
                    key: format!("{}/{:016x}", request.name, request.lease).into(),
                }
            };
            if answer.held || !request.wait {
                return Ok(Response::new(answer));
            }
            changed.changed().await.unwrap();
        }
    }

    async fn release(
        &self,
        request: Request<v1::LockReleaseRequest>,
    ) -> Result<Response<v1::LockReleaseResponse>, Status> {
        self.apply_behavior().await?;
        let request = request.into_inner();
        let header = self.header();
        let mut state = self.shared.state();
        let before = state.lock_queue.len();
        state
            .lock_queue
            .retain(|hold| *hold != (request.lease, request.token));
        let released = state.lock_queue.len() < before;
        drop(state);
        self.shared.changed.send_modify(|_| {});
        Ok(Response::new(v1::LockReleaseResponse { header, released }))
    }

    async fn campaign(
        &self,
        request: Request<v1::CampaignRequest>,
    ) -> Result<Response<v1::CampaignResponse>, Status> {
        let request = request.into_inner();
        self.shared
            .state()
            .proclaimed
            .entry(request.lease)
            .or_insert((request.value.unwrap(), 0));
        let acquire = v1::LockAcquireRequest {
            request: request.request,
            name: request.name,
            lease: request.lease,
            wait: true,
        };
        let won = self.acquire(Request::new(acquire)).await?.into_inner();
        self.shared
            .state()
            .proclaimed
            .get_mut(&request.lease)
            .unwrap()
            .1 = won.token;
        self.shared.changed.send_modify(|_| {});
        Ok(Response::new(v1::CampaignResponse {
            header: won.header,
            token: won.token,
            key: won.key,
        }))
    }

    async fn proclaim(
        &self,
        request: Request<v1::ProclaimRequest>,
    ) -> Result<Response<v1::ProclaimResponse>, Status> {
        self.apply_behavior().await?;
        let request = request.into_inner();
        let header = self.header();
        let mut state = self.shared.state();
        if state.lock_queue.first() != Some(&(request.lease, request.token)) {
            let status = Status::failed_precondition("not led under this token");
            return Err(refusal(status, "conflict"));
        }
        state.revision += 1;
        let revision = state.revision;
        let proclaimed = (request.value.unwrap(), revision);
        state.proclaimed.insert(request.lease, proclaimed);
        drop(state);
        self.shared.changed.send_modify(|_| {});
        Ok(Response::new(v1::ProclaimResponse { header, revision }))
    }

    async fn resign(
        &self,
        request: Request<v1::LockReleaseRequest>,
    ) -> Result<Response<v1::LockReleaseResponse>, Status> {
        self.release(request).await
    }

    async fn leader(
        &self,
        _: Request<v1::LeaderRequest>,
    ) -> Result<Response<v1::LeaderResponse>, Status> {
        self.apply_behavior().await?;
        Ok(Response::new(self.leads()))
    }

    type ObserveStream = Pin<Box<dyn Stream<Item = Result<v1::LeaderResponse, Status>> + Send>>;

    async fn observe(
        &self,
        _: Request<v1::LeaderRequest>,
    ) -> Result<Response<Self::ObserveStream>, Status> {
        self.apply_behavior().await?;
        let mut changed = self.shared.changed.subscribe();
        changed.mark_changed();
        let leaders =
            futures::stream::unfold((self.clone(), changed), |(node, mut changed)| async {
                changed.changed().await.ok()?;
                // Repeats the current leader for every change, as servers may do.
                Some((Ok(node.leads()), (node, changed)))
            });
        Ok(Response::new(Box::pin(leaders)))
    }
}

impl Context {
    /// The first request in the queue and its latest value.
    fn leads(&self) -> v1::LeaderResponse {
        let header = self.header();
        let state = self.shared.state();
        let leader = state.lock_queue.first().map(|(lease, token)| {
            let of_lock = (holdfast_proto::Value::from("").into(), *token);
            let (value, modified) = state.proclaimed.get(lease).unwrap_or(&of_lock);
            v1::Entry {
                key: format!("office/{lease:016x}").into(),
                value: Some(value.clone()),
                created: *token,
                modified: *modified.max(token),
                version: 1,
                lease: *lease,
                ..v1::Entry::default()
            }
        });
        v1::LeaderResponse { header, leader }
    }
}
