//! The admin page of the example, in headless Chromium.

use std::{fs, path::PathBuf};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use holdfast_server::Embedded;
use holdfast_tests::harness::{ports, wait};
use rustix::process::Signal;
use serde_json::json;

use super::shop::{
    PASSWORD, RECOVERY_SECRET, Shop, Site, TIMEOUT, certificate_for, new_certificate,
};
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

#[track_caller]
fn upload(browser: &Browser, files: &[PathBuf], selector: &str, text: &str) {
    browser.choose_files("files", files);
    browser.click("Upload");
    browser.expect(selector, text);
}

/// A wrong certificate goes live only after a question, and a reloaded page still offers the way back.
fn replace_certificate_and_go_back(browser: &Browser, site: &Site, shop: &Shop) {
    let ca = certificate_for(&site.folder, "root", "IP:127.0.0.1", true);
    upload(browser, &ca, "[open] #reasons", "belongs to a CA (root)");
    browser.click("Cancel");
    browser.expect("#message", "in use stays");
    browser.expect("#certificate", "shop.example.com");

    let other = certificate_for(&site.folder, "other", "DNS:other.example", false);
    upload(
        browser,
        &other,
        "[open] #reasons",
        "not valid for 127.0.0.1",
    );
    browser.check_layout("shop-with-question");
    browser.click("Use it anyway");
    browser.expect("#certificate", "other, valid");
    upload(browser, &ca, "[open] #reasons", "belongs to a CA (root)");
    browser.click("Use it anyway");
    browser.expect("#certificate", "root, valid");
    sign_in(browser, shop, "Grace");
    browser.expect("#previous option:nth-child(2)", "shop.example.com");
    browser.evaluate("document.querySelector('[name=earlier]').selectedIndex = 1");
    browser.click("Go back");
    browser.expect("#message", "New connections use");
    browser.expect("#certificate", "shop.example.com");
}

/// The second click of a double click comes before or after the answer to the first.
fn rotate_key_once(browser: &Browser) {
    let button = "document.querySelector('#rotate')";
    browser.expect("#key", "1");
    browser.evaluate(&format!("[{button}.click(), {button}.click()]"));
    browser.expect("#message:not(.error)", "rotated to version 2");
    let second_click = "new MouseEvent('click', { detail: 2, bubbles: true, cancelable: true })";
    browser.evaluate(&format!("{button}.dispatchEvent({second_click})"));
    assert!(browser.contains("rotated to version 2"));
    browser.expect("#key", "2");
    let rotations =
        "performance.getEntriesByType('resource').filter(it => it.name.includes('/key/'))";
    assert_eq!(browser.evaluate(&format!("{rotations}.length")), 1);

    // A synchronous request stands for another tab, because this page cannot refresh meanwhile.
    let credentials = json!(format!(
        "Basic {}",
        BASE64_STANDARD.encode(format!("Ada:{PASSWORD}"))
    ));
    browser.evaluate(&format!(
        "(other => [other.open('POST', '/key/2', false), other.setRequestHeader('authorization', {credentials}), \
         other.send(), {button}.click()])(new XMLHttpRequest())"
    ));
    browser.expect("#message.error", "was not rotated again");
    browser.expect("#key", "3");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium"]
async fn admin_page_saves_and_undoes_settings_and_keeps_text_as_text() {
    let (site, browser) = (Site::new::<1>(), Browser::start());
    let mut shop = site.start(0);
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
    browser.expect("#changed:not([hidden])", "while you were typing");
    browser.expect("#history tr:first-child", "Ada");
    expect_field(&browser, "report_minutes", "value", "0");
    save(&browser, "report_minutes", "5", "have changed since");
    browser.click("Reload");
    expect_field(&browser, "greeting", "value", "from Ada");
    assert_eq!(browser.count("#changed[hidden]"), 1);
    save(&browser, "report_minutes", "5", "are saved");
    expect_field(&browser, "mail_password", "placeholder", "unchanged");
    // Neither the lock of the job nor a failed save is a change.
    assert_eq!(browser.count("#history tr"), 3);

    browser.click("Undo");
    browser.expect("#message", "are back");
    expect_field(&browser, "report_minutes", "value", "60");
    browser.evaluate("document.querySelector('#history tr:last-child button').click()");
    browser.expect("#reasons", "greeting (Ada)");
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

    let files = new_certificate(&site.folder, "<img id=injected src=x>");
    upload(&browser, &files, "#message", "New connections use");
    browser.expect("#certificate", "img id");
    browser.check_layout("shop-with-html");

    let large = [site.folder.join("large.pfx")];
    fs::write(&large[0], vec![0; 3_000_000]).unwrap();
    upload(&browser, &large, "#message.error", "large.pfx is too large");

    shop.process.signal(Signal::STOP);
    browser.expect("#outdated", "The status is unknown since");
    browser.expect("#findings", "The status is unknown since");
    assert!(!browser.contains("Nothing needs your attention"));
    browser.expect("#certificate", "?");
    browser.check_layout("shop-that-hangs");
    shop.process.signal(Signal::CONT);
    browser.wait("!document.querySelector('#outdated').innerText");
    browser.expect("#certificate", "img id");

    shop.process.kill();
    browser.click("Download a backup");
    browser.expect("#message.error", "This node does not answer");
    assert!(!browser.contains("Failed to fetch"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium"]
async fn admin_page_manages_certificate_key_and_backup_and_shows_a_lost_node() {
    let (site, browser) = (Site::new::<3>(), Browser::start());
    let [shop, mut second, mut third] = [0, 1, 2].map(|index| site.start(index));
    site.wait_for_voters(&shop).await;
    sign_in(&browser, &shop, "Ada");
    browser.fill("mail_password", "hunter2");
    save(&browser, "greeting", "Welcome to our shop", "are saved");
    sign_in(&browser, &shop, "Grace");
    save(&browser, "report_minutes", "15", "are saved");

    let files = new_certificate(&site.folder, "shop.example.com");
    upload(&browser, &files[..1], "#message.error", "private key");
    upload(&browser, &files, "#message", "New connections use");
    replace_certificate_and_go_back(&browser, &site, &shop);
    rotate_key_once(&browser);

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

    second.process.kill();
    browser.expect(
        "#outdated",
        "The settings and the history are unknown since",
    );
    browser.expect("#findings", "1 of 3 voters");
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

    // Fields in which nobody has typed follow the changes of others.
    let mut form = shop.json("/settings").await;
    form["settings"]["greeting"] = json!("from another page");
    assert_eq!(shop.save(&form).0, 200);
    expect_field(&browser, "greeting", "value", "from another page");
}
