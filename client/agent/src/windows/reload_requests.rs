//! Takes the place of `reload::requests`. A reload is requested from the service manager, and its result is in the log.

use std::{io, process::ExitCode};

use holdfast_os::ReloadSignal;

use crate::error::{CommandError, Exit};

pub(super) struct Requests(ReloadSignal);

pub(super) struct Request;

/// `kvagent reload`.
pub(crate) async fn request() -> Result<ExitCode, CommandError> {
    let why = "this is not available on Windows; use `sc control kvagent paramchange`, or `kvagent install`";
    Err(CommandError::new(Exit::Usage, why))
}

impl Requests {
    pub(super) fn listen() -> io::Result<Self> {
        ReloadSignal::listen().map(Self)
    }

    pub(super) async fn next(&mut self) -> Request {
        self.0.received().await;
        Request
    }
}

impl Request {
    pub(super) async fn answer(self, _refusal: Option<CommandError>) {}
}
