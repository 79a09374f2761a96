//! The lease service. Leases expire only if a test removes them.

use futures::{Stream, StreamExt as _};
use holdfast_proto::v1;
use std::pin::Pin;
use tonic::{Request, Response, Status, Streaming, async_trait};

use super::{Context, not_simulated};

#[async_trait]
impl v1::lease_server::Lease for Context {
    async fn grant(
        &self,
        _: Request<v1::LeaseGrantRequest>,
    ) -> Result<Response<v1::LeaseGrantResponse>, Status> {
        self.apply_behavior().await?;
        let header = self.header();
        let mut state = self.shared.state();
        let (lease, ttl_ms) = (state.next_lease, state.ttl_ms);
        state.next_lease += 1;
        state.leases.insert(lease, ttl_ms);
        Ok(Response::new(v1::LeaseGrantResponse {
            header,
            lease,
            ttl_ms,
        }))
    }

    async fn revoke(
        &self,
        request: Request<v1::LeaseRevokeRequest>,
    ) -> Result<Response<v1::LeaseRevokeResponse>, Status> {
        self.apply_behavior().await?;
        let lease = request.into_inner().lease;
        let header = self.header();
        let mut state = self.shared.state();
        state.leases.remove(&lease);
        state
            .lock_queue
            .retain(|(contender, _)| *contender != lease);
        drop(state);
        self.shared.changed.send_modify(|_| {});
        Ok(Response::new(v1::LeaseRevokeResponse {
            header,
            revision: 0,
            deleted: 0,
        }))
    }

    type KeepAliveStream =
        Pin<Box<dyn Stream<Item = Result<v1::LeaseKeepAliveResponse, Status>> + Send>>;

    async fn keep_alive(
        &self,
        request: Request<Streaming<v1::LeaseKeepAliveRequest>>,
    ) -> Result<Response<Self::KeepAliveStream>, Status> {
        self.apply_behavior().await?;
        self.shared.state().keep_alive_nodes.insert(self.id);
        let context = self.clone();
        let responses = request.into_inner().map(move |asked| {
            let lease = asked?.lease;
            let header = context.header();
            let mut state = context.shared.state();
            state.renewals += 1;
            Ok(v1::LeaseKeepAliveResponse {
                header,
                lease,
                ttl_ms: state.leases.get(&lease).copied().unwrap_or(0),
            })
        });
        Ok(Response::new(Box::pin(responses)))
    }

    async fn time_to_live(
        &self,
        _: Request<v1::LeaseTimeToLiveRequest>,
    ) -> Result<Response<v1::LeaseTimeToLiveResponse>, Status> {
        not_simulated()
    }

    async fn list(
        &self,
        _: Request<v1::LeaseListRequest>,
    ) -> Result<Response<v1::LeaseListResponse>, Status> {
        not_simulated()
    }
}
