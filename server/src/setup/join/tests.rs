use std::sync::Arc;

use holdfast_kernel::identity::{
    NodeKey, PublicKey,
    authority::to_pem,
    new_cluster_id,
    tls::{NodeTls, incoming},
};
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tonic::{Response, transport::Server};

use super::*;

/// A server that implements only `Join`: it answers as `behaviour` says and records the requests.
#[derive(Clone)]
struct JoinServer {
    authority: Arc<CertificateAuthority>,
    behaviour: Behaviour,
    requests: Arc<Mutex<Vec<v1::JoinRequest>>>,
}

#[derive(Clone, Copy)]
enum Behaviour {
    Admit,
    Refuse(&'static str, &'static str),
    UnavailableOnce,
    WrongIdentity,
}

impl JoinServer {
    fn new(behaviour: Behaviour) -> Self {
        let authority = CertificateAuthority::create(&new_cluster_id(), SystemTime::now()).unwrap();
        Self {
            authority: Arc::new(authority),
            behaviour,
            requests: Arc::default(),
        }
    }

    /// Listens on a free port.
    async fn listen(&self) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let key = NodeKey::generate().unwrap();
        let now = SystemTime::now();
        let name = "n1".parse().unwrap();
        let certificate = self
            .authority
            .sign_node(&name, &key.public_key(), &address, now)
            .unwrap();
        let pem = to_pem(&certificate);
        let tls = NodeTls::load(&self.authority.certificate_pem(), &pem, &key).unwrap();
        let service = v1::cluster_server::ClusterServer::new(self.clone());
        let connections = incoming(listener, &tls);
        tokio::spawn(
            Server::builder()
                .add_service(service)
                .serve_with_incoming(connections),
        );
        address
    }

    fn token(&self, endpoint: &str) -> JoinToken {
        let endpoints = vec![endpoint.to_owned()];
        JoinToken::generate(self.authority.cluster_id(), self.authority.pin(), endpoints)
    }
}

#[tonic::async_trait]
impl v1::cluster_server::Cluster for JoinServer {
    async fn join(
        &self,
        request: Request<v1::JoinRequest>,
    ) -> Result<Response<v1::JoinResponse>, Status> {
        let request = request.into_inner();
        let first = {
            let mut requests = self.requests.lock();
            requests.push(request.clone());
            requests.len() == 1
        };
        let name = match self.behaviour {
            Behaviour::Refuse(reason, message) => {
                let mut status = Status::failed_precondition(message);
                status
                    .metadata_mut()
                    .insert("holdfast-reason", reason.parse().unwrap());
                return Err(status);
            }
            Behaviour::UnavailableOnce if first => return Err(Status::unavailable("no leader")),
            Behaviour::WrongIdentity => "n9",
            _ => &request.name,
        };
        let key = PublicKey::from_request(&request.certificate_request).unwrap();
        let certificate = self
            .authority
            .sign_node(
                &name.parse().unwrap(),
                &key,
                &request.address,
                SystemTime::now(),
            )
            .unwrap();
        Ok(Response::new(v1::JoinResponse {
            id: 2,
            certificate: certificate.to_vec().into(),
            ca_certificate: self.authority.certificate().to_vec().into(),
            ca_key: self.authority.key().to_der().to_vec().into(),
            cluster_id: self.authority.cluster_id().to_owned(),
            ..v1::JoinResponse::default()
        }))
    }

    async fn status(
        &self,
        _: Request<v1::StatusRequest>,
    ) -> Result<Response<v1::StatusResponse>, Status> {
        Err(Status::unimplemented("only Join"))
    }

    async fn member_list(
        &self,
        _: Request<v1::MemberListRequest>,
    ) -> Result<Response<v1::MemberListResponse>, Status> {
        Err(Status::unimplemented("only Join"))
    }

    async fn create_token(
        &self,
        _: Request<v1::CreateTokenRequest>,
    ) -> Result<Response<v1::CreateTokenResponse>, Status> {
        Err(Status::unimplemented("only Join"))
    }

    async fn demote(
        &self,
        _: Request<v1::DemoteRequest>,
    ) -> Result<Response<v1::DemoteResponse>, Status> {
        Err(Status::unimplemented("only Join"))
    }

    async fn promote(
        &self,
        _: Request<v1::PromoteRequest>,
    ) -> Result<Response<v1::PromoteResponse>, Status> {
        Err(Status::unimplemented("only Join"))
    }

    async fn remove(
        &self,
        _: Request<v1::RemoveRequest>,
    ) -> Result<Response<v1::RemoveResponse>, Status> {
        Err(Status::unimplemented("only Join"))
    }

    async fn transfer_leader(
        &self,
        _: Request<v1::TransferLeaderRequest>,
    ) -> Result<Response<v1::TransferLeaderResponse>, Status> {
        Err(Status::unimplemented("only Join"))
    }

    async fn authority_status(
        &self,
        _: Request<v1::AuthorityStatusRequest>,
    ) -> Result<Response<v1::AuthorityStatusResponse>, Status> {
        Err(Status::unimplemented("only Join"))
    }

