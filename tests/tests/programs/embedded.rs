//! The example of a product with an embedded replica, used as its header says.

mod input;
mod page;
mod renaming;
mod set_up;
mod shop;

use std::{fs, thread};

use holdfast_client::{Client, Context};
use holdfast_tests::harness::{Folder, wait};
use rustix::process::Signal;
use serde_json::json;

use self::shop::{PASSWORD, Shop, Site, TIMEOUT, new_certificate};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_shops_share_settings_and_certificate_and_survive_the_loss_of_one() {
    let site = Site::new::<3>();
    let mut shops = Vec::from_iter((0..3).map(|index| site.start(index)));
    site.wait_for_voters(&shops[0]).await;

    let mut form = shops[0].json("/settings").await;
    let mut stale = shops[1].json("/settings").await;
    form["settings"]["greeting"] = json!("hello");
    form["settings"]["mail_password"] = json!(MAIL_PASSWORD);
    assert_eq!(shops[2].save(&form).0, 200);
    stale["settings"]["greeting"] = json!("too late");
    assert_eq!(shops[1].save(&stale).0, 409);
    shops[0].wait_for_greeting("hello").await;
    let mut form = shops[0].json("/settings").await;
    assert!(!form.to_string().contains(MAIL_PASSWORD));
    form["settings"]["report_minutes"] = json!("often");
    let (status, message) = shops[0].save(&form);
    assert_eq!(status, 422);
    assert!(message.contains("report minutes"), "{message}");

    let files = new_certificate(&site.folder, "uploaded");
    let certificate = fs::read_to_string(&files[0]).unwrap();
    assert_eq!(shops[0].upload(&files[..1], None).await.0, 422);
    assert_eq!(shops[0].upload(&files, None).await.0, 200);
    for shop in &shops {
        shop.wait_for_certificate(&certificate).await;
    }

    let rotate = |shop: &Shop| shop.send("POST", "/key/1", "").unwrap().0;
    assert_eq!(at_once(&shops, rotate), [200, 409, 409]);
    assert_eq!(shops[0].stored().await["latest_key"], 2);
    let shown = shops[0].stored().await["fingerprint"].take();
    let upload = |shop: &Shop| {
        let folder = Folder::new().unwrap();
        let files = new_certificate(&folder, "another");
        shop.upload_over(&shown, &files, None).0
    };
    assert_eq!(at_once(&shops, upload), [200, 409, 409]);
    assert_eq!(shops[0].upload(&files, None).await.0, 200);

    let mut killed = shops.remove(shop::job_runner(&shops).await);
    killed.process.kill();
    shop::job_runner(&shops).await;
    let mut form = shops[0].json("/settings").await;
    form["settings"]["greeting"] = json!("still here");
    assert_eq!(shops[0].save(&form).0, 200);
    shops[1].wait_for_greeting("still here").await;

    let mut again = site.start(killed.index);
    again.wait_for_greeting("still here").await;
    again.wait_for_certificate(&certificate).await;
    again.process.signal(Signal::INT);
    assert!(again.process.wait(TIMEOUT).unwrap().success());
    let log = fs::read_to_string(again.process.log()).unwrap();
    assert!(!log.contains("panicked") && !log.contains(MAIL_PASSWORD));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn the_survivor_of_two_shops_stays_ready_and_restarts() {
    let site = Site::new::<2>();
    let [mut lost, mut survivor] = [0, 1].map(|index| site.start(index));
    site.wait_for_voters(&lost).await;
    let mut form = lost.json("/settings").await;
    form["settings"]["greeting"] = json!("hello");
    form["settings"]["mail_password"] = json!(MAIL_PASSWORD);
    assert_eq!(lost.save(&form).0, 200);
    survivor.wait_for_greeting("hello").await;
    let mut form = survivor.json("/settings").await;

    lost.process.kill();
    wait::until("the finding", TIMEOUT, || async {
        let findings = survivor.json("/status").await["findings"].to_string();
        findings.contains("1 of 2 voters").then_some(())
    })
    .await
    .unwrap();
    assert_eq!(survivor.send("GET", "/ready", "").unwrap().0, 200);
    form["settings"]["greeting"] = json!("alone");
    let (status, message) = survivor.save(&form);
    assert!(
        status == 503 && message.starts_with("too few nodes"),
        "{message}"
    );

    survivor.process.kill();
    let survivor = site.start(1);
    survivor.wait_for_greeting("hello").await;
    assert_eq!(survivor.send("GET", "/ready", "").unwrap().0, 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shop_needs_its_password_for_the_admin_routes_and_a_secret_to_start() {
    let site = Site::new::<1>();
    let mut shop = site.start(0);
    shop.wait_for_greeting("Welcome").await;
    let wrong = [
        None,
        Some("Ada:".to_owned()),
        Some(format!("Ada:{PASSWORD}x")),
        Some(format!(":{PASSWORD}")),
    ];
    for (method, path) in [
        ("GET", "/settings"),
        ("PUT", "/settings"),
        ("GET", "/history"),
        ("POST", "/undo/1"),
        ("PUT", "/certificate"),
        ("PUT", "/certificate/00"),
        ("POST", "/key/1"),
        ("POST", "/backup"),
        ("GET", "/status"),
    ] {
        for credentials in &wrong {
            let answer = shop.send_as(credentials.as_deref(), method, path, "");
            let answer = answer.unwrap();
            assert_eq!(answer.status(), 401, "{method} {path}");
            // A browser would remember the password, and add it to requests from other sites.
            assert!(!answer.headers().contains_key("www-authenticate"));
        }
    }

    let findings = shop.json("/status").await["findings"].to_string();
    assert!(!findings.contains("operator's key"), "{findings}");
    shop.process.kill();
    let mut command = site.command(0);
    for name in ["CLUSTER_SECRET", "RECOVERY_SECRET"] {
        command.env(name, format!("what a thief guesses for {name}"));
    }
    let mut other = site.spawn(0, &mut command);
    assert!(!other.process.wait(TIMEOUT).unwrap().success());
    let log = fs::read_to_string(other.process.log()).unwrap();
    assert!(log.contains("neither the cluster secret"), "{log}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shop_restores_a_backup_with_rejected_settings_and_starts_as_it_ran() {
    let site = Site::new::<1>();
    let shop = site.start(0);
    let context = Context::load(site.context(&shop).await).unwrap();
    let client = Client::connect(&context).await.unwrap();
    let mut form = shop.json("/settings").await;
    form["settings"]["greeting"] = json!("hello");
    form["settings"]["mail_password"] = json!(MAIL_PASSWORD);
    assert_eq!(shop.save(&form).0, 200);
    client.put("shop/report_minutes", 0).await.unwrap();
    wait::until("the report of the rejection", TIMEOUT, || async {
        let findings = client.cluster().health().await.ok()?.findings;
        findings.into_iter().find(|it| it.id == "client-rejected")
    })
    .await
    .unwrap();

    let credentials = format!("Ada:{PASSWORD}");
    let download = shop.send_as(Some(&credentials), "POST", "/backup", "");
    let mut download = download.unwrap();
    assert_eq!(download.status(), 200);
    let file = site.folder.join("shop.hfb");
    fs::write(&file, download.body_mut().read_to_vec().unwrap()).unwrap();

    let other = Site::new::<1>();
    let restored = other.spawn(0, other.command(0).arg("restore").arg(&file));
    restored.wait_for_greeting("hello").await;
    let findings = restored.json("/status").await["findings"].to_string();
    assert!(findings.contains("report minutes"), "{findings}");
}

/// Sends a request to all shops at the same time, and returns the statuses in ascending order.
fn at_once(shops: &[Shop], request: impl Fn(&Shop) -> u16 + Sync) -> Vec<u16> {
    let mut statuses = thread::scope(|scope| {
        let threads = Vec::from_iter(shops.iter().map(|shop| scope.spawn(|| request(shop))));
        Vec::from_iter(threads.into_iter().map(|thread| thread.join().unwrap()))
    });
    statuses.sort_unstable();
    statuses
}

const MAIL_PASSWORD: &str = "the password of the mail server";
