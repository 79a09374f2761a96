//! The options with which `kvd run` starts from a list of members.

use std::{
    fs::File,
    io::Read as _,
    net::{IpAddr, UdpSocket},
    path::{Path, PathBuf},
};

use clap::Args;
use holdfast_kernel::identity::authority::host_of;
use zeroize::Zeroizing;

use super::{address, reachable};
use crate::{cli::run::listed::ListOptions, embedded::BootstrapError, listen::is_own_name};

#[derive(Debug, Args)]
pub(super) struct ListArguments {
    /// Addresses of all nodes, the same on each
    #[arg(
        long,
        value_name = "HOST:PORT,...",
        env = "HOLDFAST_MEMBERS",
        requires = "cluster_secret_file"
    )]
    members: Option<String>,
    /// File with the secret that admits those nodes; create it with `openssl rand -hex 32`
    #[arg(
        long,
        value_name = "FILE",
        env = "HOLDFAST_CLUSTER_SECRET_FILE",
        requires = "members"
    )]
    cluster_secret_file: Option<PathBuf>,
    /// File with another such secret, which opens backups in place of recovery shares
    #[arg(
        long,
        value_name = "FILE",
        env = "HOLDFAST_RECOVERY_SECRET_FILE",
        requires = "members"
    )]
    recovery_secret_file: Option<PathBuf>,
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
        let Some((members, secret_file)) = self.members.zip(self.cluster_secret_file) else {
            return Ok(None);
        };
        let members = Vec::from_iter(members.split(',').map(|it| it.trim().to_owned()));
        let recovery_secret = self
            .recovery_secret_file
            .map(|file| read_secret("--recovery-secret-file", &file));
        Ok(Some(ListOptions {
            advertise: self.advertise.map_or_else(|| own_entry(&members), Ok)?,
            listen: self.listen,
            members,
            cluster_secret: read_secret("--cluster-secret-file", &secret_file)?,
            recovery_secret: recovery_secret.transpose()?,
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

/// Errors name the option, because its value may be the secret itself by mistake.
fn read_secret(option: &str, path: &Path) -> Result<Zeroizing<String>, String> {
    let mut secret = Zeroizing::new(String::with_capacity(MAX_SECRET_BYTES + 1));
    let limited = File::open(path).map(|file| file.take(MAX_SECRET_BYTES as u64 + 1));
    let why = match limited.and_then(|mut file| file.read_to_string(&mut secret)) {
        Ok(..=MAX_SECRET_BYTES) => return Ok(secret),
        Ok(_) => format!("it has more than {MAX_SECRET_BYTES} bytes"),
        Err(error) => error.to_string(),
    };
    Err(format!(
        "the file of {option} cannot be used: {why}; name a file that this user can read, with the output of `openssl rand -hex 32`"
    ))
}

const MAX_SECRET_BYTES: usize = 4096;
