//! The memory of an agent that manages files for two services, with a socket and an HTTP port.

use std::time::Duration;

use holdfast_tests::harness::{Agent, Cluster, http, ports, wait};

use crate::report::{self, megabytes};

/// Resident memory of an idle agent.
pub(crate) async fn measure() -> anyhow::Result<()> {
    let cluster = Cluster::start().await?;
    let client = cluster.client().await?;
    for number in 0..KEYS {
        let service = ["web", "billing"][number % 2];
        let key = format!("{service}/setting_{number:03}");
        client.put(key.as_str(), "x".repeat(64)).await?;
    }
    let listen = format!("127.0.0.1:{}", ports::free::<1>()[0]);
    let mut agent = Agent::new(&cluster, "agent", &SETTINGS.replace("LISTEN", &listen))?;
    agent.start()?;
    wait::until("both sets to be installed", TIMEOUT, || async {
        let page = http::page(&listen, "/readyz").await.ok()?;
        page.contains("200 OK").then_some(())
    })
    .await?;
    // A fixed time, because an idle agent still checks for changes.
    tokio::time::sleep(Duration::from_secs(10)).await;
    let idle = megabytes(agent.process().resident_bytes()?);
    report::add(
        "memory of an idle `kvagent` with two sets of files, a socket and HTTP",
        idle,
        "MB",
    );
    Ok(())
}

const KEYS: usize = 200;
const TIMEOUT: Duration = Duration::from_secs(30);
const SETTINGS: &str = r#"
[http]
listen = "LISTEN"
[socket]
path = "agent.sock"
[[socket.allow]]
user = 0
prefixes = ["web/", "billing/"]
[[set]]
name = "web"
folder = "web"
prefixes = ["web/"]
[[set.file]]
path = "web.env"
format = "env"
[[set]]
name = "billing"
folder = "billing"
prefixes = ["billing/"]
[[set.file]]
path = "billing.json"
format = "json"
"#;
