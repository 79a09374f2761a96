//! Network namespaces: each node has a network interface, and a bridge connects them.
//!
//! Needs root and `ip` of iproute2. A direction is cut with a neighbour entry
//! for an unused address: packets are sent and never arrive, and no kernel module is needed.

use std::{
    ops::Range,
    path::{Path, PathBuf},
    process::Command,
    sync::atomic::{AtomicU32, Ordering},
};

use anyhow::bail;

use super::{reaper, reservation::Reservation};

/// Namespaces of some nodes, removed when dropped.
#[derive(Debug)]
pub struct Namespaces {
    /// Part of every name, so that concurrent tests do not conflict.
    tag: String,
    /// The third byte of the addresses.
    network: Reservation,
    nodes: usize,
}

impl Namespaces {
    /// Creates the namespaces for this number of nodes.
    pub fn create(nodes: usize) -> anyhow::Result<Self> {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let pid = std::process::id();
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let tag = format!("{:x}{number:x}", pid % 0xf_ffff);
        // Each begins elsewhere, because the clients of a test that has just ended may still call its addresses.
        let networks = NETWORKS
            .cycle()
            .skip((pid + number) as usize % NETWORKS.len());
        let network = Reservation::first_free("network", networks.take(NETWORKS.len()))?;
        let namespaces = Self {
            tag,
            network,
            nodes,
        };
        reaper::at_end(&namespaces.removal());
        let bridge = namespaces.bridge();
        ip(&["link", "add", &bridge, "type", "bridge"])?;
        ip(&[
            "addr",
            "add",
            &format!("{}/24", namespaces.address(OUTSIDE)),
            "dev",
            &bridge,
        ])?;
        let outside = format!("{}/64", namespaces.address_v6(OUTSIDE));
        let _ = ip(&["addr", "add", &outside, "dev", &bridge, "nodad"]);
        // A bridge without an address of its own changes it when a port goes.
        ip(&["link", "set", &bridge, "address", "02:00:00:00:00:fe", "up"])?;
        for node in 0..nodes {
            let (name, inner, outer) = (
                namespaces.name(node),
                "eth0",
                format!("hf{}v{node}", namespaces.tag),
            );
            ip(&["netns", "add", &name])?;
            ip(&[
                "link", "add", &outer, "type", "veth", "peer", "name", inner, "netns", &name,
            ])?;
            ip(&["link", "set", &outer, "master", &bridge, "up"])?;
            let address = format!("{}/24", namespaces.address(node));
            ip(&["-n", &name, "addr", "add", &address, "dev", inner])?;
            let address = format!("{}/64", namespaces.address_v6(node));
            // Without IPv6, only the tests that use it fail.
            let _ = ip(&["-n", &name, "addr", "add", &address, "dev", inner, "nodad"]);
            ip(&["-n", &name, "link", "set", inner, "up"])?;
            ip(&["-n", &name, "link", "set", "lo", "up"])?;
        }
        Ok(namespaces)
    }

    /// A command that runs `program` in the namespace of a node.
    pub fn command(&self, node: usize, program: &Path) -> Command {
        let mut command = Command::new("ip");
        command
            .args(["netns", "exec", &self.name(node)])
            .arg(program);
        command
    }

    /// The address of a node.
    pub fn address(&self, node: usize) -> String {
        format!("10.213.{}.{}", self.network.number, node + 1)
    }

    /// The IPv6 address of a node.
    pub fn address_v6(&self, node: usize) -> String {
        format!("fd00:213:{:x}::{:x}", self.network.number, node + 1)
    }

    /// The file of a node's namespace.
    pub fn file(&self, node: usize) -> PathBuf {
        Path::new("/run/netns").join(self.name(node))
    }

    /// Connects a node to the bridge, or disconnects it. Its own link stays up, as if a switch further away had failed.
    pub fn connect(&self, node: usize, is_connected: bool) -> anyhow::Result<()> {
        let (port, bridge) = (format!("hf{}v{node}", self.tag), self.bridge());
        if is_connected {
            ip(&["link", "set", &port, "master", &bridge])
        } else {
            ip(&["link", "set", &port, "nomaster"])
        }
    }

