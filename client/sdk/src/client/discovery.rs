//! Discovery of servers by DNS: the endpoint `srv:NAME` stands for all targets of the SRV records
//! of NAME (RFC 2782), such as `srv:_holdfast._tcp.shop.example`.
//!
//! The name is resolved when the client is created, and again whenever the records expire. If DNS
//! fails, the known addresses and the members reported by the cluster stay in use. Priorities and
//! weights are ignored, since requests are routed by leadership.

use std::{net::SocketAddr, sync::Weak, time::Duration};

use holdfast_proto::Backoff;

use crate::{client::Inner, context::SRV_SCHEME, transport::circuit::jittered};

/// Resolves SRV names until the client is dropped.
pub(crate) struct Discovery {
    pub(crate) srv_names: Vec<String>,
    /// `None`: the system's resolver.
    pub(crate) name_server: Option<SocketAddr>,
    /// Weak, so that this task does not keep the client alive.
    pub(crate) client: Weak<Inner>,
}

/// The targets of a name's SRV records.
struct SrvTargets {
    addresses: Vec<String>,
    /// Time to live.
    ttl: Duration,
}

impl Discovery {
    pub(crate) async fn run(self) {
        let mut failures = 0;
        let mut known: Vec<Vec<String>> = vec![Vec::new(); self.srv_names.len()];
        loop {
            let (mut next_lookup, mut failed) = (MAX_TTL, None);
            for (name, known) in self.srv_names.iter().zip(&mut known) {
                match resolve(name, self.name_server).await {
                    Ok(found) => {
                        next_lookup = next_lookup.min(found.ttl);
                        *known = found.addresses;
                    }
                    Err(why) => failed = Some(format!("{SRV_SCHEME}{name}: {why}")),
                }
            }
            let Some(client) = self.client.upgrade() else {
                return;
            };
            client.nodes.set_discovered(&known.concat(), failed.clone());
            drop(client);
            let pause = match failed {
                Some(why) => {
                    tracing::warn!(why, "an SRV name of the context could not be resolved");
                    failures += 1;
                    jittered(BACKOFF.pause(failures))
                }
                None => {
                    failures = 0;
                    next_lookup.max(MIN_TTL)
                }
            };
            tokio::time::sleep(pause).await;
        }
    }
}

#[cfg(feature = "dns")]
async fn resolve(name: &str, name_server: Option<SocketAddr>) -> Result<SrvTargets, String> {
    use hickory_resolver::{
        TokioResolver,
        config::{ConnectionConfig, NameServerConfig, ResolverConfig},
        net::runtime::TokioRuntimeProvider,
        proto::rr::RData,
    };
    // A new resolver each time, since the system's configuration may have changed. This also avoids
    // its cache.
    let builder = match name_server {
        None => TokioResolver::builder_tokio().map_err(|error| error.to_string())?,
        Some(at) => {
            let connections = [ConnectionConfig::udp(), ConnectionConfig::tcp()];
            let connections = connections.map(|mut connection| {
                connection.port = at.port();
                connection
            });
            let server = NameServerConfig::new(at.ip(), true, connections.into());
            let config = ResolverConfig::from_name_servers(vec![server]);
            TokioResolver::builder_with_config(config, TokioRuntimeProvider::default())
        }
    };
    let resolver = builder.build().map_err(|error| error.to_string())?;
    // The trailing dot prevents a search in the system's search domains.
    let name = format!("{}.", name.trim_end_matches('.'));
    let response = resolver.srv_lookup(name).await;
    let response = response.map_err(|error| error.to_string())?;
    let mut addresses: Vec<String> = response
        .answers()
        .iter()
        .filter_map(|record| match &record.data {
            RData::SRV(srv) => Some(srv),
            _ => None,
        })
        // A target of "." means that the service is not available.
        .filter(|srv| !srv.target.is_root())
        .map(|srv| {
            let host = srv.target.to_ascii();
            format!("{}:{}", host.trim_end_matches('.'), srv.port)
        })
        .collect();
    addresses.sort();
    addresses.dedup();
    if addresses.is_empty() {
        return Err("there is no such service".to_owned());
    }
    let ttl = response.valid_until();
    Ok(SrvTargets {
        addresses,
        ttl: ttl.saturating_duration_since(std::time::Instant::now()),
    })
}

#[cfg(not(feature = "dns"))]
async fn resolve(_: &str, _: Option<SocketAddr>) -> Result<SrvTargets, String> {
    Err(
        "this program does not support DNS discovery; build it with the SDK's feature `dns`"
            .to_owned(),
    )
}

const MIN_TTL: Duration = Duration::from_secs(1);
const MAX_TTL: Duration = Duration::from_secs(3600);
const BACKOFF: Backoff = Backoff::from_millis(100, 30_000);
