//! Runs each history in a process of its own, because libfaketime changes the clock of a whole process.

use std::{
    path::PathBuf,
    process::Command,
    time::{Duration, Instant},
};

use holdfast_tests::harness::{Folder, Process, binaries, clock::Clock, ports};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::{
    coverage::Coverage, eventually, history::History, server::Server, steps, world::World,
};

#[derive(Serialize, Deserialize)]
struct Task {
    history: History,
    folder: PathBuf,
    /// Of the node and the two replicas.
    ports: [u16; 3],
}

/// Fails after all have run, if one has failed.
pub(super) fn run_all(histories: impl IntoIterator<Item = History, IntoIter: Send>) -> Coverage {
    let histories = Mutex::new(histories.into_iter());
    let next = || histories.lock().next();
    let failed = Mutex::new(Vec::new());
    let total = Mutex::new(Coverage::default());
    std::thread::scope(|scope| {
        for _ in 0..AT_ONCE {
            scope.spawn(|| {
                while let Some(history) = next() {
                    let name = match history.seed {
                        Some(seed) => format!("HOLDFAST_SEED={seed}"),
                        None => format!("{:?}", history.kind),
                    };
                    match std::panic::catch_unwind(|| run(&name, history)) {
                        Ok(coverage) => total.lock().add(coverage),
                        Err(_) => failed.lock().push(name),
                    }
                }
            });
        }
    });
    let failed = failed.into_inner();
    assert!(failed.is_empty(), "failed: {}", failed.join(", "));
    total.into_inner()
}

fn run(name: &str, history: History) -> Coverage {
    let folder = Folder::new().unwrap();
    let clock = Clock::new(&folder.join("clock")).unwrap();
    let task = Task {
        history,
        folder: folder.path().to_owned(),
        ports: ports::free(),
    };
    let mut command = Command::new(std::env::current_exe().unwrap());
    command
        .args(["--ignored", "--nocapture", "--exact"])
        .arg("key_life::child::one_history_of_a_key")
        .env(TASK_VARIABLE, serde_json::to_string(&task).unwrap())
        .env("HOLDFAST_BIN_DIR", binaries::kvd().parent().unwrap())
        .envs(clock.environment);
    let mut child = Process::spawn(&mut command, &folder.join("steps.txt")).unwrap();
    let status = child.wait(TIMEOUT);
    let output = std::fs::read_to_string(child.log()).unwrap();
    let has_passed = status.as_ref().is_ok_and(|it| it.success()) && output.contains(END);
    assert!(
        has_passed,
        "{name}: {status:?}\n{:?}\n{output}",
        task.history
    );
    println!("{name}{output}");
    serde_json::from_slice(&std::fs::read(folder.join(COVERAGE_FILE)).unwrap()).unwrap()
}

#[test]
#[ignore = "child: another test starts it"]
fn one_history_of_a_key() {
    // `--include-ignored` starts it without a task.
    let Ok(task) = std::env::var(TASK_VARIABLE) else {
        return;
    };
    let Task {
        history,
        folder,
        ports: [port, replica_ports @ ..],
    } = serde_json::from_str(&task).unwrap();
    let start = Instant::now();
    let clock = Clock::new(&folder.join("clock")).unwrap();
    let server = Server::found(&folder, port);
    let mut world = World::new(history.kind, server, replica_ports, clock);
    for step in history.steps {
        println!("{:5.1} s {step:?}", start.elapsed().as_secs_f32());
        if history.seed.is_none() {
            eventually(|| steps::take(&mut world, step));
        } else if let Err(why) = steps::take(&mut world, step) {
            println!("\tnot possible: {why:#}");
        }
        world.observe();
        if history.seed.is_none() || step.must_settle(history.kind) {
            world.settle();
        }
    }
    let coverage = serde_json::to_vec(&world.coverage).unwrap();
    std::fs::write(folder.join(COVERAGE_FILE), coverage).unwrap();
    println!("{END}");
}

const TASK_VARIABLE: &str = "HOLDFAST_KEY_HISTORY";
const COVERAGE_FILE: &str = "coverage.json";
const END: &str = "all properties hold";
/// A history waits for timers most of the time.
const AT_ONCE: usize = 4;
const TIMEOUT: Duration = Duration::from_secs(15 * 60);
