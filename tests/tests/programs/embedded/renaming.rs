//! What the guide about embedding says about a renamed setting.

use holdfast_client::{Config, Secret};
use holdfast_server::Embedded;
use holdfast_tests::harness::Folder;
use serde::Deserialize;
use serde_json::json;

use super::shop::RECOVERY_SECRET;

#[derive(Deserialize)]
struct Renamed {
    #[serde(alias = "timeout")]
    timeout_seconds: u64,
    #[serde(alias = "password")]
    mail_password: Secret<String>,
}

#[track_caller]
fn expect(config: &Config<Renamed>, seconds: u64, password: &str) {
    let settings = config.load();
    assert_eq!(settings.timeout_seconds, seconds);
    assert_eq!(settings.mail_password.expose(), password);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_setting_with_an_alias_is_saved_to_the_key_that_is_stored() {
    let folder = Folder::new().unwrap();
    let replica = Embedded::new(folder.join("store"))
        .listen("127.0.0.1:0")
        .cluster("a secret that only this test uses", ["127.0.0.1:0"])
        .recovery_secret(RECOVERY_SECRET);
    let node = replica.start().await.unwrap();
    let client = node.client();
    client.put("app/timeout", 30).await.unwrap();
    let secrets = client.secrets();
    secrets.put("app/password", "old").await.unwrap();
    let config = client.config::<Renamed>("app/").reveal("test");
    let config = config.defaults(json!({ "timeout_seconds": 5 }));
    let config = config.open().await.unwrap();
    expect(&config, 30, "old");

    // The form has the own names. Older instances still find their keys after the save.
    let mut form = config.form().await.unwrap();
    assert_eq!(form.settings["timeout_seconds"], 30);
    form.settings["timeout_seconds"] = json!(40);
    form.settings["mail_password"] = json!("new");
    config.save(&form, "").await.unwrap();
    expect(&config, 40, "new");
    assert_eq!(client.get_as("app/timeout").await.unwrap(), Some(40));
    let password = secrets.reveal("app/password").await.unwrap();
    assert_eq!(password.secret.expose(), b"new");

    client.delete("app/timeout").await.unwrap();
    let mut form = config.form().await.unwrap();
    form.settings["timeout_seconds"] = json!(50);
    config.save(&form, "").await.unwrap();
    expect(&config, 50, "new");
    assert_eq!(
        client.get_as("app/timeout_seconds").await.unwrap(),
        Some(50)
    );
}
