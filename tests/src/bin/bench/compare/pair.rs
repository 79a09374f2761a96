//! The two clusters that are compared: three members each, mutual TLS, defaults.

use std::path::Path;

use holdfast_tests::{etcd::Endpoints, harness::ClusterOptions};

use super::members::Members;

/// One of the two clusters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Side {
    /// etcd, or its replacement.
    Etcd,
    /// `kvd`, through its etcd API.
    Holdfast,
}

/// Both clusters, running.
pub(crate) struct Pair {
    pub(crate) theirs: Members,
    pub(crate) ours: Members,
}

/// What is compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Match<'a> {
    /// etcd and Holdfast.
    Usual,
    /// Instead of etcd, another `kvd`.
    Against(&'a Path),
}

impl Side {
    /// Both sides in the order of this round, which alternates.
    pub(crate) fn in_round(round: usize) -> [Self; 2] {
        match round % 2 {
            0 => [Self::Etcd, Self::Holdfast],
            _ => [Self::Holdfast, Self::Etcd],
        }
    }
}

impl Pair {
    /// Starts both and waits until all members serve.
    pub(crate) async fn start(with: Match<'_>) -> anyhow::Result<Self> {
        Self::start_with(with, &ClusterOptions::default()).await
    }

    /// As [`Pair::start`], with another network, other disks or a witness.
    pub(crate) async fn start_with(
        with: Match<'_>,
        options: &ClusterOptions,
    ) -> anyhow::Result<Self> {
        let ours = Members::kvd(options, None).await?;
        let theirs = match with {
            Match::Against(program) => Members::kvd(options, Some(program)).await?,
            Match::Usual => Members::etcd(options).await?,
        };
        Ok(Self { theirs, ours })
    }

    /// The members of a side.
    pub(crate) fn side(&self, side: Side) -> &Members {
        match side {
            Side::Etcd => &self.theirs,
            Side::Holdfast => &self.ours,
        }
    }

    /// The members of a side, to stop and start them.
    pub(crate) fn side_mut(&mut self, side: Side) -> &mut Members {
        match side {
            Side::Etcd => &mut self.theirs,
            Side::Holdfast => &mut self.ours,
        }
    }

    /// The addresses of a side.
    pub(crate) fn endpoints(&self, side: Side) -> anyhow::Result<Endpoints> {
        self.side(side).endpoints()
    }

    /// The data folders of the members.
    pub(crate) fn dirs(&self, side: Side) -> [&Path; MEMBERS] {
        std::array::from_fn(|member| self.side(side).dir(member))
    }

    /// The processes of a side. All must run.
    pub(crate) fn pids(&mut self, side: Side) -> [u32; MEMBERS] {
        std::array::from_fn(|member| self.side_mut(side).process(member).pid())
    }
}

/// Number of members per side.
pub(crate) const MEMBERS: usize = 3;
