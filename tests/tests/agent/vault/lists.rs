//! A list of settings with secrets, as programs without its type get it.

use holdfast_client::Secret;
use holdfast_model::secret::list;
use holdfast_tests::harness::{Agent, wait};
use serde_json::{Value as Json, json};

use super::{Served, prepared};

const SETTINGS: &str = "
[[set]]
name = 's'
folder = 's'
prefixes = ['billing/web/']
secrets = true
[[set.file]]
path = 'a.json'
format = 'json'
[[set.file]]
path = 'a.env'
format = 'env'
[[set.file]]
path = 'a.txt'
template = 'hooks.j2'
";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn files_kvctl_and_the_api_have_the_bare_list_and_a_write_back_keeps_its_record() {
    let (cluster, operator) = prepared(1).await;
    wait::until_upgraded(&cluster).await.unwrap();
    let secrets = cluster.client().await.unwrap().secrets();
    let token = ("/0/token".to_owned(), Secret::from("hunter2"));
    let packed = list::pack(json!([{"token": null}]), vec![token]);
    secrets.put("billing/web/hooks", packed).await.unwrap();
    let bare = json!([{"token": "hunter2"}]);
    let parsed = |text: String| serde_json::from_str::<Json>(&text).unwrap();

    let printed = operator.ok("secret get billing/web/hooks").await;
    assert_eq!(parsed(printed), bare);

    let agent = Agent::new(&cluster, "agent", SETTINGS).unwrap();
    let template = "{{ secret('billing/web/hooks') }}";
    agent.write("hooks.j2", template).unwrap();
    agent.render(&["--once"]).await.success();
    assert_eq!(parsed(agent.read("s/current/a.json"))["hooks"], bare);
    assert_eq!(parsed(agent.read("s/current/a.txt")), bare);
    let variables = agent.read("s/current/a.env");
    assert!(variables.contains("hunter2") && !variables.contains("holdfast::List"));

    let served = Served::on(&cluster, "n1").await;
    let caller = served.caller("billing");
    let mut data = caller.fields("billing/web").await;
    assert_eq!(data["hooks"], bare);
    data["motto"] = json!("new");
    let put = "PUT secret/data/billing/web";
    caller.ok(put, json!({ "data": data })).await;
    data["hooks"] = json!([]);
    let changed = json!({ "data": data });
    caller.fails(put, changed, 400, "list of settings").await;
    let stored = secrets.reveal("billing/web/hooks").await.unwrap();
    assert!(list::is_packed(&stored.secret));
}
