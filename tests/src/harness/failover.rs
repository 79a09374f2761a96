//! The service `web` with an agent on each node that is no witness.
//!
//! All processes of the service share a lock on one file, so the kernel tells if two nodes run it at once.

mod client;

use std::{fs, path::PathBuf, process::Command, time::Duration};

use anyhow::{Context as _, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value as Json;

pub use self::client::FloatingClient;
use super::{Agent, Cluster, ClusterOptions, Network, binaries, process::is_running, wait};
use crate::operator::Operator;

/// A cluster with agents. Dropping it also ends their guards.
pub struct Site {
    /// By the index of their node.
    pub agents: Vec<Agent>,
    /// The first administrator.
    pub operator: Operator,
    /// The servers.
    pub cluster: Cluster,
    is_in_namespaces: bool,
}

/// One start of the service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Start {
    /// The index of its node.
    pub node: usize,
    /// Its fencing token.
    pub token: u64,
    /// Its main process.
    pub pid: u32,
}

impl Site {
    /// Creates `candidates` agents, and does not start them. `settings` follow the name and the command of the service.
    ///
    /// The service fails on a node while the file `broken` is in its agent's folder. It has a child that leaves its session
    /// and ignores SIGTERM if `stubborn` is there.
    pub async fn create(
        options: ClusterOptions,
        candidates: usize,
        settings: &str,
    ) -> anyhow::Result<Self> {
        let is_in_namespaces = options.network == Network::Namespaces;
        let options = ClusterOptions {
            checks_outages: false,
            ..options
        };
        let cluster = Cluster::start_with(options).await?;
        // An agent starts while the first node is down.
        let operator = Operator::of(&cluster);
        operator.ok("context refresh").await;
        let mut site = Self {
            agents: Vec::new(),
            operator,
            cluster,
            is_in_namespaces,
        };
        for index in 0..candidates {
            let name = format!("agent{}", index + 1);
            site.agents
                .push(Agent::on_node(&site.cluster, &name, &node_name(index), "")?);
            site.configure(index, settings, "exec sleep 100000")?;
        }
        Ok(site)
    }

    /// Like [`Self::create`] in namespaces, with nginx on a floating address, which answers with the name of its node.
    pub async fn with_nginx(
        nodes: usize,
        witnesses: usize,
        is_ipv6: bool,
    ) -> anyhow::Result<(Self, String)> {
        let options = ClusterOptions {
            nodes,
            witnesses,
            ..ClusterOptions::default()
        };
        Self::with_nginx_and(options, is_ipv6, "").await
    }

    /// The same with further options, and further settings after those of the service. nginx includes `site/current/*.conf`.
    pub async fn with_nginx_and(
        options: ClusterOptions,
        is_ipv6: bool,
        more: &str,
    ) -> anyhow::Result<(Self, String)> {
        let nodes = options.nodes;
        let options = ClusterOptions {
            network: Network::Namespaces,
            ..options
        };
        let site = Self::create(options, nodes, "").await?;
        let (address, length, listen) = if is_ipv6 {
            (
                site.cluster.namespaces().address_v6(FLOATING),
                64,
                "[::]:80 ipv6only=off",
            )
        } else {
            (site.cluster.namespaces().address(FLOATING), 24, "80")
        };
        let settings =
            format!("address = '{address}/{length}'\nhealth.url = 'http://127.0.0.1/'\n{more}");
        for (index, agent) in site.agents.iter().enumerate() {
            agent.write("nginx.conf", &nginx_settings(listen, &node_name(index)))?;
            site.configure(
                index,
                &settings,
                r#"exec nginx -e stderr -p "$PWD" -c nginx.conf"#,
            )?;
        }
        Ok((site, address))
    }

    /// Replaces the settings of an agent, and the last line of its service's script.
    pub fn configure(&self, node: usize, settings: &str, command: &str) -> anyhow::Result<()> {
        let (agent, journal) = (&self.agents[node], self.journal());
        let script = format!(
            "cd \"$(dirname \"$0\")\"; [ -e broken ] && exit 3\n\
             exec 9>>{journal:?}; flock -n 9 || echo \"overlap on $HOLDFAST_NODE\" >&9\n\
             [ -e stubborn ] && (trap '' TERM; setsid sleep 100000 &)\n\
             echo {node} $HOLDFAST_FENCING_TOKEN $$ >&9\n{command}"
        );
        agent.write_script("service", &script)?;
        let service = format!("[[service]]\nname = 'web'\nexec = ['@DIR@/service']\n{settings}\n");
        agent.set(&self.cluster.context_file(), &service)
    }

    /// Starts an agent. A running one is killed first.
    pub fn start(&mut self, node: usize) -> anyhow::Result<()> {
        let command = if self.is_in_namespaces {
            self.cluster
                .namespaces()
                .command(node, &binaries::kvagent())
        } else {
            Command::new(binaries::kvagent())
        };
        self.agents[node].start_command(command, &[]).map(drop)
    }

