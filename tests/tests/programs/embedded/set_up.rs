//! The example before it has valid settings, its list with secrets, and its variables.

use holdfast_client::{Client, Context};
use serde_json::json;

use super::shop::Site;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_shop_serves_its_page_and_opens_after_the_first_valid_save() {
    let site = Site::new::<1>();
    let mut command = site.command(0);
    command.env_remove("SHOP_NAME");
    let shop = site.spawn(0, command.env("SHOP_REPORT_MINUTES", "5"));
    let status = shop.json("/status").await;
    assert_eq!(status["is_set_up"], false);
    let findings = status["findings"].to_string();
    assert!(
        findings.contains("name: the shop needs a name"),
        "{findings}"
    );
    assert_eq!(shop.send("GET", "/greeting", "").unwrap().0, 503);

    let mut form = shop.json("/settings").await;
    assert_eq!(form["fixed"], json!([["report_minutes"]]));
    form["settings"]["name"] = json!("Our shop");
    let mut against_variable = form.clone();
    against_variable["settings"]["report_minutes"] = json!(6);
    assert_eq!(shop.save(&against_variable).0, 422);
    assert_eq!(shop.save(&form), (200, String::new()));

    let status = shop.json("/status").await;
    assert_eq!(status["is_set_up"], true);
    assert!(!status.to_string().contains("needs a name"), "{status}");
    assert_eq!(shop.send("GET", "/greeting", "").unwrap().1, "Welcome");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_tokens_of_webhooks_stay_secret_and_move_with_their_entries() {
    let site = Site::new::<1>();
    let shop = site.start(0);
    let context = Context::load(site.context(&shop).await).unwrap();
    let client = Client::connect(&context).await.unwrap();
    let mut form = shop.json("/settings").await;
    form["settings"]["webhooks"] = json!([
        { "url": "https://one.example", "token": "token of one" },
        { "url": "http://two.example", "token": "token of two" },
    ]);
    let refusal = "webhooks › 2 › url: it must begin with https://";
    assert_eq!(shop.save(&form), (422, refusal.to_owned()));
    form["settings"]["webhooks"][1]["url"] = json!("https://two.example");
    assert_eq!(shop.save(&form), (200, String::new()));

    let mut form = shop.json("/settings").await;
    assert!(!form.to_string().contains("token of"), "{form}");
    let webhooks = form["settings"]["webhooks"].as_array_mut().unwrap();
    webhooks.remove(0);
    assert_eq!(shop.save(&form), (200, String::new()));
    let access = client.access();
    let granted = access.change_grant("client/admin", &["revealer"], &[]);
    granted.await.unwrap();
    let stored = client.secrets().reveal("shop/webhooks").await.unwrap();
    let stored = stored.secret.text().unwrap();
    assert!(stored.contains("token of two") && !stored.contains("token of one"));
}
