//! The time for which a client of a floating address gets no answer from nginx, beside keepalived.

use std::{fs, path::Path, time::Duration};

use holdfast_tests::harness::{
    Folder, Process,
    failover::{FLOATING, FloatingClient, Site, nginx_settings, node_name},
    netns::Namespaces,
    wait,
};
use rustix::process::Signal;

use crate::report;

pub(crate) async fn measure(rounds: usize) -> anyhow::Result<()> {
    report::title("Failover of a service");
    holdfast(rounds).await?;
    keepalived(rounds).await
}

/// Two nodes and a witness.
async fn holdfast(rounds: usize) -> anyhow::Result<()> {
    let (mut site, address) = Site::with_nginx(2, 1, false).await?;
    site.start_all().await?;
    let client = FloatingClient::start(&address);
    let (mut moves, mut followers, mut leaders) = (Vec::new(), Vec::new(), Vec::new());
    for round in 0..rounds * 3 {
        let active = site.settled().await?.node;
        let is_lost = round % 3 > 0;
        let leader = node_name(if round % 3 == 2 { active } else { 1 - active });
        site.operator.ok("status --wait healthy --timeout 1m").await;
        site.operator
            .ok(&format!("member transfer-leader {leader}"))
            .await;
        // Spreads the faults over the interval of the renewals.
        tokio::time::sleep(Duration::from_millis(rand::random_range(2_000..3_000))).await;
        client.gap_until(|node| node == node_name(active)).await?;
        if is_lost {
            site.lose(active)?
        } else {
            drop(site.operator.ok("service move web").await)
        }
        let gap = client.gap_until(|node| node != node_name(active)).await?;
        [&mut moves, &mut followers, &mut leaders][round % 3].push(gap);
        if is_lost {
            site.cluster.repair()?;
            site.start(active)?;
        }
    }
    site.starts()?;
    report::gaps("move", &mut moves);
    report::gaps("lost node", &mut followers);
    report::gaps("lost node that also leads the cluster", &mut leaders);
    Ok(())
}

/// With its default interval. nginx runs on both nodes all the time.
async fn keepalived(rounds: usize) -> anyhow::Result<()> {
    let (namespaces, folder) = (Namespaces::create(2)?, Folder::new()?);
    let address = namespaces.address(FLOATING);
    let settings = folder.join("keepalived.conf");
    let instance = format!(
        "interface eth0\nvirtual_router_id 1\nnopreempt\nvirtual_ipaddress {{\n{address}/24\n}}"
    );
    fs::write(&settings, format!("vrrp_instance web {{\n{instance}\n}}\n"))?;
    let start = |node: usize| -> anyhow::Result<[Process; 2]> {
        let (home, log) = (
            folder.join(format!("{}/", node_name(node))),
            folder.join("log"),
        );
        fs::create_dir_all(&home)?;
        fs::write(
            home.join("nginx.conf"),
            nginx_settings("80", &node_name(node)),
        )?;
        let mut nginx = namespaces.command(node, Path::new("nginx"));
        nginx
            .args(["-e", "stderr", "-c", "nginx.conf", "-p"])
            .arg(&home);
        let mut keepalived = namespaces.command(node, Path::new("keepalived"));
        keepalived
            .args(["--dont-fork", "--log-console", "--vrrp", "-f"])
            .arg(&settings);
        for option in ["--pid", "--vrrp_pid"] {
            keepalived
                .arg(option)
                .arg(home.join(format!("{:08x}.pid", rand::random::<u32>())));
        }
        Ok([
            Process::spawn(&mut keepalived, &log)?,
            Process::spawn(&mut nginx, &log)?,
        ])
    };
    let mut nodes = [start(0)?, start(1)?];
    let client = FloatingClient::start(&address);
    let mut gaps = [Vec::new(), Vec::new()];
    for round in 0..rounds * 2 {
        // A new backup listens for three intervals.
        tokio::time::sleep(Duration::from_millis(rand::random_range(5_000..6_000))).await;
        let active = usize::from(namespaces.has_address(1, &address)?);
        client.gap_until(|node| node == node_name(active)).await?;
        match round % 2 {
            0 => nodes[active][0].signal(Signal::TERM),
            _ => namespaces.connect(active, false)?,
        }
        gaps[round % 2].push(client.gap_until(|node| node != node_name(active)).await?);
        nodes[active][0].signal(Signal::TERM);
        wait::until_true("the end of keepalived", TIMEOUT, || {
            nodes[active][0].exited().is_some()
        })
        .await?;
        namespaces.kill_all(active)?;
        namespaces.heal()?;
        nodes[active] = start(active)?;
    }
    report::gaps("keepalived, stopped", &mut gaps[0]);
    report::gaps("keepalived, lost node", &mut gaps[1]);
    Ok(())
}

const TIMEOUT: Duration = Duration::from_secs(10);
