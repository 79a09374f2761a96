//! The command line of `kvd`.
//!
//! Exit codes: 0 success, 1 failure, 2 wrong usage. Errors go to standard error and say what happened and what to do;
//! results go to standard output.

mod backup;
mod init;
mod join;
mod list;
mod operator;
mod ready;
mod recover;
mod secret_files;
mod set_address;
mod start;

use std::{
    error::Error,
    path::{Path, PathBuf},
    process::ExitCode,
};

use clap::{Args, Parser, Subcommand};
use holdfast_kernel::{
    dir::{NodeDir, configuration::is_wildcard},
    identity::authority::host_of,
};
use holdfast_seal::Protector;

use self::{
    backup::{RestoreArguments, VerifyArguments},
    init::InitArguments,
    join::JoinArguments,
    list::ListArguments,
    operator::OperatorArguments,
    ready::ReadyArguments,
    recover::RecoverArguments,
    set_address::SetAddressArguments,
};
use crate::cli::{
    demo,
    dev::{self, DevOptions},
    run::{self, RunOptions},
    service_dir,
    telemetry::{LogFormat, LogLevel},
};

/// Runs nodes of a Holdfast cluster: replicated settings that survive the loss of a node.
///
/// New here? `kvd demo` shows a failover in half a minute; `kvd dev` starts a local cluster to try out.
#[derive(Debug, Parser)]
#[command(
    name = "kvd",
    version = holdfast_model::version::for_people(),
    max_term_width = 100,
    arg_required_else_help = true
)]
pub struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Create a new cluster of one node
    ///
    /// Writes the node's folder, with the cluster's own certificate authority (CA). A folder without
    /// --key-protector also has a context for the first operator. Start the node with `kvd run`, or add --start, which also writes a recovery kit and prints
    /// the commands for further nodes.
    #[command(after_help = "Example:\n  kvd init --listen n1:7101 --start")]
    Init(InitArguments),
    /// Create a new node of a running cluster
    ///
    /// `kvctl member token` creates the token. It admits one node, once, and contains the addresses of the
    /// cluster and the fingerprint of its CA.
    #[command(after_help = "Example:\n  kvd join --token TOKEN --start")]
    Join(JoinArguments),
    /// Continue a cluster that has lost most of its voters, from a stopped survivor
    ///
    /// Shows what the node has and what may be missing, asks, and makes it the only voter. Clients continue with
    /// their files. The other nodes stop for good when they return. Start the node with `kvd run`; further nodes
    /// join as usual.
    #[command(after_help = "Example:\n  kvd recover --dir /var/lib/holdfast")]
    Recover(RecoverArguments),
    /// Create a cluster of one node from a backup
    ///
    /// For the loss of all nodes. The cluster has the keys, the history and the secrets of the old one. Without
    /// --keep-identity it has a new id and a new CA: nodes and clients of the old cluster cannot connect. With both
    /// secret files, the node encrypts its keys as under `kvd run`. Start the node with `kvd run`; further nodes join as usual.
    #[command(
        after_help = "Example:\n  kvd restore --keep-identity --from shop.backup --shares-file shares.txt --dir /var/lib/holdfast --listen n1:7101"
    )]
    Restore(RestoreArguments),
    /// Verify a backup
    ///
    /// Checks the signature, every byte, and that the content matches the state hash in the header. Needs no
    /// cluster.
    #[command(after_help = "Example:\n  kvd verify-backup shop.backup")]
    VerifyBackup(VerifyArguments),
    /// Change the address of a stopped node, or of all nodes of a stopped cluster
    ///
    /// A single node that moves only needs its own new address. If all nodes move at once, run the same command with
    /// all addresses on each of them.
    #[command(after_help = "Example:\n  kvd set-address --dir /var/lib/holdfast n2=10.0.1.2:7101")]
    SetAddress(SetAddressArguments),
    /// Give an operator a new certificate, on the machine of a voter
    ///
    /// For an operator whose certificate has expired, or who has none. Needs no connection and no certificate, but access to the node's
    /// folder; the node may be running.
    #[command(subcommand)]
    #[command(after_help = "Example:\n  kvd operator renew --dir /var/lib/holdfast")]
    Operator(OperatorArguments),
    /// Run the node of a folder
    ///
    /// With --members, the same command on every machine also forms the cluster, in any order. The first start waits
    /// until all of them run.
    #[command(after_help = "Example:\n  kvd run --dir /var/lib/holdfast")]
    Run(RunArguments),
    /// Check whether the node on this machine serves
    ///
    /// For the health check of a container. Needs no identity and no HTTP port. If the node is not ready, the command says
    /// what it waits for, and exits with 1.
    #[command(after_help = "Example:\n  kvd ready")]
    Ready(ReadyArguments),
    /// Run a local cluster until ctrl-c, one process for each node
    #[command(after_help = "Example:\n  kvd dev --dir /tmp/holdfast")]
    Dev(DevArguments),
    /// Watch a cluster survive the loss of its leader
    ///
    /// Starts three nodes in a temporary folder, imports the settings of a real service, kills the leader
    /// while that service reads and writes, and counts errors and lost writes. Exits with 0 only if there
    /// were none, and deletes the folder.
    #[command(after_help = "Example:\n  kvd demo")]
    Demo,
}

