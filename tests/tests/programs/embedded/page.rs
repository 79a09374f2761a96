//! The admin page of the example, in headless Chromium.

use std::fs;

use holdfast_server::Embedded;
use holdfast_tests::harness::{ports, wait};
use serde_json::json;

use super::shop::{PASSWORD, RECOVERY_SECRET, Shop, Site, TIMEOUT, new_certificate};
use crate::console::{HTML, browser::Browser};

fn sign_in(browser: &Browser, shop: &Shop, person: &str) {
    browser.open(&shop.url);
    browser.fill("person", person);
    browser.fill("password", PASSWORD);
    browser.click("Sign in");
    browser.wait(
        "!document.querySelector('#admin').hidden && !document.querySelector('#message').innerText",
    );
}

#[track_caller]
fn save(browser: &Browser, field: &str, value: &str, message: &str) {
    browser.fill(field, value);
    browser.click("Save");
    browser.expect("#message", message);
}

#[track_caller]
fn expect_field(browser: &Browser, field: &str, property: &str, text: &str) {
    let text = json!(text);
    browser.wait(&format!(
        "document.querySelector('[name={field}]').{property} == {text}"
    ));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium"]
async fn admin_page_saves_and_undoes_settings_and_keeps_text_as_text() {
    let (site, browser) = (Site::new::<1>(), Browser::start());
    let shop = site.start(0);
    shop.wait_for_greeting("Welcome").await;
    browser.open(&shop.url);
    browser.fill("person", HTML);
    browser.fill("password", "a wrong password");
    browser.click("Sign in");
    browser.expect("#message.error", "wrong name or password");

    sign_in(&browser, &shop, HTML);
    expect_field(&browser, "mail_password", "placeholder", "not set");
    browser.fill("mail_password", "hunter2");
    save(&browser, "greeting", HTML, "are saved");
    browser.expect("#history tr", HTML);
    expect_field(&browser, "greeting", "value", HTML);
    expect_field(&browser, "mail_password", "value", "");
    shop.wait_for_greeting(HTML).await;

    save(&browser, "report_minutes", "0", "between 1 and 1440");
    expect_field(&browser, "report_minutes", "value", "0");
    let mut form = shop.json("/settings").await;
    form["settings"]["greeting"] = json!("from Ada");
    assert_eq!(shop.save(&form).0, 200);
    save(&browser, "report_minutes", "5", "have changed since");
    browser.click("Reload");
    browser.expect("#history tr:first-child", "Ada");
    save(&browser, "report_minutes", "5", "are saved");
    expect_field(&browser, "mail_password", "placeholder", "unchanged");
    // Neither the lock of the job nor a failed save is a change.
    assert_eq!(browser.count("#history tr"), 3);

    browser.click("Undo");
    browser.expect("#message", "are back");
    expect_field(&browser, "report_minutes", "value", "60");
    browser.evaluate("document.querySelector('#history tr:last-child button').click()");
    browser.expect("#later", "greeting (Ada)");
    browser.click("Undo all of them");
    browser.wait("document.querySelectorAll('#history tr').length == 5");
    expect_field(&browser, "mail_password", "placeholder", "not set");
    shop.wait_for_greeting("Welcome").await;

    save(&browser, "mail_password", "hunter3", "are saved");
    expect_field(&browser, "mail_password", "placeholder", "unchanged");
    browser.evaluate("document.querySelector('[name=remove_password]').click()");
    browser.click("Save");
    expect_field(&browser, "mail_password", "placeholder", "not set");
    assert_eq!(browser.count(":checked"), 0);

    let [certificate, key] = new_certificate(&site.folder, "<img id=injected src=x>");
    browser.choose_files("files", &[certificate, key]);
    browser.click("Upload");
    browser.expect("#certificate", "img id");
    browser.check_layout("shop-with-html");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium"]
async fn admin_page_manages_certificate_key_and_backup_and_shows_a_lost_node() {
    let (site, browser) = (Site::new::<3>(), Browser::start());
    let [shop, _second, mut third] = [0, 1, 2].map(|index| site.start(index));
    site.wait_for_voters(&shop).await;
    sign_in(&browser, &shop, "Ada");
    browser.fill("mail_password", "hunter2");
    save(&browser, "greeting", "Welcome to our shop", "are saved");
    sign_in(&browser, &shop, "Grace");
    save(&browser, "report_minutes", "15", "are saved");

    let files = new_certificate(&site.folder, "shop.example.com");
    browser.choose_files("files", &files[..1]);
    browser.click("Upload");
    browser.expect("#message.error", "private key");
    browser.choose_files("files", &files);
    browser.click("Upload");
    browser.expect("#certificate", "shop.example.com");

    browser.expect("#key", "1");
    browser.click("Rotate the key");
    browser.expect("#key", "2");

    browser.click("Download a backup");
    let backup = wait::until("the download", TIMEOUT, || async {
        let files = fs::read_dir(browser.folder.join("Downloads")).ok()?;
        let mut files = files.flatten().map(|file| file.path());
        files.find(|file| file.extension().is_some_and(|it| it == "hfb"))
    });
    let [address] = ports::free().map(|port| format!("127.0.0.1:{port}"));
    let restored = Embedded::new(site.folder.join("restored"))
        .listen(&address)
        .cluster("the secret of the restored cluster", [&address])
        .recovery_secret(RECOVERY_SECRET);
    restored.restore(backup.await.unwrap()).await.unwrap();

    third.process.kill();
    sign_in(&browser, &shop, "Ada");
    browser.expect("#findings", "127-0-0-1");
    browser.check_layout("shop");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium"]
async fn admin_page_sets_up_a_shop_and_sorts_its_webhooks() {
    let (site, browser) = (Site::new::<1>(), Browser::start());
    let mut command = site.command(0);
    command.env_remove("SHOP_NAME");
    let shop = site.spawn(0, command.env("SHOP_REPORT_MINUTES", "5"));
    shop.json("/status").await;
    sign_in(&browser, &shop, "Ada");
    browser.expect("#set-up", "valid settings");
    assert_eq!(browser.count("[name=report_minutes]:disabled"), 1);
    for name in ["one", "two"] {
        browser.click("Add a webhook");
        let row = "document.querySelector('#webhooks').lastChild.elements";
        browser.evaluate(&format!("{row}.url.value = 'https://{name}.example'"));
        browser.evaluate(&format!("{row}.token.value = 'token of {name}'"));
    }
    save(&browser, "name", "Our shop", "are saved");
    assert_eq!(browser.count("#set-up[hidden]"), 1);

    browser.evaluate("document.querySelector('#webhooks').lastChild.elements.up.click()");
    browser.click("Save");
    browser.wait("document.querySelectorAll('#history tr').length == 2");
    expect_field(&browser, "url", "value", "https://two.example");
    expect_field(&browser, "token", "placeholder", "unchanged");
    browser.check_layout("shop-with-webhooks");
}
