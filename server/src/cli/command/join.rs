//! `kvd join`.

use std::{
    error::Error,
    time::{Duration, SystemTime},
};

use clap::Args;
use holdfast_kernel::{dir::NodeDir, identity::JoinToken};
use holdfast_proto::NodeName;

use super::{
    Addresses, NewDir, address, print_next_steps,
    start::{Chosen, StartArguments, dir_of_the_unit},
};
use crate::{
    cli::{
        owner::AsOwner,
        run::{forbid_core_dumps, runtime},
        start::unit,
    },
    setup::join::{JoinOptions, join},
};

#[derive(Debug, Args)]
#[command(mut_arg("path", dir_of_the_unit))]
pub(super) struct JoinArguments {
    #[command(flatten)]
    dir: NewDir,
    /// Name of the node, unique in the cluster [default with --start: the host name]
    #[arg(long, required_unless_present = "start")]
    name: Option<NodeName>,
    /// The token printed by `kvctl member token` or `kvd init --start`
    #[arg(long, env = "HOLDFAST_TOKEN", hide_env_values = true)]
    token: JoinToken,
    /// Address to listen on for clients and peers [default with --start: the address from which this machine
    /// reaches the cluster, with the cluster's port]
    #[arg(long, value_name = "HOST:PORT", value_parser = address, required_unless_present_any = ["start", "advertise"])]
    listen: Option<String>,
    #[command(flatten)]
    addresses: Addresses,
    #[command(flatten)]
    start: StartArguments,
}

impl JoinArguments {
    pub(super) fn execute(self) -> Result<(), Box<dyn Error>> {
        let (Some(name), false) = (&self.name, self.start.start) else {
            return self.join_and_start();
        };
        let listen = &self.addresses.listen(self.listen.as_deref());
        let owner = AsOwner::of_new_node(&self.dir.path)?;
        let dir = self.join(&owner, name, listen, self.addresses.advertise.as_ref())?;
        anstream::println!();
        print_next_steps(&dir, &self.dir.path);
        Ok(())
    }

    fn join_and_start(&self) -> Result<(), Box<dyn Error>> {
        forbid_core_dumps()?;
        let chosen = Chosen {
            dir: &self.dir.path,
            name: self.name.as_ref(),
            listen: self.listen.as_deref(),
            addresses: &self.addresses,
            token: Some(&self.token),
        };
        let plan = chosen.plan()?;
        if self.start.dry_run {
            plan.print(chosen.dir, "use the token to add");
            return Ok(());
        }
        let node = &plan.node;
        if plan.is_new {
            let owner = AsOwner::of_new_node(chosen.dir)?;
            self.join(&owner, &node.name, &node.listen, Some(&node.advertise))?;
        }
        let answer = unit::start(chosen.dir)?;
        anstream::println!("{} serves at {}.\n", node.name, node.advertise);
        anstream::println!(
            "{}",
            match answer.root {
                Ok(_) => "Next, as root:\n\n  kvctl status\n  kvctl app attach NAME",
                Err(_) => "Next, as root on a voter that holds keys:\n\n  kvctl status",
            }
        );
        Ok(())
    }

    fn join(
        &self,
        owner: &AsOwner,
        name: &NodeName,
        listen: &str,
        advertise: Option<&String>,
    ) -> Result<NodeDir, Box<dyn Error>> {
        let options = JoinOptions {
            dir: owner.path().to_owned(),
            name: name.clone(),
            listen: listen.to_owned(),
            advertise: advertise.cloned(),
            http: self.addresses.http.clone(),
            etcd: self.addresses.etcd_listen.clone(),
            key_protector: self.addresses.key_protector,
            token: self.token.clone(),
            patience: JOIN_TIMEOUT,
        };
        let dir = runtime()?.block_on(join(&options, SystemTime::now()))?;
        let configuration = dir.configuration();
        anstream::println!(
            "{} joined as node {} of cluster {}.",
            configuration.name,
            configuration.id,
            configuration.cluster_id
        );
        Ok(dir)
    }
}

const JOIN_TIMEOUT: Duration = Duration::from_secs(60);
