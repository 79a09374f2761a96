//! Compares `kvd` with etcd, or with another build of itself, on the same machine at the same time.
//!
//! ```sh
//! cargo run --release -p holdfast-tests --features bench --bin bench -- compare            # everything
//! cargo run --release -p holdfast-tests --features bench --bin bench -- compare --short    # in three minutes
//! cargo run --release -p holdfast-tests --features bench --bin bench -- compare puts gets --against OTHER_KVD
//! ```
//!
//! `docs/reference/performance.md` has the method and the results.

mod chart;
mod conditions;
mod failover;
mod fanout;
mod footprint;
mod load;
mod members;
mod pair;
pub(crate) mod process;
mod recovery;
mod report;
mod samples;

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::Context as _;
use clap::{Args, ValueEnum};
use holdfast_tests::machine;
use pair::{Match, Pair, Side};
use report::Report;

#[derive(Args)]
#[group(skip)]
pub(crate) struct Arguments {
    /// What to measure.
    #[arg(value_enum, default_value = "all")]
    what: Vec<Subject>,
    /// Everything in about three minutes: 3 rounds of a second each.
    #[arg(long)]
    short: bool,
    /// Rounds of each measurement. Each measures both sides once [default: 10].
    #[arg(long)]
    rounds: Option<usize>,
    /// Seconds of a measurement in a round [default: 5].
    #[arg(long)]
    seconds: Option<f64>,
    /// Threads of the client.
    #[arg(long, default_value_t = 1)]
    client_threads: usize,
    /// Number of clients instead of the default ones.
    #[arg(long)]
    clients: Option<usize>,
    /// Load only this side, for profiling. There are no ratios then.
    #[arg(long)]
    only: Option<Side>,
    /// Instead of etcd, compare with this other kvd.
    #[arg(long, value_name = "KVD", conflicts_with = "svg")]
    against: Option<PathBuf>,
    /// Write all results to this JSON file.
    #[arg(long)]
    json: Option<PathBuf>,
    /// Write the chart of docs/reference/performance.md to this file.
    #[arg(long)]
    svg: Option<PathBuf>,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Subject {
    /// Writes of 256 B.
    Puts,
    /// Linearizable and serializable reads.
    Gets,
    /// Compare, then write and read.
    Transactions,
    /// Delivery to 100 watchers.
    Fanout,
    /// The gap between acknowledged puts when the leader is killed.
    Failover,
    /// Slow links, disks and machines, as a Markdown table, in about six minutes. --short leaves it out of `all`.
    Conditions,
    /// Memory, disk, restarts and the size of the program.
    Footprint,
    /// Everything.
    All,
}

pub(crate) fn run(mut arguments: Arguments) -> anyhow::Result<()> {
    if let Some(program) = &mut arguments.against {
        *program = absolute(program)?;
    }
    let runtime = match arguments.client_threads {
        0 | 1 => tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?,
        threads => tokio::runtime::Builder::new_multi_thread()
            .worker_threads(threads)
            .enable_all()
            .build()?,
    };
    let sides = match &arguments.against {
        Some(_) => ["that kvd", "this kvd"],
        None => ["etcd", "Holdfast"],
    };
    let mut report = Report::new(machine::describe(), sides);
    let outcome = runtime.block_on(measure(&arguments, &mut report));
    if let Some(path) = &arguments.json {
        report.write(path)?;
    }
    outcome?;
    if let Some(path) = &arguments.svg {
        std::fs::write(path, chart::draw(&report)?)?;
    }
    Ok(())
}

/// The absolute path of a program.
fn absolute(program: &Path) -> anyhow::Result<PathBuf> {
    let found = program.canonicalize().ok().filter(|file| file.is_file());
    found.with_context(|| {
        format!(
            "no program is at {}; give the file of a kvd",
            program.display()
        )
    })
}

async fn measure(arguments: &Arguments, report: &mut Report) -> anyhow::Result<()> {
    let asked = |subject| arguments.what.contains(&subject);
    let wants = |subject| asked(Subject::All) || asked(subject);
    let with = arguments
        .against
        .as_deref()
        .map_or(Match::Usual, Match::Against);
    let (rounds, seconds) = if arguments.short { (3, 1.0) } else { (10, 5.0) };
    let rounds = arguments.rounds.unwrap_or(rounds);
    let turns = load::Turns {
        rounds,
        length: Duration::from_secs_f64(arguments.seconds.unwrap_or(seconds)),
        clients: arguments.clients,
        only: arguments.only,
    };
    let loads = [Subject::Puts, Subject::Gets, Subject::Transactions];
    if loads.into_iter().any(wants) {
        let mut pair = Pair::start(with).await?;
        load::fill(&pair, load::KEYS, 256).await?;
        if wants(Subject::Puts) {
            load::puts(report, &mut pair, turns).await?;
        }
        if wants(Subject::Gets) {
            load::gets(report, &mut pair, turns).await?;
        }
        if wants(Subject::Transactions) {
            load::transactions(report, &mut pair, turns).await?;
        }
    }
    if wants(Subject::Fanout) {
        fanout::measure(report, &Pair::start(with).await?, rounds).await?;
    }
    if wants(Subject::Failover) {
        failover::measure(report, with, rounds).await?;
    }
    if wants(Subject::Footprint) {
        footprint::measure(report, with, rounds).await?;
    }
    if asked(Subject::Conditions) || (wants(Subject::Conditions) && !arguments.short) {
        conditions::measure(report.sides, with).await?;
    }
    Ok(())
}
