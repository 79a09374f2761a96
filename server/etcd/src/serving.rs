//! Serves the etcd API on its own listener.

use std::{sync::Arc, time::Duration};

use holdfast_kernel::{
    api::{health, reflection::Reflection, serving::Running},
    context::NodeContext,
    gate::Gate,
    identity::tls::NodeTls,
};
use holdfast_proto::{
    etcd::{
        DESCRIPTORS,
        etcdserverpb::{
            auth_server::AuthServer, cluster_server::ClusterServer, kv_server::KvServer,
            lease_server::LeaseServer, maintenance_server::MaintenanceServer,
            watch_server::WatchServer,
        },
        v3electionpb::election_server::ElectionServer,
        v3lockpb::lock_server::LockServer,
    },
    limits,
};
use tokio::net::TcpListener;
use tonic::transport::Server;

use super::{
    EtcdApi,
    auth::AuthService,
    authority_filter::MAX_PAYLOAD_BYTES,
    cluster::ClusterService,
    election::ElectionService,
    gateway::{Gateway, Probes},
    kv::KvService,
    lease::LeaseService,
    listener::{Access, connections},
    lock::LockService,
    maintenance::MaintenanceService,
    protocol::{Etcd, KvFirst},
    snapshot::MakeBackup,
    watch::WatchService,
};

/// Starts to serve the etcd API on `listener`. Without `tls`, only loopback connections are accepted.
pub fn serve(
    context: &Arc<NodeContext>,
    listener: TcpListener,
    tls: Option<&NodeTls>,
    make_backup: MakeBackup,
    probes: Arc<Probes>,
) -> Running {
    let api = Arc::new(EtcdApi::new(context.clone(), make_backup));
    let access = match tls {
        Some(tls) => Access::Certificates(tls),
        None => Access::Plaintext {
            cluster: &context.cluster,
        },
    };
    let connections = connections(listener, access);
    let (health, health_service) = tonic_health::server::health_reporter();
    let kv = KvServer::new(KvService(api.clone())).max_decoding_message_size(limits::MESSAGE_BYTES);
    let shared = context.clone();
    let gateway =
        tower::layer::layer_fn(move |grpc| Gateway::new(grpc, shared.clone(), probes.clone()));
    let router = Server::builder()
        .accept_http1(true)
        .max_frame_size(MAX_PAYLOAD_BYTES as u32)
        .layer(gateway)
        .layer(Gate::with_registered_metrics(
            Etcd(api.clone()),
            context.clone(),
        ))
        .layer(tower::layer::layer_fn(move |router| KvFirst {
            kv: kv.clone(),
            router,
        }))
        .http2_keepalive_interval(Some(KEEP_ALIVE))
        .http2_keepalive_timeout(Some(PING_TIMEOUT))
        .max_concurrent_streams(Some(STREAMS_PER_CONNECTION))
        .add_service(WatchServer::new(WatchService(api.clone())))
        .add_service(LeaseServer::new(LeaseService(api.clone())))
        .add_service(LockServer::new(LockService(api.clone())))
        .add_service(ElectionServer::new(ElectionService(api.clone())))
        .add_service(ClusterServer::new(ClusterService(api.clone())))
        .add_service(MaintenanceServer::new(MaintenanceService(api.clone())))
        .add_service(AuthServer::new(AuthService(api)))
        .add_service(health_service)
        .add_service(Reflection::new(DESCRIPTORS));
    tokio::spawn(health::report(context.clone(), health, &[""]));
    Running::begin("the etcd API", |stopped| {
        router.serve_with_incoming_shutdown(connections, stopped)
    })
}

const KEEP_ALIVE: Duration = Duration::from_secs(10);
/// A busy node reads the answers late, and would get busier if those clients had to reconnect.
const PING_TIMEOUT: Duration = Duration::from_secs(30);
const STREAMS_PER_CONNECTION: u32 = 16_384;
