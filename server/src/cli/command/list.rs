//! The options with which `kvd run` starts from a list of members.

use std::net::{IpAddr, UdpSocket};

use clap::Args;
use holdfast_kernel::identity::authority::host_of;

use super::{address, reachable, secret_files::SecretFiles};
use crate::{cli::run::listed::ListOptions, embedded::BootstrapError, listen::is_own_name};

#[derive(Debug, Args)]
#[command(mut_arg("cluster_secret_file", |file| file.requires("members")))]
#[command(mut_arg("recovery_secret_file", |file| file.requires("members")))]
pub(super) struct ListArguments {
    /// Addresses of all nodes, the same on each
    #[arg(
        long,
        value_name = "HOST:PORT,...",
        env = "HOLDFAST_MEMBERS",
        requires = "cluster_secret_file"
    )]
    members: Option<String>,
    #[command(flatten)]
    secrets: SecretFiles,
    /// This node's entry in --members [default: the one with this machine's name or IP address]
    #[arg(long, value_name = "HOST:PORT", value_parser = reachable, requires = "members")]
    advertise: Option<String>,
    /// Address to listen on, with --members [default: all interfaces, with the port of its entry]
    #[arg(long, value_name = "HOST:PORT", value_parser = address, requires = "members")]
    listen: Option<String>,
}

impl ListArguments {
    /// Reads the files, with the rights of the caller. `None`: there is no list.
    pub(super) fn read(self) -> Result<Option<ListOptions>, String> {
        let secrets = self.secrets.read()?;
        let Some((members, cluster_secret)) = self.members.zip(secrets.cluster) else {
            return Ok(None);
        };
        let members = Vec::from_iter(members.split(',').map(|it| it.trim().to_owned()));
        Ok(Some(ListOptions {
            advertise: self.advertise.map_or_else(|| own_entry(&members), Ok)?,
            listen: self.listen,
            members,
            cluster_secret,
            recovery_secret: secrets.recovery,
        }))
    }
}

/// Asks no name server, because the name of a container may resolve only later.
fn own_entry(members: &[String]) -> Result<String, String> {
    let is_own = |host: &str| match host.parse::<IpAddr>() {
        Ok(ip) => UdpSocket::bind((ip, 0)).is_ok(),
        Err(_) => is_own_name(host),
    };
    if let Some(number) = members.iter().position(|it| address(it).is_err()) {
        return Err(BootstrapError::Address(number + 1).to_string());
    }
    let own = members.iter().filter(|it| host_of(it).is_some_and(is_own));
    match Vec::from_iter(own)[..] {
        [only] => Ok(only.clone()),
        [] => Err(format!(
            "no entry of --members is HOST:PORT with this machine's name ({}) or IP address; correct the list, or name \
             this node's entry with --advertise",
            holdfast_os::host_name()
        )),
        [first, second, ..] => Err(format!(
            "both {first} and {second} could be this node; name its entry with --advertise"
        )),
    }
}