#[derive(Debug, Args)]
struct RunArguments {
    /// Folder of the node, created by `kvd init`, `kvd join` or `kvd restore`; with --members also a new one
    #[arg(long, value_name = "DIR", env = service_dir::variable())]
    dir: PathBuf,
    #[command(flatten)]
    list: ListArguments,
    /// Serve /metrics, /healthz and /readyz here; overrides node.toml
    #[arg(long, value_name = "HOST:PORT", value_parser = address)]
    http: Option<String>,
    /// Serve the etcd API here; overrides node.toml
    #[arg(long, value_name = "HOST:PORT", value_parser = address)]
    etcd_listen: Option<String>,
    /// Serve the etcd API without TLS; only on loopback. Every user of this machine can then read and write
    /// everything
    #[arg(long)]
    etcd_plaintext: bool,
    /// Read the passphrase of the node key from this file descriptor instead of $HOLDFAST_PASSPHRASE
    /// or a prompt
    #[arg(long, value_name = "N")]
    passphrase_fd: Option<u32>,
    /// Change the passphrase: read the previous one from this file descriptor instead of
    /// $HOLDFAST_PREVIOUS_PASSPHRASE
    #[arg(long, value_name = "N")]
    previous_passphrase_fd: Option<u32>,
    /// Worker threads; more than the default help only if cores are idle [default: half the cores]
    #[arg(long, value_name = "N", env = "HOLDFAST_WORKER_THREADS")]
    worker_threads: Option<std::num::NonZeroUsize>,
    /// Log level: error, warn, info, debug, or directives like info,holdfast_raft=debug
    #[arg(
        long,
        value_name = "LEVEL",
        env = "HOLDFAST_LOG",
        default_value = "info"
    )]
    log: LogLevel,
    /// Log format
    #[arg(
        long,
        value_name = "FORMAT",
        env = "HOLDFAST_LOG_FORMAT",
        default_value = "human"
    )]
    log_format: LogFormat,
    /// Exit when the parent process does, which holds the other end of standard input
    #[arg(long, hide = true)]
    follow_parent: bool,
}

#[derive(Debug, Args)]
struct DevArguments {
    /// Keep the cluster in this folder, or continue the one in it [default: a temporary folder]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Number of nodes
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=9))]
    nodes: u8,
    /// First port; the nodes use consecutive ports. HTTP ports start 100 above, etcd API ports 200 above.
    /// 0: any free ports
    #[arg(long, value_name = "PORT", default_value_t = 7101, value_parser = base_port)]
    base_port: u16,
    /// Serve the etcd API without TLS, on loopback. Every user of this machine can then read and write
    /// everything
    #[arg(long)]
    etcd_plaintext: bool,
}

#[derive(Debug, Args)]
struct NewDir {
    /// Folder of the node; new or empty [default: /var/lib/holdfast, if it exists]
    #[arg(
        long = "dir",
        value_name = "DIR",
        env = service_dir::variable(),
        default_value = service_dir::existing(),
        required = service_dir::existing().is_none(),
        hide_default_value = true
    )]
    path: PathBuf,
}

