//! Each command counts as a reader from its start to its end.

use holdfast_client::Client;
use holdfast_tests::{harness::binaries, operator::Operator};
use rustix::process::Signal;

use super::{SERVICE, Service, exec, greet};
use crate::certificates::cluster;

async fn instances(client: &Client) -> Vec<String> {
    let entries = client.fleet().list("").await.unwrap().entries;
    let mut names = Vec::from_iter(entries.into_iter().map(|entry| entry.instance));
    names.sort();
    names
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_with_one_name_count_separately_and_withdraw_only_their_own_reports() {
    let (cluster, client) = cluster().await;
    greet(&client, "hello").await;
    client.put("app/db/host", "db1").await.unwrap();
    let start = async |folder: &str| {
        let service = Service::start(&cluster, folder, SERVICE, &["--reveal", "--instance=shop"]);
        service.until_greeted(&["hello"]).await;
        service
    };
    let (mut first, mut second) = (start("first").await, start("second").await);
    assert_eq!(instances(&client).await, ["shop", "shop#2"]);

    // A command that starts again replaces the report of its killed run.
    first.signal(Signal::KILL);
    first.agent.wait(super::TIMEOUT).unwrap();
    let _first = start("again").await;
    second.signal(Signal::TERM);
    second.code();
    assert_eq!(instances(&client).await, ["shop"]);

    // A job finds itself listed, and its end spares a longer prefix with the same name.
    let (kvctl, context) = (binaries::kvctl(), cluster.context_file());
    let (kvctl, context) = (kvctl.to_str().unwrap(), context.to_str().unwrap());
    let list = [kvctl, "--context", context, "fleet", "app/greeting"];
    let job = exec(
        &cluster,
        &["--prefix=app", "--reveal", "--instance=shop"],
        &list,
    )
    .await;
    assert_eq!(job.success().matches("shop").count(), 2);
    assert_eq!(instances(&client).await, ["shop"]);

    // It is not restarted, so it keeps the old value.
    greet(&client, "bye").await;
    let checked = Operator::of(&cluster)
        .run("fleet app/greeting --wait 1s")
        .await;
    assert_eq!(checked.code, Some(1), "{checked:?}");
}