    async fn replace_authority(
        &self,
        _: Request<v1::ReplaceAuthorityRequest>,
    ) -> Result<Response<v1::ReplaceAuthorityResponse>, Status> {
        Err(Status::unimplemented("only Join"))
    }

    async fn retire_authority(
        &self,
        _: Request<v1::RetireAuthorityRequest>,
    ) -> Result<Response<v1::RetireAuthorityResponse>, Status> {
        Err(Status::unimplemented("only Join"))
    }
}

fn options(dir: &std::path::Path, token: JoinToken) -> JoinOptions {
    JoinOptions {
        dir: dir.to_owned(),
        name: "n2".parse().unwrap(),
        listen: "127.0.0.1:7102".to_owned(),
        advertise: None,
        http: None,
        etcd: None,
        key_protector: holdfast_seal::Protector::File,
        token,
        patience: Duration::from_secs(10),
    }
}

#[tokio::test]
async fn a_node_that_joined_has_a_runnable_folder() {
    let server = JoinServer::new(Behaviour::Admit);
    let token = server.token(&server.listen().await);
    let temp = tempfile::tempdir().unwrap();
    let dir = join(&options(temp.path(), token.clone()), SystemTime::now())
        .await
        .unwrap();
    assert_eq!(dir.configuration().id, NodeId(2));
    assert!(!dir.configuration().founder);
    assert!(dir.tls(SystemTime::now()).is_ok());
    assert_eq!(dir.authority().unwrap().pin(), server.authority.pin());
    drop(dir);
    let again = join(&options(temp.path(), token), SystemTime::now()).await;
    assert!(matches!(
        again,
        Err(JoinError::Dir(DirError::Occupied { .. }))
    ));
}

#[tokio::test]
async fn no_secret_is_sent_to_another_cluster() {
    let (ours, theirs) = (
        JoinServer::new(Behaviour::Admit),
        JoinServer::new(Behaviour::Admit),
    );
    let token = ours.token(&theirs.listen().await);
    let temp = tempfile::tempdir().unwrap();
    let error = join(&options(temp.path(), token), SystemTime::now())
        .await
        .err()
        .unwrap();
    assert!(matches!(error, JoinError::WrongCluster { .. }), "{error}");
    assert!(error.to_string().contains("no secret was sent"));
    assert!(theirs.requests.lock().is_empty());
}

#[tokio::test]
async fn a_refusal_is_passed_on_and_another_token_can_be_tried() {
    let text = "the token was used already; make a new one with `kvctl member token`";
    let server = JoinServer::new(Behaviour::Refuse("token_invalid", text));
    let endpoint = server.listen().await;
    let temp = tempfile::tempdir().unwrap();
    let refused = join(
        &options(temp.path(), server.token(&endpoint)),
        SystemTime::now(),
    )
    .await;
    match refused.err().unwrap() {
        JoinError::Refused {
            reason, message, ..
        } => {
            assert_eq!((reason.as_str(), message.as_str()), ("token_invalid", text));
        }
        other => panic!("{other}"),
    }
    let open = JoinServer {
        behaviour: Behaviour::Admit,
        ..server.clone()
    };
    let token = open.token(&open.listen().await);
    join(&options(temp.path(), token), SystemTime::now())
        .await
        .unwrap();
    let requests = server.requests.lock();
    assert_ne!(
        requests[0].request, requests[1].request,
        "another token needs another request id"
    );
}

#[tokio::test]
async fn a_retry_uses_the_same_request_id() {
    let server = JoinServer::new(Behaviour::UnavailableOnce);
    let token = server.token(&server.listen().await);
    let temp = tempfile::tempdir().unwrap();
    join(&options(temp.path(), token), SystemTime::now())
        .await
        .unwrap();
    let requests = server.requests.lock();
    assert_eq!(requests.len(), 2);
    assert_eq!(requests[0].request, requests[1].request);
}

#[tokio::test]
async fn a_certificate_for_another_identity_is_rejected() {
    let server = JoinServer::new(Behaviour::WrongIdentity);
    let token = server.token(&server.listen().await);
    let temp = tempfile::tempdir().unwrap();
    let error = join(&options(temp.path(), token), SystemTime::now())
        .await
        .err()
        .unwrap();
    assert!(matches!(error, JoinError::Answer(_)), "{error}");
    assert!(!temp.path().join("node.toml").exists());
}

#[tokio::test]
async fn an_unreachable_cluster_is_reported_with_its_endpoint() {
    let closed = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = closed.local_addr().unwrap().to_string();
    drop(closed);
    let token = JoinServer::new(Behaviour::Admit).token(&endpoint);
    let temp = tempfile::tempdir().unwrap();
    let mut options = options(temp.path(), token);
    options.patience = Duration::from_millis(500);
    let error = join(&options, SystemTime::now())
        .await
        .err()
        .unwrap()
        .to_string();
    assert!(
        error.contains(&endpoint) && error.contains("could be reached"),
        "{error}"
    );
}
