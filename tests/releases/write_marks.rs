//! Writes three embedded replicas and a cache with marked key versions to a new folder. It is built as an example of a release:
//! see README.md.

use std::{env, error::Error, fs, path::PathBuf, time::Duration};

use holdfast_server::{Embedded, client::transit::TransitName, node::Node};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let folder = PathBuf::from(env::args().nth(1).ok_or("usage: write_marks FOLDER")?);
    let start = |index: usize| {
        Embedded::new(folder.join(index.to_string()))
            .listen(ADDRESSES[index])
            .cluster(SECRET, ADDRESSES)
            .recovery_secret(RECOVERY_SECRET)
            .start()
    };
    // Without reports, so that the retirement does not wait for this client.
    let open = |node: &Node, name: &TransitName| {
        let loader = node.client().transit().key(name.clone(), "test");
        loader.cache(folder.join("cache")).without_reports().open()
    };
    let names: [TransitName; 2] = ["reported".parse()?, "unreported".parse()?];

    let (first, second, third) = tokio::try_join!(start(0), start(1), start(2))?;
    let transit = second.client().with_timeout(TIMEOUT).transit();
    for name in &names {
        transit.create(name, "").await?;
        open(&first, name).await?.encrypt(b"", b"").await?;
    }
    first.shutdown().await;
    for name in &names {
        transit.rotate(name, "").await?;
        transit.activate(name, "").await?;
        transit.retire(name, 1, "").await?;
    }
    second.shutdown().await;
    third.shutdown().await;

    // Alone, the first replica cannot know of the retirements.
    let first = start(0).await?;
    for name in &names {
        let ciphertext = open(&first, name).await?.encrypt(b"4711", b"").await?;
        fs::write(folder.join(name.to_string()), ciphertext)?;
    }
    first.shutdown().await;

    let (first, second, third) = tokio::try_join!(start(0), start(1), start(2))?;
    first.ready().await;
    let reported = open(&first, &names[0]).await?;
    let cluster = first.client().with_timeout(TIMEOUT).cluster();
    while !cluster
        .health()
        .await?
        .findings
        .iter()
        .any(|it| it.id == "key-lost")
    {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    drop(reported);
    for node in [third, second, first] {
        node.shutdown().await;
    }
    Ok(())
}

const TIMEOUT: Duration = Duration::from_secs(60);
const ADDRESSES: [&str; 3] = ["127.0.0.42:7101", "127.0.0.42:7102", "127.0.0.42:7103"];
// Those of tests/embedding/tests/replicas/site.rs.
const SECRET: &str = "a secret of at least 32 characters, random in reality";
const RECOVERY_SECRET: &str = "# another secret of at least 32 characters";
