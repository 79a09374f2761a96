//! What each address may take of the console's connections.
//!
//! Without a session, a connection serves one request. So the rate of connections also limits those requests.

use std::{
    collections::HashMap,
    net::{IpAddr, Ipv6Addr},
    sync::Arc,
    time::{Duration, Instant},
};

#[derive(Default)]
pub(super) struct Limits(HashMap<IpAddr, Usage>);

/// Counts as an open connection until it is dropped.
pub(super) struct Admission {
    /// The address has exceeded its rate. It gets a page that says so, unless it has a session.
    pub(super) is_too_fast: bool,
    _open: Arc<()>,
}

struct Usage {
    /// Each connection moves this time on by [`INTERVAL`].
    paid_at: Instant,
    open: Arc<()>,
}

impl Limits {
    /// `None` if the connection is not worth a handshake.
    pub(super) fn admit(&mut self, address: IpAddr, now: Instant) -> Option<Admission> {
        if self.0.len() >= MAX_ADDRESSES {
            // Forgetting rates is better than refusing everybody else.
            self.0.retain(|_, usage| usage.connections() > 0);
        }
        let usage = self.0.entry(network(address)).or_insert_with(|| Usage {
            paid_at: now,
            open: Arc::default(),
        });
        let debt = usage.paid_at.saturating_duration_since(now);
        if debt >= INTERVAL * 2 * BURST || usage.connections() >= MAX_CONNECTIONS {
            return None;
        }
        usage.paid_at = now + debt + INTERVAL;
        Some(Admission {
            is_too_fast: debt >= INTERVAL * BURST,
            _open: Arc::clone(&usage.open),
        })
    }
}

impl Usage {
    fn connections(&self) -> usize {
        Arc::strong_count(&self.open) - 1
    }
}

/// One machine has a whole /64 network of IPv6.
fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address => address,
    }
}

const INTERVAL: Duration = Duration::from_millis(100);
const BURST: u32 = 200;
const MAX_CONNECTIONS: usize = 128;
const MAX_ADDRESSES: usize = 10_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_warned_then_dropped_and_recovers() {
        let (mut limits, now) = (Limits::default(), Instant::now());
        let mut admit = |address: &str, at| {
            let admission = limits.admit(address.parse().unwrap(), at);
            admission.map(|admission| admission.is_too_fast)
        };
        for index in 0..2 * BURST {
            let address = format!("2001:db8::{index:x}");
            assert_eq!(admit(&address, now), Some(index >= BURST));
        }
        assert_eq!(admit("2001:db8::1", now), None);
        assert_eq!(admit("2001:db8:1::1", now), Some(false));
        assert_eq!(admit("2001:db8::1", now + INTERVAL * 201), Some(false));
    }

    #[test]
    fn open_connections_stay_counted_among_any_number_of_addresses() {
        let (mut limits, now) = (Limits::default(), Instant::now());
        let address = |number: usize| IpAddr::from((number as u32).to_be_bytes());
        let mut open = Vec::from_iter((0..MAX_CONNECTIONS).map(|_| limits.admit(address(0), now)));
        for number in 1..3 * MAX_ADDRESSES {
            assert!(limits.admit(address(number), now).is_some());
        }
        assert!(limits.0.len() <= MAX_ADDRESSES);
        assert!(limits.admit(address(0), now).is_none());
        open.pop();
        assert!(limits.admit(address(0), now).is_some());
    }
}
