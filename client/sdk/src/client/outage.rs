//! When a start that has a cache stops waiting for servers.

use std::time::Duration;

use tokio::time::Instant;

use super::Client;
use crate::{ReadError, transport::node::Needs};

/// A period in which starts have waited, and no node has responded.
#[derive(Clone, Copy)]
pub(super) struct Outage {
    began: Instant,
    last_seen: Instant,
}

impl Client {
    /// Returns when every node refuses the connection, or none has responded for `wait`. Starts that follow each other share
    /// that time. Never returns once a node responds.
    pub(crate) async fn until_no_server(&self, wait: Duration) -> ReadError {
        let asked = Instant::now();
        let began = self.ongoing_outage().map_or(asked, |outage| outage.began);
        let last = loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            if self.has_response_since(began) {
                return std::future::pending().await;
            }
            let last_seen = Instant::now();
            *self.inner.outage.lock() = Some(Outage { began, last_seen });
            if self.nodes().all_refuse_since(asked.into_std()) {
                let addresses = self.endpoints().join(", ");
                break format!("{addresses}: every node refuses the connection");
            }
            if began.elapsed() >= wait {
                break self.nodes().unavailable_reason(began.into_std());
            }
        };
        let waited = began.elapsed();
        ReadError::Unreachable { waited, last }
    }

    fn ongoing_outage(&self) -> Option<Outage> {
        let outage = *self.inner.outage.lock();
        outage.filter(|it| it.last_seen.elapsed() < MAX_GAP && !self.has_response_since(it.began))
    }

    fn has_response_since(&self, then: Instant) -> bool {
        let nodes = self.nodes();
        let all = nodes.all();
        all.iter()
            .any(|node| nodes.responded_since(node, Needs::Node, then.into_std()))
    }
}

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// After a longer pause between two starts, the servers get their full time again.
const MAX_GAP: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use tonic::transport::Endpoint;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn starts_that_follow_each_other_wait_once() {
        let unused = Endpoint::from_static("http://127.0.0.1:1").connect_lazy();
        let client = Client::from_channel(unused, "test");
        let seconds_waited = async |limit| {
            let began = Instant::now();
            client.until_no_server(Duration::from_secs(limit)).await;
            began.elapsed().as_secs_f64().round() as u64
        };
        assert_eq!(seconds_waited(5).await, 5);
        assert_eq!(seconds_waited(5).await, 0);
        assert_eq!(seconds_waited(8).await, 3);
        tokio::time::sleep(MAX_GAP).await;
        assert_eq!(seconds_waited(5).await, 5);
    }
}