#[derive(Debug, Args)]
struct Addresses {
    /// Address for clients and peers, if it differs from the one to listen on. Without --listen, the node then listens on all
    /// interfaces, with this port
    #[arg(long, value_name = "HOST:PORT", value_parser = reachable)]
    advertise: Option<String>,
    /// Serve /metrics, /healthz and /readyz here, over plain HTTP
    #[arg(long, value_name = "HOST:PORT", value_parser = address)]
    http: Option<String>,
    /// Serve the etcd API here, with the same certificates
    #[arg(long, value_name = "HOST:PORT", value_parser = address)]
    etcd_listen: Option<String>,
    /// Protection of the node's keys on disk: file (file mode only), passphrase (requested at each start)
    /// or systemd (a credential named holdfast-node-key)
    #[arg(long, value_name = "HOW", default_value = "file", value_parser = protector)]
    key_protector: Protector,
}

impl Addresses {
    /// The address to listen on, if `--listen` has this value.
    fn listen(&self, given: Option<&str>) -> String {
        crate::listen::for_new_folder(given, self.advertise.as_deref())
    }
}

impl Arguments {
    /// Runs the command and reports its outcome.
    pub fn execute(self) -> ExitCode {
        let done: Result<(), Box<dyn Error>> = match self.command {
            Command::Init(arguments) => arguments.execute(),
            Command::Join(arguments) => arguments.execute(),
            Command::Recover(arguments) => arguments.execute(),
            Command::Restore(arguments) => arguments.execute(),
            Command::VerifyBackup(arguments) => arguments.execute(),
            Command::SetAddress(arguments) => arguments.execute(),
            Command::Operator(arguments) => arguments.execute(),
            Command::Run(arguments) => arguments.execute(),
            Command::Ready(arguments) => arguments.execute(),
            Command::Dev(arguments) => dev::run(&arguments.options()).map_err(Into::into),
            Command::Demo => match demo::run() {
                Ok(true) => Ok(()),
                Ok(false) => return ExitCode::FAILURE,
                Err(error) => Err(error.into()),
            },
        };
        match done {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => {
                anstream::eprintln!("{}", describe(error.as_ref()));
                ExitCode::FAILURE
            }
        }
    }
}

impl RunArguments {
    fn execute(self) -> Result<(), Box<dyn Error>> {
        let options = RunOptions {
            dir: self.dir,
            http: self.http,
            etcd: self.etcd_listen,
            etcd_plaintext: self.etcd_plaintext,
            passphrase_fd: self.passphrase_fd,
            previous_passphrase_fd: self.previous_passphrase_fd,
            worker_threads: self.worker_threads.map(usize::from),
            log: self.log,
            log_format: self.log_format,
            follow_parent: self.follow_parent,
        };
        match self.list.read()? {
            Some(list) => run::listed::run(&options, &list),
            None => Ok(run::run(&options)?),
        }
    }
}

impl DevArguments {
    fn options(self) -> DevOptions {
        DevOptions {
            dir: self.dir,
            nodes: usize::from(self.nodes),
            base_port: (self.base_port != 0).then_some(self.base_port),
            etcd_plaintext: self.etcd_plaintext,
        }
    }
}

/// `path` is the folder as the user named it.
fn print_next_steps(dir: &NodeDir, path: &Path) {
    let listen = &dir.configuration().listen;
    if crate::listen::is_private(listen) {
        anstream::println!(
            "Only this machine reaches the node, because it listens on {listen}; `kvd set-address` changes that.\n"
        );
    }
    anstream::println!("Next:\n\n  {}", start_command(path, dir.protector()));
    if let Some(context) = dir.context() {
        let context = path.join(context.strip_prefix(dir.path()).unwrap_or(&context));
        anstream::println!(
            "  export HOLDFAST_CONTEXT={}\n  kvctl status",
            absolute(&context).display()
        );
    }
}

/// A protected folder has no context of an administrator.
fn print_how_to_get_context(dir: &NodeDir, path: &Path) {
    if dir.context().is_none() {
        anstream::println!("  {} # for a context", renew_command(path, dir.protector()));
    }
}

