//! A process of the product. Dropping it sends SIGKILL.

use std::path::Path;

use tokio::sync::oneshot;

use super::protocol::{Arguments, Event, Reply, Request};
use crate::{
    process::Process,
    site::{TIMEOUT, until},
};

pub(super) struct Instance(Process<Reply>);

/// A reply that has not been read yet.
pub(super) struct Pending(oneshot::Receiver<Reply>);

impl Instance {
    /// Does not wait for the start. `on_event` gets all events, until the instance is dropped.
    pub(super) fn launch(
        arguments: Arguments,
        environment: &[(&str, String)],
        log: &Path,
        on_event: impl Fn(Event) + Send + 'static,
    ) -> (Self, Pending) {
        let process =
            Process::launch_with("product::program::run_product", environment, log, on_event);
        let mut instance = Self(process);
        let start = instance.ask(Request::Start(arguments));
        (instance, start)
    }

    /// Sends the request at once. The instance works on several requests at a time.
    pub(super) fn ask(&mut self, request: Request) -> Pending {
        Pending(self.0.ask(request))
    }

    pub(super) fn id(&self) -> u32 {
        self.0.id()
    }

    pub(super) fn has_ended(&mut self) -> bool {
        self.0.exit_status().is_some()
    }

    pub(super) async fn stop(mut self) {
        self.ask(Request::Stop);
        until("the end of the process", async || self.has_ended()).await;
        assert!(self.0.exit_status().unwrap().success());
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
