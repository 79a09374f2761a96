//! A cluster of `kvd` processes.

mod clocks;
mod disaster;
mod faults;
mod moving;
mod status;

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    sync::OnceLock,
    time::Duration,
};

use anyhow::{Context as _, bail, ensure};
use holdfast_client::{Client, ClientOptions, Context, Role};

use super::{
    Fabric, Folder, Process, Syncs, binaries,
    netns::Namespaces,
    outage::{self, OutageCheck, Verdict},
    ports,
    small_disk::SmallDisk,
    wait,
};
use crate::etcd::Endpoints;

/// How to start a cluster.
#[derive(Clone, Debug)]
pub struct ClusterOptions {
    /// Number of voters that serve clients.
    pub nodes: usize,
    /// Number of witnesses. Their indices follow those of the other nodes.
    pub witnesses: usize,
    /// The network between them.
    pub network: Network,
    /// Whether [`Cluster::syncs`] can delay syncs. Not in namespaces.
    pub slow_syncs: bool,
    /// Whether [`Cluster::set_clock`] works.
    pub wrong_clocks: bool,
    /// Gives each node a [disk](Cluster::disk) of so many MiB. Needs root.
    pub disk_mebibytes: Option<u32>,
    /// Whether the first fault starts the check that [outages](outage) are reported.
    pub checks_outages: bool,
    /// Whether each node serves the etcd API.
    pub etcd: bool,
    /// Settings of `node.toml`, as name and TOML value.
    pub settings: Vec<(&'static str, String)>,
    /// Environment variables of every node.
    pub environment: Vec<(&'static str, String)>,
    /// The protector of each node's key, by index; the default is `file`.
    pub key_protectors: Vec<&'static str>,
    /// Seed of simulated packet loss.
    pub seed: u64,
    /// The parent of its folder; by default that of temporary files.
    pub parent: Option<PathBuf>,
    /// The `kvd` to run; by default the one of this workspace.
    pub program: Option<PathBuf>,
}

/// The network between nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Network {
    /// Ports of 127.0.0.1.
    Loopback,
    /// Ports of 127.0.0.1 behind proxies that inject faults.
    Fabric,
    /// A network namespace for each node.
    Namespaces,
}

impl ClusterOptions {
    /// The defaults, with [`Network::Fabric`].
    pub fn proxied() -> Self {
        Self {
            network: Network::Fabric,
            ..Self::default()
        }
    }
}

impl Default for ClusterOptions {
    fn default() -> Self {
        Self {
            nodes: 3,
            witnesses: 0,
            network: Network::Loopback,
            slow_syncs: false,
            wrong_clocks: false,
            disk_mebibytes: None,
            checks_outages: true,
            etcd: false,
            settings: Vec::new(),
            environment: Vec::new(),
            key_protectors: Vec::new(),
            seed: 0,
            parent: None,
            program: None,
        }
    }
}

/// Processes with their folder and network. Dropping it stops and removes them.
pub struct Cluster {
    nodes: Vec<Node>,
    options: ClusterOptions,
    fabric: Option<Fabric>,
    namespaces: Option<Namespaces>,
    syncs: Option<Syncs>,
    outage_check: OnceLock<OutageCheck>,
    // Dropped last: the folder is removed when the processes are gone.
    folder: Folder,
}

struct Node {
    name: String,
    dir: PathBuf,
    listen: String,
    advertise: String,
    http: String,
    /// In addition to the environment of the cluster.
    environment: Vec<(&'static str, String)>,
    /// Where it serves the etcd API: the listening and the advertised address.
    etcd: [String; 2],
    process: Option<Process>,
    disk: Option<SmallDisk>,
}

impl Cluster {
    /// Three nodes on loopback.
    pub async fn start() -> anyhow::Result<Self> {
        Self::start_with(ClusterOptions::default()).await
    }

    /// `nodes` nodes on loopback.
    pub async fn of(nodes: usize) -> anyhow::Result<Self> {
        Self::start_with(ClusterOptions {
            nodes,
            ..ClusterOptions::default()
        })
        .await
    }

