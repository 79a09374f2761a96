//! Clients whose context names only the first node find the others while it is down.

use std::{fs, path::PathBuf};

use holdfast_client::{Client, ClientOptions, Context};
use holdfast_tests::harness::{Agent, Cluster, program::kvctl};

use super::{TIMEOUT, put, until};

/// A copy of the context in a folder of its own.
fn copied_context(cluster: &Cluster, name: &str) -> PathBuf {
    let folder = cluster.folder().join(name);
    fs::create_dir(&folder).unwrap();
    for file in ["admin.toml", "admin.crt", "admin.key", "ca.crt"] {
        fs::copy(
            cluster.context_file().with_file_name(file),
            folder.join(file),
        )
        .unwrap();
    }
    folder.join("admin.toml")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_remember_the_members() {
    let mut cluster = Cluster::start().await.unwrap();
    let client = cluster.client().await.unwrap();
    let [operator, service] = ["operator", "service"].map(|name| copied_context(&cluster, name));
    kvctl(&operator, &["put", "a/key", "old"]).await.success();

    let set = |prefix: &str| {
        format!(
            "[[set]]\nname = 's'\nfolder = 's'\nprefixes = ['{prefix}']\n[[set.file]]\npath = 'env'\nformat = 'env'"
        )
    };
    let mut agent = Agent::new(&cluster, "agent", "").unwrap();
    agent.set(&service, &set("a/")).unwrap();
    agent.start().unwrap();
    let members = format!("state/members-{}", client.cluster_name());
    until("the agent knows the members", || {
        agent.read(&members).lines().count() == 3
    })
    .await;
    agent.kill();

    let cache = cluster.folder().join("cache");
    let lazy =
        || Client::lazy(&Context::load(&service).unwrap(), ClientOptions::default()).unwrap();
    let first = lazy();
    let kept = first.kept_mirror("a/", &cache).open().await.unwrap();
    until("the service knows the members", || {
        first.endpoints().len() == 3
    })
    .await;
    let revision = put(&client, &[("a/key", "cached")]).await;
    until("the cache is written", || {
        kept.cache_status().revision >= revision
    })
    .await;
    drop(kept);

    cluster.freeze(0);
    kvctl(&operator, &["put", "b/key", "new"]).await.success();
    cluster.kill(0);
    // No client has ever saved anything for the context in the node's folder.
    for context in [&cluster.context_file(), &operator] {
        kvctl(context, &["put", "b/key", "new"]).await.success();
        kvctl(context, &["status"]).await.success();
        assert_eq!(
            Context::load(context).unwrap().endpoints,
            [cluster.address(0)]
        );
    }
    let explicit = [
        "--timeout",
        "1s",
        "context",
        "refresh",
        "--endpoint",
        cluster.address(0),
    ];
    kvctl(&operator, &explicit).await.fails(4, &[]);

    // With another prefix, so that no cache helps.
    agent.set(&service, &set("b/")).unwrap();
    agent.start().unwrap();
    until("the agent has new values", || {
        agent.read("s/current/env").contains("new")
    })
    .await;
    let revision = put(&client, &[("a/key", "new")]).await;
    let kept = lazy().kept_mirror("a/", &cache).open().await.unwrap();
    assert!(kept.mirror().wait_for(revision, TIMEOUT).await);
}
