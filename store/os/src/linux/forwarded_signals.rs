//! The signals that are forwarded to a [wrapped command](super::WrappedCommand).

use std::{future::poll_fn, io, task::Poll};

use rustix::process::Signal;
use tokio::signal::unix::{self, SignalKind};

/// Receives the forwarded signals.
pub struct ForwardedSignals(Vec<(Signal, unix::Signal)>);

impl ForwardedSignals {
    /// Installs the handlers, so that the signals no longer end this process. Signals that were ignored at the
    /// start, as under `nohup`, stay ignored, also by the command.
    pub fn listen() -> io::Result<Self> {
        let ignored = ignored();
        let handled = FORWARDED
            .into_iter()
            .filter(|signal| ignored & (1 << (signal.as_raw() - 1)) == 0)
            .map(|signal| {
                let stream = unix::signal(SignalKind::from_raw(signal.as_raw()))?;
                Ok((signal, stream))
            });
        Ok(Self(handled.collect::<io::Result<_>>()?))
    }

    /// Waits for the next signal.
    pub async fn next(&mut self) -> Signal {
        poll_fn(|context| {
            for (signal, stream) in &mut self.0 {
                if stream.poll_recv(context).is_ready() {
                    return Poll::Ready(*signal);
                }
            }
            Poll::Pending
        })
        .await
    }

    /// Waits for the next signal that asks to stop.
    pub async fn next_stop(&mut self) -> Signal {
        loop {
            let signal = self.next().await;
            if is_stop_request(signal) {
                return signal;
            }
        }
    }
}

/// Whether service managers and users send the signal to stop a process.
pub fn is_stop_request(signal: Signal) -> bool {
    [Signal::TERM, Signal::INT, Signal::QUIT].contains(&signal)
}

/// The signals that this process ignores, one bit each.
fn ignored() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status
        .lines()
        .find_map(|line| line.strip_prefix("SigIgn:"))
        .and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    mask.unwrap_or_default()
}

const FORWARDED: [Signal; 7] = [
    Signal::TERM,
    Signal::INT,
    Signal::HUP,
    Signal::USR1,
    Signal::USR2,
    Signal::QUIT,
    Signal::WINCH,
];