    /// Starts the nodes one after the other and waits until all serve.
    pub async fn start_with(options: ClusterOptions) -> anyhow::Result<Self> {
        let folder = match &options.parent {
            Some(parent) => Folder::new_in(parent)?,
            None => Folder::new()?,
        };
        let fabric = (options.network == Network::Fabric)
            .then(|| Fabric::new(options.seed))
            .transpose()?;
        let namespaces = (options.network == Network::Namespaces)
            .then(|| Namespaces::create(options.nodes + options.witnesses))
            .transpose()?;
        let syncs = options
            .slow_syncs
            .then(|| Syncs::create(folder.path()))
            .transpose()?;
        let mut cluster = Self {
            nodes: Vec::new(),
            options,
            fabric,
            namespaces,
            syncs,
            outage_check: OnceLock::new(),
            folder,
        };
        let roles = std::iter::repeat_n(Role::Voter, cluster.options.nodes).chain(
            std::iter::repeat_n(Role::Witness, cluster.options.witnesses),
        );
        for (place, role) in roles.enumerate() {
            cluster
                .add(place, role)
                .await
                .with_context(|| format!("making node n{}", place + 1))?;
        }
        cluster.wait_until_converged().await?;
        Ok(cluster)
    }

    /// Number of nodes, running or not.
    pub fn len(&self) -> usize {
        self.nodes.len()
    }

    /// Always false.
    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    /// The path of `kvd`.
    pub fn program(&self) -> PathBuf {
        let program = self.options.program.clone();
        program.unwrap_or_else(binaries::kvd)
    }

    /// The folder with the data and logs of all nodes. Tests may use it, too.
    pub fn folder(&self) -> &Folder {
        &self.folder
    }

    /// The data folder of a node.
    pub fn dir(&self, node: usize) -> &Path {
        &self.nodes[node].dir
    }

    /// The name of a node.
    pub fn name(&self, node: usize) -> &str {
        &self.nodes[node].name
    }

    /// The advertised address of a node.
    pub fn address(&self, node: usize) -> &str {
        &self.nodes[node].advertise
    }

    /// The address of a node without its proxy.
    fn direct_address(&self, node: usize) -> &str {
        match self.fabric {
            Some(_) => &self.nodes[node].listen,
            None => self.address(node),
        }
    }

    /// The address of metrics and health checks of a node.
    pub fn http(&self, node: usize) -> &str {
        &self.nodes[node].http
    }

    /// The etcd API of all nodes, with the operator's certificate.
    pub fn etcd(&self) -> anyhow::Result<Endpoints> {
        ensure!(
            self.options.etcd,
            "the cluster was started without the etcd API"
        );
        let url = |node: &Node| format!("https://{}", node.etcd[1]);
        Ok(Endpoints {
            urls: self.nodes.iter().map(url).collect(),
            certificates: Some(self.context()?),
        })
    }

    /// The log of a node.
    pub fn log(&self, node: usize) -> PathBuf {
        self.folder.join(format!("{}.log", self.nodes[node].name))
    }

    /// The process of a running node.
    pub fn process(&mut self, node: usize) -> &mut Process {
        self.nodes[node].process.as_mut().expect("the node runs")
    }

    /// The operator's context file.
    pub fn context_file(&self) -> PathBuf {
        let outside = self.folder.join("admin/admin.toml");
        // Where the first node was created, also after its removal.
        let inside = self.folder.join("n1/context/admin.toml");
        if outside.exists() { outside } else { inside }
    }

    /// A protected folder has no context of its own.
    fn write_missing_context(&self) -> anyhow::Result<()> {
        let dir = &self.nodes[0].dir;
        if !dir.join("context").exists() {
            let mut command = self.kvd(0);
            command.args(["operator", "renew", "--dir"]).arg(dir);
            succeed(command.arg("--out").arg(self.folder.join("admin")))?;
        }
        Ok(())
    }

    /// A context file with only one node.
    pub fn context_file_through(&self, node: usize) -> anyhow::Result<PathBuf> {
        let own = self.context_file();
        let text = fs::read_to_string(&own)?;
        let path = own.with_file_name(format!("through-{}.toml", self.name(node)));
        fs::write(&path, text.replace(self.address(0), self.address(node)))?;
        Ok(path)
    }

    /// The operator's context, with all nodes as endpoints.
    pub fn context(&self) -> anyhow::Result<Context> {
        let mut context = Context::load(self.context_file())?;
        context.endpoints = self
            .nodes
            .iter()
            .map(|node| node.advertise.clone())
            .collect();
        Ok(context)
    }

    /// A new client with the default options.
    pub async fn client(&self) -> anyhow::Result<Client> {
        Ok(Client::connect(&self.context()?).await?)
    }

    /// A new client that uses only one node, without its proxy.
    pub fn client_of(&self, node: usize) -> anyhow::Result<Client> {
        outage::client_of(&self.context()?, self.direct_address(node))
    }