    /// Starts all agents. The service then runs on the first node, and all others could take over.
    pub async fn start_all(&mut self) -> anyhow::Result<()> {
        for node in 0..self.agents.len() {
            self.start(node)?;
            self.running_on(0).await?;
        }
        self.settled().await.map(drop)
    }

    /// The output of `kvctl service status`, once it fits.
    pub async fn until(&self, what: &str, fits: impl Fn(&Json) -> bool) -> anyhow::Result<Json> {
        let status = || async {
            let ran = self
                .operator
                .run("service status web -o json --timeout 2s")
                .await;
            let found = serde_json::from_str(&ran.stdout).ok().filter(&fits);
            if found.is_none() {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            found
        };
        match wait::until(what, TIMEOUT, status).await {
            Ok(status) => Ok(status),
            Err(error) => Err(error.context(self.operator.run("service status web").await.stdout)),
        }
    }

    /// Waits until the service is healthy on a node.
    pub async fn running_on(&self, node: usize) -> anyhow::Result<Json> {
        let name = node_name(node);
        let is_there = |status: &Json| status["state"] == "running" && status["node"] == *name;
        self.until(&format!("the service on {name}"), is_there)
            .await
    }

    /// Waits until the service is healthy, and all other nodes could take over. Returns its last start.
    pub async fn settled(&self) -> anyhow::Result<Start> {
        let is_settled = |status: &Json| {
            let candidates = status["candidates"].as_array().into_iter().flatten();
            let ready = candidates.filter(|candidate| candidate["could_take_over"] == true);
            let last = self.starts().ok().and_then(|starts| starts.last().copied());
            status["state"] == "running"
                && ready.count() + 1 == self.agents.len()
                && last.is_some_and(|last| status["token"] == last.token && is_running(last.pid))
        };
        self.until("a service with ready candidates", is_settled)
            .await?;
        self.starts()?.pop().context("a start")
    }

    /// All starts so far. Fails if one overlapped with another, or had an older token, or that of another node.
    pub fn starts(&self) -> anyhow::Result<Vec<Start>> {
        let journal = fs::read_to_string(self.journal()).unwrap_or_default();
        let mut starts: Vec<Start> = Vec::new();
        for line in journal.lines() {
            let numbers: Result<Vec<u64>, _> = line.split(' ').map(str::parse).collect();
            let Ok(&[node, token, pid]) = numbers.as_deref() else {
                anyhow::bail!("{line}, in:\n{journal}");
            };
            let (node, pid) = (node as usize, pid as u32);
            let follows =
                |last: &Start| last.token < token || (last.token, last.node) == (token, node);
            ensure!(
                starts.last().is_none_or(follows),
                "a wrong token in:\n{journal}"
            );
            starts.push(Start { node, token, pid });
        }
        Ok(starts)
    }

    /// The process id of an agent's guard.
    pub fn guard(&self, node: usize) -> Option<u32> {
        let start = [
            b"holdfast-guard\0",
            self.agents[node]
                .join("state/")
                .as_os_str()
                .as_encoded_bytes(),
        ]
        .concat();
        let processes = fs::read_dir("/proc").ok()?.flatten();
        let mut guards = processes.filter(|it| {
            fs::read(it.path().join("cmdline")).is_ok_and(|line| line.starts_with(&start))
        });
        guards.find_map(|process| process.file_name().to_str()?.parse().ok())
    }

    /// Cuts the power of a node in a namespace.
    pub fn lose(&mut self, node: usize) -> anyhow::Result<()> {
        self.cluster.namespaces().connect(node, false)?;
        self.cluster.namespaces().kill_all(node)?;
        self.cluster.kill(node);
        Ok(())
    }

    fn journal(&self) -> PathBuf {
        self.cluster.folder().join("starts")
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        self.agents.iter_mut().for_each(Agent::kill);
        let guards: Vec<u32> = (0..self.agents.len())
            .filter_map(|node| self.guard(node))
            .collect();
        for guard in guards {
            send(guard, Signal::CONT);
            send(guard, Signal::TERM);
            // It ends at its deadline at the latest.
            while is_running(guard) {
                std::thread::sleep(Duration::from_millis(10));
            }
        }
    }
}

/// Sends a signal to a guard or a service, unless it has ended.
pub fn send(pid: u32, signal: Signal) {
    if let Some(pid) = Pid::from_raw(pid.cast_signed()) {
        let _ = kill_process(pid, signal);
    }
}

/// The name of the node with this index.
pub fn node_name(index: usize) -> String {
    format!("n{}", index + 1)
}

/// Settings of an nginx that stays in the foreground and in its folder.
pub fn nginx_settings(listen: &str, answer: &str) -> String {
    let folders = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .map(|kind| format!("{kind}_temp_path temp;"));
    format!(
        "daemon off; pid nginx.pid; events {{}}\n\
         http {{ access_log off; include site/current/*.conf; {} server {{ listen {listen}; return 200 {answer}; }} }}\n",
        folders.join(" ")
    )
}

/// The index whose address no node has.
pub const FLOATING: usize = 49;
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const TIMEOUT: Duration = Duration::from_secs(40);
