//! Writes the content of `write_replicas.rs` with `Embedded::bootstrap`. It is built as an example of the release b953e546, which is
//! the last one with that call: see README.md.

use std::{env, error::Error, fs, path::PathBuf};

use holdfast_server::{Embedded, client::Role};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let folder = PathBuf::from(env::args().nth(1).ok_or("usage: write_bootstrap FOLDER")?);
    let start = |index: usize| {
        Embedded::new(folder.join(index.to_string()))
            .name(format!("n{index}"))
            .listen(ADDRESSES[index])
            // The highest address founds the cluster, which it never does with `Embedded::cluster`.
            .bootstrap(SECRET, ADDRESSES.into_iter().rev())
            .recovery_secret(RECOVERY_SECRET)
            .start()
    };
    let (first, second, third) = tokio::try_join!(start(0), start(1), start(2))?;

    let client = first.client();
    client.put("color", "green").await?;
    client.put("color", "red").await?;
    client
        .secrets()
        .put("password", "hunter2".to_owned())
        .await?;
    client.transit().create_if_absent(&"data".parse()?).await?;
    let key = client.transit().key("data".parse()?, "test").open().await?;
    client.put("card", key.encrypt(b"4711", b"").await?).await?;

    let members = loop {
        let members = client.cluster().member_list().await?.members;
        if members.iter().all(|member| member.role == Role::Voter) {
            break members;
        }
    };
    let mut identity = format!("{}\n", first.dir().configuration().cluster_id);
    for member in members {
        identity += &format!("{} {}\n", member.id, member.name);
    }
    fs::write(folder.join("identity"), identity)?;

    // Like a loss of power.
    drop(third);
    second.shutdown().await;
    first.shutdown().await;
    Ok(())
}

const ADDRESSES: [&str; 3] = ["127.0.0.42:7101", "127.0.0.42:7102", "127.0.0.42:7103"];
// Those of tests/embedding/tests/replicas/site.rs.
const SECRET: &str = "a secret of at least 32 characters, random in reality";
const RECOVERY_SECRET: &str = "# another secret of at least 32 characters";