    /// A new client with a request timeout.
    pub async fn client_waiting(&self, request_timeout: Duration) -> anyhow::Result<Client> {
        let options = ClientOptions {
            request_timeout,
            ..ClientOptions::default()
        };
        Ok(Client::with_options(&self.context()?, options).await?)
    }

    /// Sets an environment variable of one node, from its next start on.
    pub fn set_environment(&mut self, node: usize, name: &'static str, value: impl Into<String>) {
        self.nodes[node].environment.push((name, value.into()));
    }

    /// Starts a node that was stopped.
    pub fn run(&mut self, place: usize) -> anyhow::Result<()> {
        let log = self.log(place);
        let mut command = self.kvd(place);
        let node = &mut self.nodes[place];
        ensure!(node.process.is_none(), "{} is running", node.name);
        let process = Process::spawn(command.arg("run").arg("--dir").arg(&node.dir), &log)?;
        if let Some(fabric) = &self.fabric {
            fabric.identify(process.pid(), place);
        }
        node.process = Some(process);
        self.update_outage_check();
        Ok(())
    }

    /// Adds a voter and waits until it serves.
    pub async fn add_node(&mut self) -> anyhow::Result<usize> {
        self.add_node_as(Role::Voter).await
    }

    /// Adds a node with this role and waits until it serves.
    pub async fn add_node_as(&mut self, role: Role) -> anyhow::Result<usize> {
        let place = self.nodes.len();
        self.add(place, role).await?;
        Ok(place)
    }

    /// Starts a new voter, and does not wait for it.
    pub async fn start_joining(&mut self) -> anyhow::Result<usize> {
        let place = self.nodes.len();
        self.create(place, Role::Voter).await?;
        self.configure(place)?;
        self.run(place)?;
        Ok(place)
    }

    /// Drops the last node from this list, after it was removed from the cluster.
    pub fn forget_last_node(&mut self) {
        self.nodes.pop();
    }

    /// Ends the process of a node that was removed from the cluster, and drops it from this list.
    pub fn forget_node(&mut self, place: usize) {
        self.nodes.remove(place);
    }

    /// Starts nodes with the `kvd` of this workspace from now on.
    pub fn upgrade(&mut self) {
        self.options.program = None;
    }

    /// Starts nodes with this `kvd` from now on.
    pub fn use_program(&mut self, program: PathBuf) {
        self.options.program = Some(program);
    }

    /// Stops all nodes, and starts them with the `kvd` of this workspace.
    pub fn upgrade_together(&mut self) -> anyhow::Result<()> {
        for node in self.running() {
            self.stop(node)?;
        }
        self.upgrade();
        (0..self.len()).try_for_each(|node| self.run(node))
    }

    /// The indices of running nodes.
    pub fn running(&self) -> Vec<usize> {
        (0..self.nodes.len())
            .filter(|node| self.nodes[*node].process.is_some())
            .collect()
    }

    async fn add(&mut self, place: usize, role: Role) -> anyhow::Result<()> {
        self.create(place, role).await?;
        self.begin(place, role).await
    }

    /// Creates the folder of a node with `kvd init` or `kvd join`.
    async fn create(&mut self, place: usize, role: Role) -> anyhow::Result<()> {
        let numbers = self
            .nodes
            .iter()
            .filter_map(|node| node.name[1..].parse::<usize>().ok());
        let name = format!("n{}", numbers.max().unwrap_or(0) + 1);
        let [inner, outer, http, etcd_inner, etcd_outer] = ports::free();
        let (listen, advertise, http, etcd) = match &self.namespaces {
            Some(namespaces) => {
                let address = namespaces.address(place);
                (
                    format!("{address}:7101"),
                    format!("{address}:7101"),
                    format!("{address}:7201"),
                    [format!("{address}:7301"), format!("{address}:7301")],
                )
            }
            None => {
                let proxied = |outer, inner| match self.fabric {
                    Some(_) => outer,
                    None => inner,
                };
                let at = |port: u16| format!("127.0.0.1:{port}");
                let etcd = [at(etcd_inner), at(proxied(etcd_outer, etcd_inner))];
                (at(inner), at(proxied(outer, inner)), at(http), etcd)
            }
        };
        if let Some(fabric) = &self.fabric {
            fabric.serve(place, outer, inner)?;
            fabric.serve(place, etcd_outer, etcd_inner)?;
        }
        let dir = self.folder.join(&name);
        let size = self.options.disk_mebibytes;
        let node = Node {
            disk: size.map(|size| SmallDisk::mount_at(dir.clone(), size)),
            name,
            dir,
            listen,
            advertise,
            http,
            environment: Vec::new(),
            etcd,
            process: None,
        };
        self.nodes.push(node);

        let mut command = self.kvd(place);
        if place == 0 {
            command.args(["init", "--cluster", "test"]);
        } else {
            let client = Client::connect(&self.context()?).await?;
            let cluster = client.cluster();
            let token = cluster.create_token(role, Duration::ZERO, None).await?;
            command.args(["join", "--token", &token.token]);
        }
        let node = &self.nodes[place];
        command
            .arg("--dir")
            .arg(&node.dir)
            .args(["--name", &node.name, "--listen", &node.listen])
            .args(["--advertise", &node.advertise, "--http", &node.http]);
        if let Some(protector) = self.options.key_protectors.get(place) {
            command.args(["--key-protector", protector]);
        }
        if self.options.etcd && role != Role::Witness {
            command.args(["--etcd-listen", &node.etcd[0]]);
        }
        succeed(&mut command)?;
        if place == 0 {
            self.write_missing_context()?;
        }
        Ok(())
    }

