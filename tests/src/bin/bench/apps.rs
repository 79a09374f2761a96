//! An app of 1,000 files on three machines, each of which is a folder, beside lsyncd.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, Instant},
};

use holdfast_tests::{
    harness::{Cluster, Process, binaries, cluster::succeed, wait},
    recovery,
};

use crate::{
    compare::process::processor_time,
    report::{self, megabytes},
};

/// The time to attach and to spread a saved file, and what an idle agent uses.
pub(crate) async fn measure(rounds: usize) -> anyhow::Result<()> {
    report::title("An app of 1,000 files of 16 KiB");
    let cluster = Cluster::start().await?;
    wait::until_upgraded(&cluster).await?;
    recovery::set_up(&cluster.context_file(), &cluster.folder().join("shares")).await?;
    let roots = ["n1", "n2", "n3"].map(|name| cluster.folder().join(format!("machine-{name}")));
    let folders = roots.clone().map(|root| root.join("etc/shop"));
    fs::create_dir_all(&folders[0])?;
    for number in 0..FILES {
        let content = format!("{number:015}\n").repeat(1024);
        fs::write(folders[0].join(number.to_string()), content)?;
    }

    let mut agents = Vec::new();
    for (node, root) in roots.iter().enumerate() {
        let began = Instant::now();
        agents.push(attach(&cluster, node, root).await?);
        let verb = if node == 0 { "add" } else { "attach" };
        let name = format!("`{verb}` on machine {}, until it is applied", node + 1);
        report::add(name, began.elapsed().as_secs_f64(), "s");
    }
    let mut times = saves(&folders, rounds).await?;
    report::gaps("a saved file is on two other machines", &mut times);

    let pid = [agents[0].pid()];
    let before = processor_time(&pid)?;
    tokio::time::sleep(IDLE).await;
    let share = (processor_time(&pid)? - before).div_duration_f64(IDLE);
    report::add("processor time of an idle agent", share * 100.0, "%");
    let memory = megabytes(agents[1].resident_bytes()?);
    report::add("memory of an idle agent", memory, "MB");
    drop(agents);

    let _lsyncd = lsyncd(cluster.folder().path(), &folders)?;
    let mut times = saves(&folders, rounds).await?;
    report::gaps("lsyncd: a saved file is in two other folders", &mut times);
    Ok(())
}

/// The first machine adds the app. Returns the agent when it has applied the files.
async fn attach(cluster: &Cluster, node: usize, root: &Path) -> anyhow::Result<Process> {
    let app = |verb: &str| {
        let mut command = Command::new(binaries::kvctl());
        command.env("HOLDFAST_CONTEXT", cluster.context_file());
        command.args(["app", verb, "shop"]);
        command
    };
    let mut command = app(if node == 0 { "add" } else { "attach" });
    if node == 0 {
        command.args(["/etc/shop", "--capture"]);
    }
    fs::create_dir_all(root)?;
    let name = format!("n{}", node + 1);
    succeed(command.args(["--node", &name, "--root"]).arg(root))?;

    let mut command = Command::new(binaries::kvagent());
    command.args(["run", "--config"]);
    command.arg(root.join("etc/holdfast/apps/shop.toml"));
    let agent = Process::spawn(&mut command, &root.join("agent.log"))?;
    wait::until_true("the files to be applied", TIMEOUT, || {
        succeed(&mut app("status")).is_ok_and(|status| status.matches("applied").count() > node)
    })
    .await?;
    Ok(agent)
}

/// Saves a file in the first folder, and waits for it in the others. The first save only warms up.
async fn saves(folders: &[PathBuf], rounds: usize) -> anyhow::Result<Vec<Duration>> {
    let mut times = Vec::new();
    for round in 0..=rounds {
        let (name, content) = (round.to_string(), rand::random::<u64>().to_string());
        let has_it = |folder: &PathBuf| {
            fs::read_to_string(folder.join(&name)).is_ok_and(|found| found == content)
        };
        let began = Instant::now();
        fs::write(folders[0].join(&name), &content)?;
        wait::until_true("the saved file", TIMEOUT, || folders.iter().all(has_it)).await?;
        times.push(began.elapsed());
        tokio::time::sleep(PAUSE).await;
    }
    Ok(times.split_off(1))
}

/// Copies from the first folder to the others, without a delay, a network or encryption.
fn lsyncd(home: &Path, folders: &[PathBuf]) -> anyhow::Result<Process> {
    let source = folders[0].display();
    let syncs = folders[1..].iter().map(|target| {
        let target = target.display();
        format!(
            "sync {{ default.rsync, source = [[{source}]], target = [[{target}]], delay = 0 }}\n"
        )
    });
    let settings = home.join("lsyncd.lua");
    fs::write(&settings, syncs.collect::<String>())?;
    let mut command = Command::new("lsyncd");
    Process::spawn(
        command.arg("-nodaemon").arg(settings),
        &home.join("lsyncd.log"),
    )
}

const FILES: usize = 1_000;
const IDLE: Duration = Duration::from_secs(60);
/// Between two saves.
const PAUSE: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(120);
