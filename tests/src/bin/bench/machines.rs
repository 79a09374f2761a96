//! Thousands of machines with one role: enrolment, memory, the loss of a node, lookups and reports.

use std::{
    process::Stdio,
    time::{Duration, Instant},
};

use anyhow::{Context as _, ensure};
use futures::future::try_join_all;
use holdfast_client::{Client, Standing};
use holdfast_tests::{
    harness::{Cluster, binaries, wait},
    operator::Operator,
    recovery,
};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
    process::{Child, Command},
};

use crate::{compare::process::processor_time, report, simulation};

pub(crate) async fn measure(machines: usize) -> anyhow::Result<()> {
    let mut cluster = Cluster::start().await?;
    let (admin, client) = (
        Operator::of(&cluster),
        cluster.client_waiting(TIMEOUT).await?,
    );
    recovery::set_up(&admin.context, &cluster.folder().join("shares")).await?;
    admin
        .ok("role set machine --allow read,create:escrow/{identity}/")
        .await;
    admin
        .ok("role set desk --allow list,reveal+reason:escrow/")
        .await;
    let desk = admin.create("identity issue desk --role desk").await;
    let token = admin
        .token(&format!("--role machine --uses {machines}"))
        .await;
    report::title(&format!("{machines} machines"));

    let (began, first_term) = (Instant::now(), term(&client).await?);
    let mut simulations = Vec::new();
    for from in (0..machines).step_by(PER_PROCESS) {
        let mut command = Command::new(std::env::current_exe()?);
        let range = [from, machines.min(from + PER_PROCESS)].map(|number| number.to_string());
        command
            .args(["--simulate", &token])
            .args(range)
            .kill_on_drop(true);
        simulations.push(
            command
                .stdin(Stdio::piped())
                .stdout(Stdio::piped())
                .spawn()?,
        );
    }
    try_join_all(simulations.iter_mut().map(next_line)).await?;
    seconds("enrolled and deposited", began);
    wait::until("all reports", TIMEOUT, || async {
        let fleet = client.fleet().list("escrow/").await.ok()?;
        let current = fleet
            .entries
            .iter()
            .filter(|entry| entry.standing() != Standing::Stale);
        (current.count() == machines).then_some(())
    })
    .await?;
    let memory = (0..cluster.len()).filter_map(|node| cluster.process(node).resident_bytes().ok());
    report::add(
        "memory of the largest node",
        report::megabytes(memory.max().unwrap_or(0)),
        "MB",
    );

    let name = simulation::name(machines / 2);
    let id = desk.json(&format!("escrow find {name}")).await["keys"][0]["id"].clone();
    let id = id.as_str().context("no key was found")?;
    for (what, line) in [
        ("`kvctl escrow find` by name", format!("escrow find {name}")),
        (
            "`kvctl escrow find` by id",
            format!("escrow find {}", &id[..8]),
        ),
        ("`kvctl escrow report`", "escrow report".to_owned()),
    ] {
        let began = Instant::now();
        desk.ok(&line).await;
        seconds(what, began);
    }

    let follower = cluster.follower(&client).await?;
    cluster.kill(follower);
    call_again(
        "all have called after a follower was killed",
        &mut cluster,
        &mut simulations,
    )
    .await?;
    report::add(
        "elections until then",
        (term(&client).await? - first_term) as f64,
        "",
    );
    let began = Instant::now();
    restart(&mut cluster, &client, follower).await?;
    seconds("that follower has started and caught up", began);
    let leader = cluster.leader(&client).await?;
    let before = term(&client).await?;
    cluster.kill(leader);
    call_again(
        "all have called after the leader was killed",
        &mut cluster,
        &mut simulations,
    )
    .await?;
    report::add(
        "elections for that",
        (term(&client).await? - before) as f64,
        "",
    );
    drop(simulations);
    restart(&mut cluster, &client, leader).await?;
    audit_report(&admin, &client).await
}

/// The node shares the processor with all machines, so its start may take longer than tests allow.
async fn restart(cluster: &mut Cluster, client: &Client, node: usize) -> anyhow::Result<()> {
    cluster.run(node)?;
    let address = cluster.address(node);
    wait::until("the start of the node", TIMEOUT, || async {
        client.cluster().status_local(address).await.ok()
    })
    .await?;
    cluster.wait_until_caught_up(client).await
}

async fn audit_report(admin: &Operator, client: &Client) -> anyhow::Result<()> {
    let secrets = client.secrets();
    secrets.put("app/password", "hunter2").await?;
    let revealing = (0..REVEALERS).map(|_| async {
        for _ in 0..RECORDS / REVEALERS {
            secrets.reveal("app/password").await?;
        }
        anyhow::Ok(())
    });
    try_join_all(revealing).await?;
    for (what, options) in [
        ("all as CSV", "--format csv"),
        ("all as JSON", "--format json"),
        ("one identity", "--identity desk"),
    ] {
        let mut command = Command::new(binaries::kvctl());
        command
            .args(["audit", "report", "--context"])
            .arg(&admin.context)
            .args(options.split(' '));
        let began = Instant::now();
        let output = command.output().await?;
        seconds(
            &format!("`kvctl audit report` over {RECORDS} records: {what}"),
            began,
        );
        let lines = output.stdout.iter().filter(|byte| **byte == b'\n').count();
        ensure!(
            output.status.success() && (lines > RECORDS || what == "one identity"),
            "{lines} lines"
        );
    }
    Ok(())
}

/// All at once, which is worse than the minute over which their calls are usually spread.
async fn call_again(
    what: &str,
    cluster: &mut Cluster,
    simulations: &mut [Child],
) -> anyhow::Result<()> {
    let machines = Vec::from_iter(simulations.iter().filter_map(Child::id));
    let nodes = Vec::from_iter(
        cluster
            .running()
            .into_iter()
            .map(|node| cluster.process(node).pid()),
    );
    let before = [
        ("machines", &machines, processor_time(&machines)?),
        ("nodes", &nodes, processor_time(&nodes)?),
    ];
    let began = Instant::now();
    for simulation in &mut *simulations {
        simulation
            .stdin
            .as_mut()
            .context("no input")?
            .write_all(b"\n")
            .await?;
    }
    try_join_all(simulations.iter_mut().map(next_line)).await?;
    seconds(what, began);
    for (whose, pids, before) in before {
        let used = processor_time(pids)? - before;
        report::add(
            format!("CPU time of the {whose} for that"),
            used.as_secs_f64(),
            "s",
        );
    }
    Ok(())
}

async fn next_line(simulation: &mut Child) -> anyhow::Result<String> {
    let mut lines = BufReader::new(simulation.stdout.as_mut().context("no output")?).lines();
    let line = tokio::time::timeout(TIMEOUT, lines.next_line()).await??;
    line.context("a simulation has ended")
}

async fn term(client: &Client) -> anyhow::Result<u64> {
    Ok(client.cluster().status().await?.term)
}

fn seconds(what: &str, since: Instant) {
    report::add(what, since.elapsed().as_secs_f64(), "s");
}

/// Each needs a connection to every node.
const PER_PROCESS: usize = 5_000;
const RECORDS: usize = 1_000_000;
const REVEALERS: usize = 250;
const TIMEOUT: Duration = Duration::from_secs(600);
