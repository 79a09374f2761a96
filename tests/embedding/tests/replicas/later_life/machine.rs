//! A machine, on which each start of the program is a new process.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
    thread,
};

use serde::de::DeserializeOwned;

use super::program::{Place, Repair, Reply, Request, Status};
use crate::{
    process::{Process, print_end_of_log},
    site::{TIMEOUT, until},
};

pub(super) struct Machine {
    pub(super) place: Place,
    /// Each start calls it.
    pub(super) repair: Option<Repair>,
    process: Option<Process<Reply>>,
    /// The keys that its writers have reported, and that nobody has taken yet.
    acknowledged: Arc<Mutex<BTreeSet<String>>>,
}

impl Machine {
    pub(super) fn new(place: Place) -> Self {
        Self {
            place,
            repair: None,
            process: None,
            acknowledged: Arc::default(),
        }
    }

    /// Starts a process, which waits for its first request. Returns its id.
    pub(super) fn launch(&mut self) -> u32 {
        assert!(self.is_down());
        let acknowledged = Arc::clone(&self.acknowledged);
        let on_write = move |key: String| {
            acknowledged.lock().unwrap().insert(key);
        };
        let log = self.place.dir.with_extension("log");
        let process = Process::launch("later_life::program::run_replica", &log, on_write);
        self.process.insert(process).id()
    }

    /// Runs the whole start command. Returns whether a recovery has acted.
    pub(super) async fn start(&mut self) -> Result<bool, String> {
        self.launch();
        let has_recovered = self.call_repair().await?;
        self.start_replica().await?;
        Ok(has_recovered)
    }

    /// Starts the program if it is down. No recovery may act.
    pub(super) async fn run(&mut self) {
        if self.is_down() {
            let started = self.start().await;
            assert_eq!(started, Ok(false), "the start of {:?}", self.place);
        }
    }

    /// Returns whether a recovery has acted.
    pub(super) async fn call_repair(&mut self) -> Result<bool, String> {
        let Some(repair) = self.repair.clone() else {
            return Ok(false);
        };
        let request = Request::Repair(self.place.clone(), repair);
        self.try_ask(request).await
    }

    pub(super) async fn start_replica(&mut self) -> Result<(), String> {
        let request = Request::Start(self.place.clone());
        self.try_ask::<bool>(request).await.map(drop)
    }

    pub(super) fn kill(&mut self) {
        self.process = None;
    }

    pub(super) fn is_down(&self) -> bool {
        self.process.is_none()
    }

    pub(super) fn process_id(&self) -> u32 {
        self.process.as_ref().unwrap().id()
    }

    pub(super) async fn status(&mut self) -> Status {
        self.ask(Request::Status).await
    }

    pub(super) async fn ask<T: DeserializeOwned>(&mut self, request: Request) -> T {
        self.try_ask(request).await.unwrap()
    }

    /// An error is that of the program.
    async fn try_ask<T: DeserializeOwned>(&mut self, request: Request) -> Result<T, String> {
        let what = format!("{request:?} in {}", self.place.dir.display());
        let reply = self.process.as_mut().unwrap().ask(request);
        match tokio::time::timeout(TIMEOUT, reply).await {
            Ok(Ok(reply)) => Ok(serde_json::from_value(reply?).unwrap()),
            Ok(Err(_)) => panic!("the process has ended during {what}"),
            Err(_) => panic!("no reply to {what}"),
        }
    }

    /// Waits for two writes, because the first may have been under way.
    pub(super) async fn await_write(&self) {
        let count = || self.acknowledged.lock().unwrap().len();
        let before = count();
        let what = format!("a write in {}", self.place.dir.display());
        until(&what, async || count() >= before + 2).await;
    }

    pub(super) fn take_writes(&self) -> BTreeSet<String> {
        std::mem::take(&mut self.acknowledged.lock().unwrap())
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        self.kill();
        if thread::panicking() {
            print_end_of_log(&self.place.dir.with_extension("log"));
        }
    }
}
