//! What stands for signals: the events of a console, and the requests of the service manager.

use std::io;

use tokio::{
    signal::windows::{CtrlBreak, CtrlC, CtrlClose, ctrl_break, ctrl_c, ctrl_close},
    sync::watch,
};

use super::own_service::{RELOAD, STOP};

/// A reason to end a process, with its number on Linux.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Signal(i32);

/// While this exists, and afterwards, the events no longer end the process.
#[derive(Debug)]
pub struct StopSignals {
    console: (CtrlC, CtrlBreak, CtrlClose),
    service: watch::Receiver<()>,
}

/// `sc control NAME paramchange`, for a service.
#[derive(Debug)]
pub struct ReloadSignal(watch::Receiver<()>);

/// The requests to stop, for a [wrapped command](super::WrappedCommand).
pub struct ForwardedSignals(StopSignals);

impl Signal {
    /// An interruption.
    pub const INT: Self = Self(2);
    /// The process is killed.
    pub const KILL: Self = Self(9);
    /// The process is asked to stop.
    pub const TERM: Self = Self(15);

    /// Its number.
    pub fn as_raw(self) -> i32 {
        self.0
    }
}

impl StopSignals {
    /// Ctrl-C, Ctrl-Break, the end of the console, and a stop of this service.
    pub fn listen() -> io::Result<Self> {
        Ok(Self {
            console: (ctrl_c()?, ctrl_break()?, ctrl_close()?),
            service: STOP.subscribe(),
        })
    }

    /// Equals [`Self::listen`] on Windows.
    pub fn listen_in_terminal() -> io::Result<Self> {
        Self::listen()
    }

    /// Waits for the next one, and returns its name.
    pub async fn received(&mut self) -> &'static str {
        tokio::select! {
            _ = self.console.0.recv() => "Ctrl-C",
            _ = self.console.1.recv() => "Ctrl-Break",
            _ = self.console.2.recv() => "the end of the console",
            _ = self.service.changed() => "a stop of the service",
        }
    }
}

impl ReloadSignal {
    /// Never fails here.
    pub fn listen() -> io::Result<Self> {
        Ok(Self(RELOAD.subscribe()))
    }

    /// Waits for the next one.
    pub async fn received(&mut self) {
        // The sender is static.
        let _ = self.0.changed().await;
    }
}

impl ForwardedSignals {
    /// Installs the handlers.
    pub fn listen() -> io::Result<Self> {
        StopSignals::listen().map(Self)
    }

    /// Waits for the next request to stop. The command has a group of its own, so the console has never sent it there.
    pub async fn next(&mut self) -> (Signal, bool) {
        (self.next_stop().await, false)
    }

    /// Waits for the next request to stop.
    pub async fn next_stop(&mut self) -> Signal {
        self.0.received().await;
        Signal::TERM
    }
}

/// Every signal on Windows is a request to stop.
pub fn is_stop_request(_: Signal) -> bool {
    true
}
