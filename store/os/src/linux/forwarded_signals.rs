//! The signals that are forwarded to a [wrapped command](super::WrappedCommand).

use std::{future::poll_fn, io, task::Poll};

use nix::libc::SI_KERNEL;
use rustix::process::Signal;
use signal_hook::iterator::{SignalsInfo, exfiltrator::WithRawSiginfo};
use tokio::signal::unix::{self, SignalKind};

/// Receives the forwarded signals.
pub struct ForwardedSignals {
    /// Knows who has sent a signal, as soon as it has arrived.
    arrivals: SignalsInfo<WithRawSiginfo>,
    /// They only wake the task, which may be after the signal has ended the command.
    wakers: Vec<unix::Signal>,
}

impl ForwardedSignals {
    /// Installs the handlers, so that the signals no longer end this process. Signals that were ignored at the
    /// start, as under `nohup`, stay ignored, also by the command.
    pub fn listen() -> io::Result<Self> {
        let ignored = ignored();
        let numbers = FORWARDED.into_iter().map(Signal::as_raw);
        let handled = numbers.filter(|number| ignored & (1 << (number - 1)) == 0);
        let arrivals = SignalsInfo::new(handled.clone())?;
        let wakers = handled.map(|number| unix::signal(SignalKind::from_raw(number)));
        Ok(Self {
            arrivals,
            wakers: wakers.collect::<io::Result<_>>()?,
        })
    }

    /// Waits for the next signal. Also returns whether the terminal has sent it, and so the command has it already.
    pub async fn next(&mut self) -> (Signal, bool) {
        let arrival = poll_fn(|context| {
            for waker in &mut self.wakers {
                while let Poll::Ready(Some(())) = waker.poll_recv(context) {}
            }
            self.arrivals
                .pending()
                .next()
                .map_or(Poll::Pending, Poll::Ready)
        })
        .await;
        let signal = Signal::from_named_raw(arrival.si_signo).expect("it is a forwarded one");
        (
            signal,
            arrival.si_code == SI_KERNEL && SENT_BY_TERMINAL.contains(&signal),
        )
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

/// A terminal sends these to its whole foreground group.
const SENT_BY_TERMINAL: [Signal; 3] = [Signal::INT, Signal::QUIT, Signal::WINCH];
const FORWARDED: [Signal; 8] = [
    Signal::TERM,
    Signal::INT,
    Signal::HUP,
    Signal::USR1,
    Signal::USR2,
    Signal::QUIT,
    Signal::WINCH,
    Signal::ALARM,
];
