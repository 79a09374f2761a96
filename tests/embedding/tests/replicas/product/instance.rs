//! A process of the product. Dropping it sends SIGKILL.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{BufRead as _, BufReader, Write as _},
    path::Path,
    process::{Child, ChildStdout, Command, Stdio},
    sync::{Arc, Mutex},
    thread::{self, JoinHandle},
};

use tokio::sync::oneshot;

use super::protocol::{Arguments, Event, Input, MARK, Output, Reply, Request};
use crate::site::{TIMEOUT, until};

pub(super) struct Instance {
    process: Child,
    reader: Option<JoinHandle<()>>,
    /// `None` when the process has ended.
    waiting: Arc<Mutex<Option<Waiting>>>,
    next_id: u64,
}

type Waiting = BTreeMap<u64, oneshot::Sender<Reply>>;

/// A reply that has not been read yet.
pub(super) struct Pending(oneshot::Receiver<Reply>);

impl Instance {
    /// Does not wait for the start. `on_event` gets all events, until the instance is dropped.
    pub(super) fn launch(
        arguments: Arguments,
        log: &Path,
        on_event: impl Fn(Event) + Send + 'static,
    ) -> (Self, Pending) {
        let mut process = Command::new(std::env::current_exe().unwrap())
            .args([
                "product::program::run_product",
                "--exact",
                "--ignored",
                "--nocapture",
            ])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(File::options().create(true).append(true).open(log).unwrap())
            .spawn()
            .unwrap();
        let waiting = Arc::new(Mutex::new(Some(Waiting::new())));
        let stdout = process.stdout.take().unwrap();
        let shared = Arc::clone(&waiting);
        let reader = Some(thread::spawn(move || {
            read_outputs(stdout, &shared, on_event)
        }));
        let mut instance = Self {
            process,
            reader,
            waiting,
            next_id: 0,
        };
        let start = instance.ask(Request::Start(arguments));
        (instance, start)
    }

    /// Sends the request at once. The instance works on several requests at a time.
    pub(super) fn ask(&mut self, request: Request) -> Pending {
        let (sender, receiver) = oneshot::channel();
        let id = self.next_id;
        self.next_id += 1;
        if let Some(waiting) = &mut *self.waiting.lock().unwrap() {
            waiting.insert(id, sender);
        }
        let line = serde_json::to_string(&Input { id, request }).unwrap();
        // If the process has ended, the reply says so.
        drop(writeln!(self.process.stdin.as_mut().unwrap(), "{line}"));
        Pending(receiver)
    }

    pub(super) fn has_ended(&mut self) -> bool {
        self.process.try_wait().unwrap().is_some()
    }

    pub(super) async fn stop(mut self) {
        self.ask(Request::Stop);
        until("the end of the process", async || self.has_ended()).await;
        assert!(self.process.wait().unwrap().success());
    }
}

impl Drop for Instance {
    fn drop(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
        drop(self.reader.take().map(JoinHandle::join));
    }
}

impl Pending {
    /// Panics if it is a fault.
    pub(super) async fn reply(self) -> Reply {
        let reply = tokio::time::timeout(TIMEOUT, self.0).await;
        match reply.expect("the instance does not reply") {
            Ok(Reply::Fault(error)) => panic!("{error}"),
            Ok(reply) => reply,
            Err(_) => Reply::Unknown,
        }
    }
}

fn read_outputs(stdout: ChildStdout, waiting: &Mutex<Option<Waiting>>, on_event: impl Fn(Event)) {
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
