//! Compares `kvd` with etcd, or with another build of itself, on the same machine at the same time.
//!
//! ```sh
//! cargo run --release -p holdfast-tests --features bench --bin side_by_side               # everything
//! cargo run --release -p holdfast-tests --features bench --bin side_by_side -- --short    # in three minutes
//! cargo run --release -p holdfast-tests --features bench --bin side_by_side -- puts gets --against OTHER_KVD
//! ```
//!
//! The results are in `docs/performance.md`.
//!
//! # What is measured
//!
//! Three etcd and three `kvd` processes on loopback, both with mutual TLS, the same kind of keys and their defaults.
//! Both sync every write to the disks of a majority before they acknowledge it. One client process drives both with
//! the `etcd-client` crate.
//!
//! * **Puts, gets, transactions**: each client has a connection to every member and sends one request after the
//!   other. 10,000 keys, values of 256 B. **Joined** sends each request in one write; in **shared**, many tasks use
//!   one client.
//! * **Fan-out**: the time from sending a put until each of 100 watchers has it.
//! * **Failover**: the longest time without an acknowledged put after SIGKILL of the leader.
//! * **Conditions**: failed requests, new terms and failovers with slow links, disks and machines, as Markdown.
//! * **Footprint**: memory and processor time of an idle member, memory and disk with 100,000 keys, the time of a
//!   restart, and the size of the program.
//!
//! `--ceiling` replaces `kvd` with servers that respond without doing anything: an upper bound for any server that
//! uses tonic.
//!
//! # How it is fair
//!
//! The speed of a machine varies from minute to minute. So each round measures both sides, one right after the other
//! and in alternating order, and each result is the median of the rounds' ratios. Both sides run all the time;
//! clients stay connected. Differences below a tenth need many rounds (`--rounds`) to be significant.
//!
//! The client shares the processors with the servers, so the report also contains the processor time of both.

mod ceiling;
mod chart;
mod conditions;
mod failover;
mod fanout;
mod floor;
mod footprint;
mod joined;
mod load;
mod members;
mod pair;
mod process;
mod recovery;
mod report;
mod samples;
mod tls;

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::Context as _;
use clap::{Parser, ValueEnum};
use holdfast_tests::machine;
use pair::{Match, Pair, Side};
use report::Report;

/// Compares three etcd with three kvd and prints the ratios.
#[derive(Parser)]
struct Arguments {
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
    /// Number of clients, or of tasks that share one, instead of the default ones.
    #[arg(long)]
    clients: Option<usize>,
    /// Load only this side, for profiling. There are no ratios then.
    #[arg(long)]
    only: Option<Side>,
    /// Instead of kvd, measure servers that respond without doing anything. Not for failover, conditions and footprint.
    #[arg(long, conflicts_with = "svg")]
    ceiling: bool,
    /// Instead of etcd, compare with this other kvd. There are no targets then.
    #[arg(long, value_name = "KVD", conflicts_with_all = ["ceiling", "svg"])]
    against: Option<PathBuf>,
    #[command(flatten)]
    member: ceiling::Member,
    /// Write all results to this JSON file.
    #[arg(long)]
    json: Option<PathBuf>,
    /// Write the chart of docs/performance.md to this file.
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
    /// Writes and reads of clients that send each request in one write, as etcd's Go client does.
    Joined,
    /// Writes and reads of many tasks through one client.
    Shared,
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

// The client shares the processors with the servers, so it must be fast, too.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> anyhow::Result<()> {
    let mut arguments = Arguments::parse();
    if arguments.member.serve()? {
        return Ok(());
    }
    if let Some(program) = &mut arguments.against {
        *program = absolute(program)?;
    }
    if cfg!(debug_assertions) {
        eprintln!("warning: the results of a debug build are meaningless; use --release");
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
        None if arguments.ceiling => ["etcd", "ceiling"],
        None => ["etcd", "Holdfast"],
    };
    let judges = arguments.against.is_none();
    let mut report = Report::new(machine::describe(), sides, judges);
    let outcome = runtime.block_on(measure(&arguments, &mut report));
    if let Some(path) = &arguments.json {
        report.write(path)?;
    }
    outcome?;
    if let Some(path) = &arguments.svg {
        std::fs::write(path, chart::draw(&report)?)?;
    }
    if judges && arguments.what != [Subject::Conditions] {
        println!("\n{} targets missed", report.missed());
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
    let of_kvd = |subject| {
        matches!(
            subject,
            Subject::Failover | Subject::Conditions | Subject::Footprint
        )
    };
    if arguments.ceiling && arguments.what.iter().copied().any(of_kvd) {
        anyhow::bail!("--ceiling has no failover, conditions or footprint: its members do nothing");
    }
    let wants = |subject| {
        let all = asked(Subject::All) && !(arguments.ceiling && of_kvd(subject));
        all || asked(subject)
    };
    let with = |tells| match &arguments.against {
        Some(program) => Match::Against(program),
        None if arguments.ceiling => Match::Ceiling { tells },
        None => Match::Usual,
    };
    let (rounds, seconds) = if arguments.short { (3, 1.0) } else { (10, 5.0) };
    let rounds = arguments.rounds.unwrap_or(rounds);
    let turns = load::Turns {
        rounds,
        length: Duration::from_secs_f64(arguments.seconds.unwrap_or(seconds)),
        clients: arguments.clients,
        only: arguments.only,
    };
    let loads = [
        Subject::Puts,
        Subject::Gets,
        Subject::Transactions,
        Subject::Joined,
        Subject::Shared,
    ];
    if loads.into_iter().any(wants) {
        let mut pair = Pair::start(with(false)).await?;
        floor::measure(report, &pair)?;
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
        if wants(Subject::Joined) {
            load::joined(report, &mut pair, turns).await?;
        }
        if wants(Subject::Shared) {
            load::shared(report, &mut pair, turns).await?;
        }
    }
    if wants(Subject::Fanout) {
        fanout::measure(report, &Pair::start(with(true)).await?, rounds).await?;
    }
    if wants(Subject::Failover) {
        failover::measure(report, with(false), rounds).await?;
    }
    if wants(Subject::Footprint) {
        footprint::measure(report, with(false), rounds).await?;
    }
    if asked(Subject::Conditions) || (wants(Subject::Conditions) && !arguments.short) {
        conditions::measure(report.sides, with(false)).await?;
    }
    Ok(())
}