    /// Whether a node has an address now.
    pub fn has_address(&self, node: usize, address: &str) -> anyhow::Result<bool> {
        let shown =
            super::cluster::succeed(Command::new("ip").args(["-n", &self.name(node), "addr"]))?;
        Ok(shown.contains(&format!(" {address}/")))
    }

    /// Sends SIGKILL to all processes in the namespace of a node at once.
    pub fn kill_all(&self, node: usize) -> anyhow::Result<()> {
        run("sh", &["-c", &self.killing(node)])
    }

    /// Drops everything that `from` sends to `to`.
    pub fn cut(&self, from: usize, to: usize) -> anyhow::Result<()> {
        let nowhere = [
            "lladdr",
            "02:00:00:00:00:99",
            "dev",
            "eth0",
            "nud",
            "permanent",
        ];
        let address = self.address(to);
        let name = self.name(from);
        ip(&[&["-n", &name, "neigh", "replace", &address][..], &nowhere].concat())
    }

    /// Removes all cuts.
    pub fn heal(&self) -> anyhow::Result<()> {
        for node in 0..self.nodes {
            self.connect(node, true)?;
            ip(&[
                "-n",
                &self.name(node),
                "neigh",
                "flush",
                "all",
                "nud",
                "permanent",
            ])?;
        }
        Ok(())
    }

    /// Drops a share of the packets that nodes send, and delays the others.
    pub fn degrade(&self, percent: u32, delay_ms: u32) -> anyhow::Result<()> {
        for node in 0..self.nodes {
            let (loss, delay) = (format!("{percent}%"), format!("{delay_ms}ms"));
            let what = [
                "dev", "eth0", "root", "netem", "loss", &loss, "delay", &delay,
            ];
            run(
                "tc",
                &[&["-n", &self.name(node), "qdisc", "replace"][..], &what].concat(),
            )?;
        }
        Ok(())
    }

    fn name(&self, node: usize) -> String {
        format!("hf{}n{node}", self.tag)
    }

    fn bridge(&self) -> String {
        format!("hf{}b", self.tag)
    }

    fn killing(&self, node: usize) -> String {
        let name = self.name(node);
        format!(
            "while pids=$(ip netns pids {name}) && [ -n \"$pids\" ]; do kill -9 $pids; sleep 0.01; done"
        )
    }

    fn removal(&self) -> String {
        let mut commands = format!("ip link del {}", self.bridge());
        for node in 0..self.nodes {
            commands += &format!("; {}; ip netns del {}", self.killing(node), self.name(node));
        }
        commands
    }
}

impl Drop for Namespaces {
    fn drop(&mut self) {
        let _ = Command::new("/bin/sh")
            .args(["-c", &self.removal()])
            .output();
    }
}

fn ip(arguments: &[&str]) -> anyhow::Result<()> {
    run("ip", arguments)
}

fn run(program: &str, arguments: &[&str]) -> anyhow::Result<()> {
    let output = Command::new(program).args(arguments).output()?;
    if !output.status.success() {
        let said = String::from_utf8_lossy(&output.stderr);
        bail!("{program} {}: {}", arguments.join(" "), said.trim());
    }
    Ok(())
}

const NETWORKS: Range<u16> = 16..216;
/// The address of the test on the bridge.
const OUTSIDE: usize = 253;

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a connection is refused at once instead of timing out.
    fn reaches(namespaces: &Namespaces, from: usize, to: usize) -> bool {
        let dial = format!("exec 3<>/dev/tcp/{}/7", namespaces.address(to));
        let output = namespaces
            .command(from, Path::new("timeout"))
            .args(["0.5", "bash", "-c", &dial])
            .output()
            .unwrap();
        output.status.code() != Some(124)
    }

    #[test]
    #[ignore = "ci: needs root and iproute2"]
    fn a_direction_is_cut_and_healed() {
        let namespaces = Namespaces::create(2).unwrap();
        assert!(reaches(&namespaces, 0, 1));
        namespaces.cut(0, 1).unwrap();
        assert!(!reaches(&namespaces, 0, 1));
        assert!(!reaches(&namespaces, 1, 0), "the answers do not arrive");
        namespaces.heal().unwrap();
        assert!(reaches(&namespaces, 0, 1));
    }
}
