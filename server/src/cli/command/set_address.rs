//! `kvd set-address`: changes the addresses of nodes that are stopped.

use std::{collections::BTreeMap, error::Error, path::PathBuf};

use clap::Args;
use holdfast_kernel::dir::NodeDir;
use holdfast_proto::NodeName;

use super::{address, reachable};
use crate::cli::{owner::AsOwner, service_dir};

#[derive(Debug, Args)]
pub(super) struct SetAddressArguments {
    /// Folder of the node, which must be stopped
    #[arg(long, value_name = "DIR", env = service_dir::variable())]
    dir: PathBuf,
    /// Address to listen on [default: the node's new address, or all interfaces if that is a host name]
    #[arg(long, value_name = "HOST:PORT", value_parser = address)]
    listen: Option<String>,
    /// New addresses, for this node and others, like n1=10.9.0.1:7101 n2=10.9.0.2:7101
    #[arg(required = true, value_name = "NODE=HOST:PORT", value_parser = node_address)]
    addresses: Vec<(NodeName, String)>,
}

impl SetAddressArguments {
    pub(super) fn execute(self) -> Result<(), Box<dyn Error>> {
        let mut addresses = BTreeMap::new();
        for (name, address) in self.addresses {
            if let Some(other) = addresses.insert(name.clone(), address.clone())
                && other != address
            {
                let why =
                    format!("{name} has two addresses, {other} and {address}; nothing was changed");
                return Err(why.into());
            }
        }
        let owner = AsOwner::of(&self.dir)?;
        let mut dir = NodeDir::open(owner.path())?;
        let own = dir.configuration().name.clone();
        if self.listen.is_some() && !addresses.contains_key(&own) {
            let why = format!(
                "--listen is for {own}, whose new address is missing; add {own}=HOST:PORT; nothing was changed"
            );
            return Err(why.into());
        }
        dir.move_to(&addresses, self.listen.as_deref())?;
        for (name, address) in &addresses {
            if *name == own {
                anstream::println!(
                    "{name} (this node) will be reached at {address} and listen on {}.",
                    dir.configuration().listen
                )
            } else {
                anstream::println!("{name} will be looked for at {address}.")
            }
        }
        anstream::println!(
            "\nRun this command on every node of the cluster, then start them with `kvd run`."
        );
        Ok(())
    }
}

fn node_address(text: &str) -> Result<(NodeName, String), String> {
    let (name, address) = text
        .split_once('=')
        .ok_or("write NODE=HOST:PORT, like n1=10.9.0.1:7101")?;
    let name = name
        .parse::<NodeName>()
        .map_err(|error| error.to_string())?;
    Ok((name, reachable(address)?))
}
