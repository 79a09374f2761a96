//! What `kvd init --start` and `kvd join --start` have in common.

use std::{error::Error, io, path::Path};

use clap::{Arg, Args};
use holdfast_kernel::{
    dir::{CONFIGURATION, configuration::NodeConfiguration, files::failed},
    identity::JoinToken,
};
use holdfast_os::{guarded_fs, net};
use holdfast_proto::{NodeId, NodeName};
use holdfast_seal::Protector;

use super::Addresses;
use crate::cli::{
    run::runtime,
    service_dir,
    start::{defaults, unit},
};

#[derive(Debug, Args)]
pub(super) struct StartArguments {
    /// Also enable and start holdfast.service, and wait until the node serves. Needs root. Repeat the command to
    /// complete an interrupted one
    #[arg(long)]
    pub(super) start: bool,
    /// Show what --start would do, and change nothing
    #[arg(long, requires = "start")]
    pub(super) dry_run: bool,
}

/// What the user has said about the node.
pub(super) struct Chosen<'a> {
    pub(super) dir: &'a Path,
    pub(super) name: Option<&'a NodeName>,
    pub(super) listen: Option<&'a str>,
    pub(super) addresses: &'a Addresses,
    pub(super) token: Option<&'a JoinToken>,
}

/// The node that will be started.
pub(super) struct Plan {
    /// Of a new node: without the ids that it gets later.
    pub(super) node: NodeConfiguration,
    pub(super) is_new: bool,
}

impl Chosen<'_> {
    /// Checks all that can be checked before anything is written.
    pub(super) fn plan(&self) -> Result<Plan, Box<dyn Error>> {
        unit::check(self.dir)?;
        let file = self.dir.join(CONFIGURATION);
        let (node, is_new) = match guarded_fs::read_to_string(&file) {
            Ok(text) => (self.existing(NodeConfiguration::parse(&text)?)?, false),
            Err(error) if error.kind() == io::ErrorKind::NotFound => (self.new_node()?, true),
            Err(error) => return Err(failed("could not read", &file)(error).into()),
        };
        Ok(Plan { node, is_new })
    }

    fn new_node(&self) -> Result<NodeConfiguration, Box<dyn Error>> {
        let name = self.name.cloned().map_or_else(defaults::name, Ok)?;
        let advertise = self.addresses.advertise.as_deref();
        let (listen, advertise) = defaults::addresses(self.listen, advertise, self.token)?;
        // Later, the address would be in the certificate and in the list of members.
        runtime()?.block_on(net::listen(&listen)).map_err(|error| {
            let advice = net::listen_advice(&error);
            format!("cannot listen on {listen}: {error}; nothing was written; {advice} (--listen)")
        })?;
        let mut node = NodeConfiguration::new("", "", name, NodeId(0), &listen);
        (node.advertise, node.key_protector) = (advertise, self.addresses.key_protector);
        Ok(node)
    }

    /// Refuses a node that the same command would not have created.
    fn existing(&self, node: NodeConfiguration) -> Result<NodeConfiguration, String> {
        let Addresses {
            advertise,
            http,
            etcd_listen,
            key_protector,
        } = self.addresses;
        let is_own = |listen: &str| listen == node.listen || listen == node.advertise;
        let is_same_cluster = |token: &JoinToken| token.cluster_id() == node.cluster_id;
        let agreements = [
            ("cluster", self.token.map_or(node.founder, is_same_cluster)),
            ("--name", self.name.is_none_or(|name| *name == node.name)),
            ("--listen", self.listen.is_none_or(is_own)),
            (
                "--advertise",
                advertise.iter().all(|it| *it == node.advertise),
            ),
            ("--http", http.is_none() || *http == node.http),
            (
                "--etcd-listen",
                etcd_listen.is_none() || node.witness || *etcd_listen == node.etcd,
            ),
            (
                "--key-protector",
                [Protector::File, node.key_protector].contains(key_protector),
            ),
        ];
        match agreements.iter().find(|(_, agrees)| !agrees) {
            None => Ok(node),
            Some((what, _)) => Err(format!(
                "{} already has the node {} at {}, whose {what} differs; nothing was changed. To start that \
                 node, run `systemctl enable --now holdfast`",
                self.dir.display(),
                node.name,
                node.advertise
            )),
        }
    }
}

impl Plan {
    /// For `--dry-run`. `creation` says how a new node comes about.
    pub(super) fn print(&self, dir: &Path, creation: &str) {
        let (node, dir) = (&self.node, dir.display());
        anstream::println!(
            "Dry run, nothing was changed. The command would:\n  {} the node {} in {dir}, which listens on {} and \
             is reached at {}\n  enable and start {}, and wait until the node serves",
            if self.is_new { creation } else { "keep" },
            node.name,
            node.listen,
            node.advertise,
            unit::UNIT
        );
    }
}

/// With `--start`, a missing folder is no reason to ask for `--dir`: the check of the unit says what is missing.
pub(super) fn dir_of_the_unit(dir: Arg) -> Arg {
    if dir.is_required_set() {
        dir.required(false)
            .required_unless_present("start")
            .default_value_if("start", "true", service_dir::PATH)
    } else {
        dir
    }
}
