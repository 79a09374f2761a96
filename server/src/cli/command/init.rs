//! `kvd init`.

use std::{
    error::Error,
    path::PathBuf,
    time::{Duration, SystemTime},
};

use clap::Args;
use holdfast_client::{Client, Context, Role};
use holdfast_kernel::dir::NodeDir;
use holdfast_proto::NodeName;
use holdfast_seal::Protector;

use super::{
    Addresses, NewDir, address, print_how_to_get_context, print_next_steps,
    start::{Chosen, StartArguments, dir_of_the_unit},
};
use crate::{
    cli::{
        owner::AsOwner,
        run::{forbid_core_dumps, runtime},
        start::{kit::Kit, unit},
    },
    setup::init::{InitOptions, init},
};

#[derive(Debug, Args)]
#[command(mut_arg("path", dir_of_the_unit))]
pub(super) struct InitArguments {
    #[command(flatten)]
    dir: NewDir,
    /// Name of the node, unique in its cluster [default: n1; with --start: the host name]
    #[arg(long)]
    name: Option<NodeName>,
    /// Display name of the cluster
    #[arg(long, value_name = "NAME", default_value = "holdfast")]
    cluster: String,
    /// Address to listen on for clients and peers [default: 127.0.0.1:7101; with --start: the address of the
    /// default route]
    #[arg(long, value_name = "HOST:PORT", value_parser = address)]
    listen: Option<String>,
    #[command(flatten)]
    addresses: Addresses,
    #[command(flatten)]
    start: StartArguments,
    /// New folder for the recovery kit of --start; required with a protected node key [default:
    /// /var/lib/holdfast-recovery-kit]
    #[arg(long, value_name = "FOLDER", requires = "start")]
    recovery_kit: Option<PathBuf>,
}

impl InitArguments {
    pub(super) fn execute(self) -> Result<(), Box<dyn Error>> {
        if self.start.start {
            return self.init_and_start();
        }
        let name = self.name.clone().map_or_else(|| "n1".parse(), Ok)?;
        let listen = &self.addresses.listen(self.listen.as_deref());
        let owner = AsOwner::of_new_node(&self.dir.path)?;
        let dir = self.init(&owner, &name, listen, self.addresses.advertise.as_ref())?;
        anstream::println!();
        print_next_steps(&dir, &self.dir.path);
        print_how_to_get_context(&dir, &self.dir.path);
        Ok(())
    }

    fn init_and_start(&self) -> Result<(), Box<dyn Error>> {
        forbid_core_dumps()?;
        let chosen = Chosen {
            dir: &self.dir.path,
            name: self.name.as_ref(),
            listen: self.listen.as_deref(),
            addresses: &self.addresses,
            token: None,
        };
        let plan = chosen.plan()?;
        let node = &plan.node;
        let kit = Kit::plan(self.recovery_kit.as_deref(), chosen.dir, node)?;
        if self.start.dry_run {
            plan.print(chosen.dir, "create a cluster with");
            anstream::println!(
                "  write and verify a recovery kit in {}, unless the cluster has recovery shares\n  \
                 create tokens for up to two further nodes",
                kit.path().display()
            );
            return Ok(());
        }
        if plan.is_new {
            let owner = AsOwner::of_new_node(chosen.dir)?;
            self.init(&owner, &node.name, &node.listen, Some(&node.advertise))?;
        }
        kit.prepare_context()?;
        let root = Context::from(unit::start(chosen.dir)?.root?);
        anstream::println!("{} serves at {}.\n", node.name, node.advertise);
        Ok(runtime()?
            .block_on(finish(&root, &kit, node.key_protector))
            .map_err(Incomplete)?)
    }

    fn init(
        &self,
        owner: &AsOwner,
        name: &NodeName,
        listen: &str,
        advertise: Option<&String>,
    ) -> Result<NodeDir, Box<dyn Error>> {
        let options = InitOptions {
            dir: owner.path().to_owned(),
            name: name.clone(),
            cluster_name: self.cluster.clone(),
            listen: listen.to_owned(),
            advertise: advertise.cloned(),
            http: self.addresses.http.clone(),
            etcd: self.addresses.etcd_listen.clone(),
            key_protector: self.addresses.key_protector,
        };
        let dir = init(&options, SystemTime::now())?;
        anstream::println!(
            "Created cluster {} with its first node {name} in {}.",
            self.cluster,
            self.dir.path.display()
        );
        if options.key_protector == Protector::File {
            anstream::println!(
                "Whoever gets a voter's disk can read every secret; --key-protector or an encrypted disk prevents that."
            );
        }
        Ok(dir)
    }
}

#[derive(Debug, thiserror::Error)]
#[error("the node runs, but its setup is incomplete; remove the cause, then repeat this command")]
struct Incomplete(#[source] Box<dyn Error>);

/// Completes the kit, and prints the next steps.
async fn finish(root: &Context, kit: &Kit, protector: Protector) -> Result<(), Box<dyn Error>> {
    let client = Client::connect(root).await?;
    kit.complete(&client, root).await?;
    if kit.exists(&root.cluster) {
        anstream::println!(
            "The verified recovery kit is in {}. It opens every secret, and a restore needs it:\n\
             move it off this machine, and keep it apart from the backups.\n",
            kit.path().display()
        )
    } else {
        anstream::println!("The cluster has verified recovery shares, so no kit was written.\n")
    }
    let members = client.cluster().member_list().await?.members.len();
    if members < NODES {
        anstream::println!("On each further machine, run one of these commands within an hour:\n");
        // One voter without it would open every secret.
        let protection = match protector {
            Protector::SystemdCredential => " --key-protector systemd",
            Protector::Passphrase => " --key-protector passphrase",
            _ => "",
        };
        for _ in members..NODES {
            let token = client
                .cluster()
                .create_token(Role::Voter, TOKEN_LIFETIME, None)
                .await?;
            anstream::println!("  kvd join --token {}{protection} --start", token.token);
        }
        anstream::println!(
            "\nWith only two machines, writes stop if either fails. Add a witness on any small third one; it\n\
             votes, but cannot read secrets. Its token comes from `kvctl member token --role witness`.\n"
        );
    }
    anstream::println!("Next, as root:\n\n  kvctl app add NAME /etc/NAME --unit NAME.service");
    Ok(())
}

/// The smallest cluster that survives the loss of a node.
const NODES: usize = 3;
const TOKEN_LIFETIME: Duration = Duration::from_secs(60 * 60);
