//! `null` in an imported file, as services, exports and the agent see it.

use std::fs;

use holdfast_tests::{
    harness::{Cluster, binaries, program::run},
    operator::Operator,
    recovery,
};
use serde::Deserialize;
use serde_json::json;

use super::{environment, import};

#[derive(Debug, PartialEq, Deserialize)]
struct Shop {
    days: Option<u32>,
    port: u16,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn null_is_none_and_breaks_no_reader() {
    let cluster = Cluster::of(1).await.unwrap();
    let (operator, client) = (Operator::of(&cluster), cluster.client().await.unwrap());
    let read = async || {
        let config = client
            .config::<Shop>("f/")
            .defaults(json!({"days": 30, "port": 80}));
        let shop = config.open().await.unwrap().load_full();
        (shop.days, shop.port)
    };
    let (full, empty) = (
        "days: 7\nname: a\nport: 81\n",
        "days: null\nname: a\nport: null\n",
    );
    import(&cluster, "a.yaml", full, &[]).await.success();
    let imported = import(&cluster, "a.yaml", empty, &[]).await;
    assert!(!imported.stderr.contains("warning"), "{imported:?}");
    imported.success();
    assert_eq!(read().await, (None, 80));
    let explained = operator.run("explain f/days").await;
    assert!(explained.stderr.contains("is null"), "{explained:?}");

    assert_eq!(operator.ok("export f --format yaml").await, empty);
    let exported = operator.ok("export f --format json").await;
    let again = import(&cluster, "a.json", &exported, &["--sync"]).await;
    assert!(again.stderr.contains("nothing to write"), "{again:?}");
    let toml = operator.run("export f --format toml").await;
    assert!(toml.stderr.contains("have null: days, port"), "{toml:?}");
    assert_eq!(toml.success(), "name = \"a\"\n");

    let settings = cluster.folder().join("agent.toml");
    let set = "[[set]]\nname = 's'\nfolder = 's'\nprefixes = ['f/']\n\
               file = [{ path = 'yaml', format = 'yaml' }, { path = 'toml', format = 'toml' }]\n";
    fs::write(
        &settings,
        format!("context = {:?}\nstate = 'state'\n{set}", operator.context),
    )
    .unwrap();
    let mut agent = tokio::process::Command::new(binaries::kvagent());
    run(agent.args(["render", "--once", "--config"]).arg(settings))
        .await
        .success();
    let file = |name| fs::read_to_string(cluster.folder().join("s/current").join(name)).unwrap();
    assert_eq!([file("yaml"), file("toml")], [empty, "name = \"a\"\n"]);
    let names = environment(&operator.context).await;
    assert!(
        !names.lines().any(|line| line.starts_with("days")),
        "{names}"
    );

    import(&cluster, "a.yaml", full, &["--sync"])
        .await
        .success();
    assert_eq!(read().await, (Some(7), 81));
    assert_eq!(operator.json("list f/").await["count"], 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_secret_outlasts_null_and_is_named() {
    let cluster = Cluster::of(1).await.unwrap();
    let operator = Operator::of(&cluster);
    let shares = cluster.folder().join("shares");
    recovery::set_up(&operator.context, &shares).await.unwrap();
    operator.ok("secret generate f/db/password").await;
    for file in ["db:\n  password:\n", "db:\n"] {
        let imported = import(&cluster, "a.yaml", file, &[]).await;
        let warning = "secrets stay as they are: f/db/password";
        assert!(imported.stderr.contains(warning), "{imported:?}");
        imported.success();
        assert!(
            operator
                .ok("secret list f/")
                .await
                .contains("f/db/password")
        );
    }
}