    /// Starts a new node and waits until it serves in this role.
    async fn begin(&mut self, place: usize, role: Role) -> anyhow::Result<()> {
        self.configure(place)?;
        self.run(place)?;
        // The next node can only join with the vote of this one.
        let client = Client::lazy(&self.context()?, ClientOptions::default())?;
        wait::until("the node to serve", TIMEOUT, || async {
            let status = client
                .cluster()
                .status_local(self.address(place))
                .await
                .ok()?;
            let is_in = status::own(&status)?.member.role == role;
            (status.leader.is_some() && is_in).then_some(())
        })
        .await
    }

    fn configure(&self, place: usize) -> anyhow::Result<()> {
        let path = self.nodes[place].dir.join("node.toml");
        let mut table: toml::Table = toml::from_str(&fs::read_to_string(&path)?)?;
        let timing = ("timing", EARLIER_TIMING.to_owned());
        let is_earlier = cfg!(debug_assertions) && self.options.program.is_some();
        let defaults = is_earlier.then_some(&timing);
        for (setting, value) in defaults.into_iter().chain(&self.options.settings) {
            let value: toml::Value = toml::from_str::<toml::Table>(&format!("value = {value}"))?
                .remove("value")
                .context("a value")?;
            table.insert((*setting).to_owned(), value);
        }
        Ok(fs::write(&path, toml::to_string(&table)?)?)
    }

    fn kvd(&self, place: usize) -> Command {
        let program = self.program();
        let mut command = match (&self.namespaces, &self.syncs) {
            (Some(namespaces), _) => namespaces.command(place, &program),
            (None, Some(syncs)) => syncs.command(place, program),
            (None, None) => Command::new(program),
        };
        command.envs(self.clock_environment(place));
        let everywhere = self.options.environment.iter();
        let here = self.nodes[place].environment.iter();
        command.envs(everywhere.chain(here).map(|(name, value)| (name, value)));
        command
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        let verdict = self.outage_verdict();
        self.options.checks_outages = false;
        // Instrumented programs write their profile at a regular exit.
        if std::env::var_os("LLVM_PROFILE_FILE").is_some() {
            for node in self.running() {
                // A node that does not end in time is killed below, and its profile is lost.
                let _ = self.stop(node);
            }
        }
        // At once, so that no election starts.
        self.kill_all();
        if let Verdict::Unreported(answers) = verdict {
            eprintln!("requests had failed for 10 s, but {answers}");
            let seed = self.options.seed;
            assert!(
                std::thread::panicking(),
                "an outage was not reported (seed {seed})"
            );
        }
    }
}

/// Runs a command to its end and returns its standard output. An error contains the standard error.
pub fn succeed(command: &mut Command) -> anyhow::Result<String> {
    let output = command
        .output()
        .with_context(|| format!("running {command:?}"))?;
    if !output.status.success() {
        let said = String::from_utf8_lossy(&output.stderr);
        bail!(
            "{} ended with {}: {said}",
            command.get_program().display(),
            output.status
        );
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Debug builds of earlier releases cannot keep their default election timeout on a busy machine.
const EARLIER_TIMING: &str =
    "{ heartbeat_ms = 50, election_min_ms = 1000, election_max_ms = 3000 }";
/// Long enough for debug builds on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(30);
