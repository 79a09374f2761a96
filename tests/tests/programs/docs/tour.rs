//! The README's tour and the tutorial are run as written, without root, and print what the pages show.

use std::{
    fs,
    process::{Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use holdfast_tests::harness::{Folder, Process, binaries};

use super::{
    page::Page,
    transcript::{Action, Step, Transcript, shows},
};

#[test]
fn the_tour_runs_as_written() {
    follow("README.md");
}

#[test]
#[ignore = "ci: slow"]
fn the_tutorial_runs_as_written() {
    assert!(binaries::example("config").exists());
    follow("docs/tutorial.md");
}

/// Runs a page in the test's own folder, with the programs of this build. Its first command starts the cluster.
fn follow(path: &str) {
    let folder = Folder::new().unwrap();
    let programs = binaries::kvd().parent().unwrap().display().to_string();
    let data = folder.join("holdfast").display().to_string();
    let mut page = Page::read(path);
    page.text = page
        .text
        .replace("/tmp/holdfast", &data)
        .replace("$PWD/target/debug", &programs);
    let transcript = Transcript::of(&page);
    let (start, steps) = transcript.steps.split_first().unwrap();
    let _cluster = start_cluster(&folder, &start.text);

    let output = run_in_one_shell(&folder, steps);
    let outputs: Vec<&str> = output.split(&format!("\n{END}\n")).collect();
    assert_eq!(outputs.len(), steps.len() + 1, "{output}");
    for (step, printed) in steps.iter().zip(outputs) {
        if let Action::Type(shown) = &step.action {
            assert!(
                shows(shown, printed),
                "`{}` prints:\n{printed}\nand not:\n{}",
                step.text,
                shown.join("\n")
            );
        }
    }
}

fn start_cluster(folder: &Folder, command: &str) -> Process {
    let log = folder.join("dev.log");
    let mut start = Command::new(binaries::kvd());
    start.args(command.split(' ').skip(1));
    // Other tests may use the default ports.
    start.args(["--base-port", "0"]);
    let process = Process::spawn(&mut start, &log).unwrap();
    let deadline = Instant::now() + START;
    loop {
        let printed = fs::read_to_string(&log).unwrap_or_default();
        if printed.contains("is up") {
            return process;
        }
        assert!(Instant::now() < deadline, "no cluster: {printed}");
        thread::sleep(Duration::from_millis(50));
    }
}

/// Returns the output, with the line `END` after each step. Stops at the first step that fails.
fn run_in_one_shell(folder: &Folder, steps: &[Step]) -> String {
    let mut script = PRELUDE.to_owned();
    for step in steps {
        let command = match step.text.as_str() {
            // On a busy machine no node may answer in time.
            "kvctl status" => "eventually kvctl status",
            command => command,
        };
        script.push_str(&format!("{command}\nprintf '\\n{END}\\n'\n"));
    }
    let mut shell = Command::new("bash");
    shell
        .args(["-c", &script])
        .current_dir(folder.path())
        .stdin(Stdio::null());
    String::from_utf8(shell.output().unwrap().stdout).unwrap()
}

const PRELUDE: &str = r#"
    exec 2>&1
    set -e
    trap 'echo "last command: $BASH_COMMAND"; jobs -p | xargs -r kill -9' EXIT
    eventually() {
        local output deadline=$((SECONDS + 60))
        until output=$("$@" 2>&1); do
            ((SECONDS < deadline)) || { echo "$*: $output"; return 1; }
            sleep 0.1
        done
        echo "$output"
    }
"#;
const END: &str = "-- end of the output --";
const START: Duration = Duration::from_secs(60);
