//! The signals that are forwarded to a [wrapped command](super::WrappedCommand).

use std::{io, thread};

use nix::libc::SI_KERNEL;
use rustix::process::Signal;
use signal_hook::iterator::{SignalsInfo, exfiltrator::WithRawSiginfo};
use tokio::sync::mpsc;

/// Receives the forwarded signals.
pub struct ForwardedSignals(mpsc::UnboundedReceiver<(Signal, bool)>);

impl ForwardedSignals {
    /// Installs the handlers, so that the signals no longer end this process. Signals that were ignored at the
    /// start, as under `nohup`, stay ignored, also by the command.
    pub fn listen() -> io::Result<Self> {
        let ignored = ignored();
        let numbers = FORWARDED.into_iter().map(Signal::as_raw);
        let handled = numbers.filter(|number| ignored & (1 << (number - 1)) == 0);
        let mut arrivals = SignalsInfo::<WithRawSiginfo>::new(handled)?;
        let (sender, receiver) = mpsc::unbounded_channel();
        thread::Builder::new().spawn(move || {
            for arrival in arrivals.forever() {
                let signal =
                    Signal::from_named_raw(arrival.si_signo).expect("it is a forwarded one");
                // After a hangup, the kernel signals only the leader of the session.
                let is_from_terminal = arrival.si_code == SI_KERNEL && signal != Signal::HUP;
                // Fails only while this process ends.
                let _ = sender.send((signal, is_from_terminal));
            }
        })?;
        Ok(Self(receiver))
    }

    /// Waits for the next signal. Also returns whether the terminal has sent it, and so the command has it already.
    pub async fn next(&mut self) -> (Signal, bool) {
        self.0.recv().await.expect("the thread never ends")
    }

    /// Waits for the next signal that asks to stop.
    pub async fn next_stop(&mut self) -> Signal {
        loop {
            let (signal, _) = self.next().await;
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
