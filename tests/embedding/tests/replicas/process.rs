//! A program in a process of its own: an ignored test of this suite, which exchanges lines of JSON with its parent.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, BufRead as _, BufReader, Write as _},
    path::Path,
    process::{self, Child, ChildStdout, Command, Stdio},
    sync::{Arc, Mutex},
    thread::{self, JoinHandle},
};

use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::sync::{mpsc, oneshot};

/// Dropping it sends SIGKILL.
pub(crate) struct Process<Reply> {
    child: Child,
    reader: Option<JoinHandle<()>>,
    /// `None` when the process has ended.
    waiting: Arc<Mutex<Option<Waiting<Reply>>>>,
    next_id: u64,
}

type Waiting<Reply> = BTreeMap<u64, oneshot::Sender<Reply>>;

#[derive(Serialize, Deserialize)]
pub(crate) struct Input<Request> {
    pub(crate) id: u64,
    pub(crate) request: Request,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Output<Reply, Event> {
    Reply(u64, Reply),
    Event(Event),
}

impl<Reply: DeserializeOwned + Send + 'static> Process<Reply> {
    /// `on_event` gets all events, until the process is dropped.
    pub(crate) fn launch<Event: DeserializeOwned>(
        test: &str,
        log: &Path,
        on_event: impl Fn(Event) + Send + 'static,
    ) -> Self {
        Self::launch_with(test, &[], log, on_event)
    }

    /// Like [`Process::launch`], with more environment variables.
    pub(crate) fn launch_with<Event: DeserializeOwned>(
        test: &str,
        environment: &[(&str, String)],
        log: &Path,
        on_event: impl Fn(Event) + Send + 'static,
    ) -> Self {
        let mut child = Command::new(std::env::current_exe().unwrap())
            .args([test, "--exact", "--ignored", "--nocapture"])
            .envs(environment.iter().cloned())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(File::options().create(true).append(true).open(log).unwrap())
            .spawn()
            .unwrap();
        let waiting = Arc::new(Mutex::new(Some(Waiting::new())));
        let stdout = child.stdout.take().unwrap();
        let shared = Arc::clone(&waiting);
        let reader = Some(thread::spawn(move || {
            read_outputs(stdout, &shared, on_event)
        }));
        Self {
            child,
            reader,
            waiting,
            next_id: 0,
        }
    }

    /// Sends the request at once. The receiver fails if the process ends without a reply.
    pub(crate) fn ask(&mut self, request: impl Serialize) -> oneshot::Receiver<Reply> {
        let (sender, receiver) = oneshot::channel();
        let id = self.next_id;
        self.next_id += 1;
        if let Some(waiting) = &mut *self.waiting.lock().unwrap() {
            waiting.insert(id, sender);
        }
        let line = serde_json::to_string(&Input { id, request }).unwrap();
        drop(writeln!(self.child.stdin.as_mut().unwrap(), "{line}"));
        receiver
    }

    pub(crate) fn id(&self) -> u32 {
        self.child.id()
    }

    /// `None` while it runs.
    pub(crate) fn exit_status(&mut self) -> Option<process::ExitStatus> {
        self.child.try_wait().unwrap()
    }
}

impl<Reply> Drop for Process<Reply> {
    fn drop(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
        drop(self.reader.take().map(JoinHandle::join));
    }
}

fn read_outputs<Reply: DeserializeOwned, Event: DeserializeOwned>(
    stdout: ChildStdout,
    waiting: &Mutex<Option<Waiting<Reply>>>,
    on_event: impl Fn(Event),
) {
    for line in BufReader::new(stdout).lines().map_while(Result::ok) {
        // A kill can cut off the last line.
        match line
            .split_once(MARK)
            .and_then(|(_, json)| serde_json::from_str(json).ok())
        {
            Some(Output::Reply(id, reply)) => {
                let sender = waiting.lock().unwrap().as_mut().unwrap().remove(&id);
                drop(sender.unwrap().send(reply));
            }
            Some(Output::Event(event)) => on_event(event),
            None => {}
        }
    }
    *waiting.lock().unwrap() = None;
}

pub(crate) fn print_end_of_log(path: &Path) {
    let log = fs::read_to_string(path).unwrap_or_default();
    let mut lines: Vec<_> = log.lines().collect();
    lines.dedup();
    let last = &lines[lines.len().saturating_sub(LOG_LINES)..];
    println!("the end of {}:\n{}", path.display(), last.join("\n"));
}

/// For the child.
pub(crate) fn start_log() {
    let filter = std::env::var("RUST_LOG").unwrap_or_else(|_| "holdfast=info".to_owned());
    let log = tracing_subscriber::fmt().with_env_filter(filter);
    log.with_ansi(false).with_writer(io::stderr).init();
}

/// For the child. Ends the process when the test has ended.
pub(crate) fn read_inputs<Request: DeserializeOwned + Send + 'static>()
-> mpsc::UnboundedReceiver<Input<Request>> {
    let (sender, receiver) = mpsc::unbounded_channel();
    thread::spawn(move || {
        for line in io::stdin().lines().map_while(Result::ok) {
            drop(sender.send(serde_json::from_str(&line).unwrap()));
        }
        process::exit(0);
    });
    receiver
}

/// For the child.
pub(crate) fn send<Reply: Serialize, Event: Serialize>(output: &Output<Reply, Event>) {
    println!("{MARK}{}", serde_json::to_string(output).unwrap());
}

/// Begins each [`Output`], because the test runner writes to the same pipe.
const MARK: &str = "output: ";
const LOG_LINES: usize = 60;
