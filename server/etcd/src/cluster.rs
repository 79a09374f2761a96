//! The etcd Cluster service. It lists the members; `kvctl` changes them.

use std::sync::Arc;

use holdfast_kernel::context::deadline;
use holdfast_proto::etcd::etcdserverpb::{
    Member, MemberAddRequest, MemberAddResponse, MemberListRequest, MemberListResponse,
    MemberPromoteRequest, MemberPromoteResponse, MemberRemoveRequest, MemberRemoveResponse,
    MemberUpdateRequest, MemberUpdateResponse, cluster_server::Cluster,
};
use tonic::{Request, Response, Status};

use super::{EtcdApi, error};

/// `etcdserverpb.Cluster` of one node.
pub(super) struct ClusterService(pub(super) Arc<EtcdApi>);

#[tonic::async_trait]
impl Cluster for ClusterService {
    async fn member_list(
        &self,
        request: Request<MemberListRequest>,
    ) -> Result<Response<MemberListResponse>, Status> {
        let deadline = deadline::of(request.metadata());
        if request.into_inner().linearizable {
            self.0.barrier(deadline).await?;
        }
        let members = self.0.members().await;
        Ok(Response::new(MemberListResponse {
            header: self.0.header_now(),
            members,
        }))
    }

    async fn member_add(
        &self,
        _: Request<MemberAddRequest>,
    ) -> Result<Response<MemberAddResponse>, Status> {
        Err(error::unimplemented(
            "members join with a token: run `kvctl member token`, then `kvd join` on the new node",
        ))
    }

    async fn member_remove(
        &self,
        _: Request<MemberRemoveRequest>,
    ) -> Result<Response<MemberRemoveResponse>, Status> {
        Err(error::unimplemented(
            "remove members with `kvctl member remove`, which also revokes their certificates",
        ))
    }

    async fn member_update(
        &self,
        _: Request<MemberUpdateRequest>,
    ) -> Result<Response<MemberUpdateResponse>, Status> {
        Err(error::unimplemented(
            "a member announces its own address: change `advertise` in its node.toml and restart it",
        ))
    }

    async fn member_promote(
        &self,
        _: Request<MemberPromoteRequest>,
    ) -> Result<Response<MemberPromoteResponse>, Status> {
        Err(error::unimplemented(
            "promote learners with `kvctl member promote`",
        ))
    }
}

impl EtcdApi {
    async fn members(&self) -> Vec<Member> {
        let voters = self.context.replica.status().voters;
        let urls = self.addresses.of_all(&self.context).await;
        self.context.read(|state| {
            let present = state.members().filter(|member| !member.removed);
            present
                .map(|member| Member {
                    id: member.id.0,
                    name: member.name.to_string(),
                    peer_ur_ls: vec![format!("https://{}", member.address)],
                    client_ur_ls: urls
                        .get(&member.id)
                        .filter(|url| !url.is_empty())
                        .map(|url| url.to_string())
                        .into_iter()
                        .collect(),
                    is_learner: !voters.contains(&member.id),
                })
                .collect()
        })
    }
}
