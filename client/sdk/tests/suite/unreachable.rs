//! What errors say when no server responds.

use std::{collections::BTreeMap, time::Duration};

use holdfast_client::{ConnectError, LockError, ReadError, WatchError, WriteError};

use crate::fake::{Behavior, Cluster};

#[tokio::test]
async fn a_failed_start_names_each_address_with_its_cause() {
    let mut cluster = Cluster::start(3);
    cluster.nodes[0].kill();
    cluster.nodes[1].set_behavior(Behavior::NoQuorum);
    cluster.nodes[2].kill();
    let error = failed_start(&cluster, Duration::from_secs(2)).await;
    for expected in [
        "channel-0: ",
        "refused",
        "channel-1: no leader",
        "channel-2: ",
    ] {
        assert!(error.contains(expected), "{error}");
    }
}

#[tokio::test]
async fn a_failed_start_names_a_silent_address() {
    let cluster = Cluster::start(1);
    cluster.set_all(Behavior::Frozen);
    for timeout in [0, 100].map(Duration::from_millis) {
        let error = failed_start(&cluster, timeout).await;
        assert!(error.contains("channel-0: no response"), "{error}");
    }
}

#[test]
fn a_message_names_a_wait_only_if_there_was_one() {
    let times = (0..12).map(|exponent| Duration::from_nanos(10_u64.pow(exponent)));
    for waited in times.chain([Duration::ZERO]) {
        let last = String::new;
        let messages = [
            ConnectError::NoAgent {
                waited,
                last: last(),
            }
            .to_string(),
            ConnectError::Unreachable {
                waited,
                last: last(),
            }
            .to_string(),
            ReadError::Unreachable {
                waited,
                last: last(),
            }
            .to_string(),
            WriteError::Unreachable {
                waited,
                last: last(),
            }
            .to_string(),
            WriteError::Unknown {
                waited,
                last: last(),
            }
            .to_string(),
            WatchError::Unreachable {
                waited,
                last: last(),
            }
            .to_string(),
            LockError::Held {
                waited,
                name: "job".to_owned(),
            }
            .to_string(),
        ];
        for message in messages {
            let names_time = message.contains(char::is_numeric);
            assert_eq!(names_time, waited.as_millis() > 0, "{message}");
        }
    }
}

async fn failed_start(cluster: &Cluster, timeout: Duration) -> String {
    let client = cluster.client(|options| options.request_timeout = timeout);
    let config = client.config::<BTreeMap<String, String>>("shop/");
    config.open().await.unwrap_err().to_string()
}