fn renew_command(path: &Path, protector: Protector) -> String {
    let options = match protector {
        Protector::File => "",
        Protector::Secrets => " --cluster-secret-file FILE --out FOLDER",
        _ => " --out FOLDER",
    };
    let path = absolute(path);
    format!("kvd operator renew --dir {}{options}", path.display())
}

fn start_command(path: &Path, protector: Protector) -> String {
    if service_dir::is(path) && service_dir::has_unit() {
        "systemctl enable --now holdfast".to_owned()
    } else {
        let options = match protector {
            Protector::Secrets => {
                " --members LIST --cluster-secret-file FILE --recovery-secret-file FILE"
            }
            _ => "",
        };
        format!("kvd run --dir {}{options}", absolute(path).display())
    }
}

/// An error and its causes.
fn describe(error: &dyn Error) -> String {
    let style = anstyle::Style::new()
        .bold()
        .fg_color(Some(anstyle::AnsiColor::Red.into()));
    let message = holdfast_model::advice::without_calls(&holdfast_os::chain(error));
    format!("{style}error:{style:#} {message}")
}

fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}

fn address(text: &str) -> Result<String, String> {
    match host_of(text) {
        Some(_) => Ok(text.to_owned()),
        None => Err("write HOST:PORT, like 10.0.0.7:7101 or db-1.example:7101".to_owned()),
    }
}

fn reachable(text: &str) -> Result<String, String> {
    let text = address(text)?;
    if is_wildcard(&text) {
        return Err("nobody can connect to that address; give the one that others use".to_owned());
    }
    Ok(text)
}

fn protector(text: &str) -> Result<Protector, String> {
    // A node with a list of members gets that one by itself.
    let chosen = Protector::from_name(text).filter(|it| *it != Protector::Secrets);
    chosen.ok_or_else(|| "file, passphrase or systemd".to_owned())
}

fn base_port(text: &str) -> Result<u16, String> {
    match text.parse() {
        Ok(port @ (0 | 1024..=65000)) => Ok(port),
        _ => Err("a port from 1024 to 65000, or 0 for free ones".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    fn usage_error(line: &str) -> String {
        let error = Arguments::try_parse_from(line.split(' ')).expect_err(line);
        assert_eq!(error.exit_code(), 2, "{line}");
        error.to_string()
    }

    #[test]
    fn the_command_line_definition_is_valid() {
        Arguments::command().debug_assert();
    }

    #[test]
    fn wrong_usage_exits_with_2_and_names_valid_input() {
        if service_dir::existing().is_none() {
            assert!(usage_error("kvd init").contains("--dir"));
        }
        assert!(usage_error("kvd init --dir d --listen 7101").contains("HOST:PORT"));
        assert!(usage_error("kvd init --dir d --name N_1").contains("a-z"));
        assert!(
            usage_error("kvd init --dir d --advertise 0.0.0.0:1").contains("nobody can connect")
        );
        assert!(usage_error("kvd join --dir d --name n2 --listen h:1 --token x").contains("hf1-"));
        assert!(usage_error("kvd init --dir d --dry-run").contains("--start"));
        assert!(usage_error("kvd init --dir d --recovery-kit k").contains("--start"));
        assert!(usage_error("kvd dev --nodes 0").contains("1..=9"));
        assert!(usage_error("kvd dev --base-port 80").contains("1024"));
        assert!(usage_error("kvd run --dir d --worker-threads 0").contains("worker-threads"));
        assert!(usage_error("kvd run --dir d --log holdfast_raft=loud").contains("--log"));
        assert!(usage_error("kvd set-address --dir d").contains("NODE=HOST:PORT"));
        assert!(usage_error("kvd set-address --dir d n1:7101").contains("NODE=HOST:PORT"));
        assert!(usage_error("kvd set-address --dir d n1=[::]:7101").contains("nobody can connect"));
        assert!(usage_error("kvd fly").contains("fly"));
    }

    #[test]
    fn an_error_is_printed_with_its_cause_without_repetition() {
        let error = std::io::Error::other("the disk is full");
        let error = holdfast_kernel::dir::DirError::Io {
            what: "could not write",
            path: "node.toml".into(),
            source: error,
        };
        let text = anstream::adapter::strip_str(&describe(&error)).to_string();
        assert_eq!(text, "error: could not write node.toml: the disk is full");
    }
}
