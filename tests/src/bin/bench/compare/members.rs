//! One cluster of etcd or `kvd`, with the same operations for both.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use holdfast_client::Client;
use holdfast_tests::{
    etcd::Endpoints,
    harness::{Cluster, ClusterOptions, Etcd, EtcdOptions, Fabric, Network, Process, Syncs, wait},
};

/// The processes of one side.
pub(crate) enum Members {
    Etcd(Etcd),
    Kvd {
        cluster: Box<Cluster>,
        operator: Client,
        serving: usize,
    },
}

impl Members {
    /// etcd with the network and disks of `options`. It has no witnesses, so all members are voters.
    pub(crate) async fn etcd(options: &ClusterOptions) -> anyhow::Result<Self> {
        let options = EtcdOptions {
            proxied: options.network == Network::Fabric,
            slow_syncs: options.slow_syncs,
            ..EtcdOptions::default()
        };
        Ok(Self::Etcd(Etcd::start(options).await?))
    }

    /// This `kvd`, or else the one of the workspace.
    pub(crate) async fn kvd(
        options: &ClusterOptions,
        program: Option<&Path>,
    ) -> anyhow::Result<Self> {
        let serving = options.nodes;
        let options = ClusterOptions {
            etcd: true,
            checks_outages: false,
            program: program.map(Path::to_owned),
            ..options.clone()
        };
        let cluster = Box::new(Cluster::start_with(options).await?);
        let operator = cluster.client().await?;
        Ok(Self::Kvd {
            cluster,
            operator,
            serving,
        })
    }

    pub(crate) fn program(&self) -> anyhow::Result<PathBuf> {
        match self {
            Self::Etcd(_) => Ok(Etcd::program()?.to_path_buf()),
            Self::Kvd { cluster, .. } => Ok(cluster.program()),
        }
    }

    pub(crate) fn endpoints(&self) -> anyhow::Result<Endpoints> {
        match self {
            Self::Etcd(etcd) => Ok(etcd.endpoints()),
            Self::Kvd {
                cluster, serving, ..
            } => {
                let mut endpoints = cluster.etcd()?;
                endpoints.urls.truncate(*serving);
                Ok(endpoints)
            }
        }
    }

    pub(crate) fn dir(&self, member: usize) -> &Path {
        match self {
            Self::Etcd(etcd) => etcd.dir(member),
            Self::Kvd { cluster, .. } => cluster.dir(member),
        }
    }

    pub(crate) fn process(&mut self, member: usize) -> &mut Process {
        match self {
            Self::Etcd(etcd) => etcd.process(member),
            Self::Kvd { cluster, .. } => cluster.process(member),
        }
    }

    pub(crate) async fn leader(&self) -> anyhow::Result<usize> {
        match self {
            Self::Etcd(etcd) => etcd.leader().await,
            Self::Kvd {
                cluster, operator, ..
            } => cluster.leader(operator).await,
        }
    }

    pub(crate) fn kill(&mut self, member: usize) {
        match self {
            Self::Etcd(etcd) => etcd.kill(member),
            Self::Kvd { cluster, .. } => cluster.kill(member),
        }
    }

    pub(crate) fn kill_all(&mut self) {
        match self {
            Self::Etcd(etcd) => etcd.kill_all(),
            Self::Kvd { cluster, .. } => cluster.kill_all(),
        }
    }

    pub(crate) fn run(&mut self, member: usize) -> anyhow::Result<()> {
        match self {
            Self::Etcd(etcd) => etcd.run(member),
            Self::Kvd { cluster, .. } => cluster.run(member),
        }
    }

    pub(crate) fn fabric(&self) -> &Fabric {
        match self {
            Self::Etcd(etcd) => etcd.fabric(),
            Self::Kvd { cluster, .. } => cluster.fabric(),
        }
    }

    pub(crate) fn syncs(&self) -> &Syncs {
        match self {
            Self::Etcd(etcd) => etcd.syncs(),
            Self::Kvd { cluster, .. } => cluster.syncs(),
        }
    }

    /// Waits until each member answers a linearizable read, so it knows the leader and has all earlier writes.
    pub(crate) async fn wait_until_converged(&self) -> anyhow::Result<()> {
        let endpoints = self.endpoints()?;
        for (member, url) in endpoints.urls.iter().enumerate() {
            let reads = || async {
                let mut client = endpoints.client_of(member).await.ok()?;
                tokio::time::timeout(ATTEMPT_TIMEOUT, client.get("whole", None))
                    .await
                    .ok()?
                    .ok()
            };
            wait::until(url, TIMEOUT, reads).await?;
        }
        Ok(())
    }
}

const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(30);
