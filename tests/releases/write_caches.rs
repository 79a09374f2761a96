//! Writes three embedded replicas with saved forms and the caches of settings to a new folder. It is built as an example of a
//! release: see README.md.

use std::{collections::BTreeMap, env, error::Error, path::PathBuf, time::Duration};

use holdfast_server::{Embedded, client::Secret};
use serde_json::json;

#[derive(serde::Deserialize)]
struct Shop {
    limit: u32,
    password: Option<Secret<String>>,
    proxy: Option<String>,
    mirrors: BTreeMap<String, String>,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let folder = PathBuf::from(env::args().nth(1).ok_or("usage: write_caches FOLDER")?);
    let start = |index: usize| {
        Embedded::new(folder.join(index.to_string()))
            .listen(ADDRESSES[index])
            .cluster(SECRET, ADDRESSES)
            .recovery_secret(RECOVERY_SECRET)
            .start()
    };
    let (first, second, third) = tokio::try_join!(start(0), start(1), start(2))?;
    let client = first.client().with_timeout(TIMEOUT);

    // A prefix that has lost its last setting keeps a marker.
    client.put("flags/beta", true).await?;
    let flags = client.config::<BTreeMap<String, bool>>("flags/");
    let flags = flags.without_reports().open().await?;
    let mut form = flags.form().await?;
    form.settings = json!({});
    flags.save(&form, "no flags").await?;
    assert!(client.get("flags/_rollout@role:_none").await?.is_some());

    // Without reports, only the caches know the last good state.
    let shop = || {
        let builder = client.config::<Shop>("shop/").reveal("test");
        let defaults = json!({"proxy": "proxy.example"});
        builder.defaults(defaults).without_reports()
    };
    client.put("shop/limit", 1).await?;
    client.put("shop/mirrors/north", "north.example").await?;
    let in_replica = shop().open().await?;
    let in_own_folder = shop().cache(folder.join("cache")).open().await?;
    let mut form = in_replica.form().await?;
    form.settings = json!({"limit": 2, "password": "hunter2", "proxy": null, "mirrors": {}});
    let saved = in_replica.save(&form, "with markers").await?;
    assert!(in_own_folder.wait_for(saved.revision, TIMEOUT).await);
    for marker in ["shop/proxy/_@role:_empty", "shop/mirrors/_@role:_empty"] {
        assert!(client.get(marker).await?.is_some());
    }

    let rejected = client.put("shop/limit", "many").await?;
    for config in [&in_replica, &in_own_folder] {
        assert!(config.wait_for(rejected.revision.get(), TIMEOUT).await);
        assert!(config.status().rejected.is_some());
        let shop = config.load();
        assert!(shop.limit == 2 && shop.password.is_some());
        assert!(shop.proxy.is_none() && shop.mirrors.is_empty());
    }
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
