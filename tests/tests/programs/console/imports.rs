//! The console and `kvctl` have the same plan for an import, with the same warnings and refusals.

use std::fs;

use holdfast_client::{Client, Context, DestroyOptions, Key, KeyRange, PutOptions};
use holdfast_model::advice::without_options;
use holdfast_tests::operator::Operator;

use super::{
    TIMEOUT,
    safe_defaults::{Forms, hidden_field},
};

/// The letters and digits of each message of one class. The console and `kvctl` mark commands and keys differently.
fn messages(page: &str, class: &str) -> Vec<String> {
    let start = format!(r#"<p class="message {class}" role="#);
    let message = |rest: &str| {
        let html = rest.split("</p>").next().unwrap();
        let parts = html.split('<').map(|part| part.split_once('>').unwrap().1);
        letters(&parts.collect::<String>())
    };
    page.split(&start).skip(1).map(message).collect()
}

fn letters(text: &str) -> String {
    text.chars().filter(|it| it.is_alphanumeric()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dry_run_says_the_same_in_the_console_and_in_kvctl() {
    let forms = Forms::start().await;
    let (client, admin) = (&forms.client, Operator::of(&forms.cluster));
    let secrets = client.secrets();
    secrets.put("shop/PASSWORD", "hunter2").await.unwrap();
    let all = DestroyOptions::default();
    secrets.destroy("shop/PASSWORD", all).await.unwrap();
    secrets.put("shop/TOKEN", "hunter3").await.unwrap();
    client.put("shop/Mode", "open").await.unwrap();
    let lease = client.grant_lease(TIMEOUT * 10).await.unwrap();
    let leased = PutOptions {
        lease: Some(lease.id()),
        ..PutOptions::default()
    };
    client.put_with("shop/HOST", "here", leased).await.unwrap();

    let registry =
        "Windows Registry Editor Version 5.00\n\n[HKEY_LOCAL_MACHINE\\Software\\Shop\\Mail]\n";
    for (name, pattern, file, expected) in [
        (
            "a.env",
            "PASSWORD",
            "PASSWORD=${PASSWORD}\n".to_owned(),
            "placeholders in the file",
        ),
        (
            "b.env",
            "TOKEN",
            "TOKEN=\nHOST=there\nMODE=1\n".to_owned(),
            "have a lease",
        ),
        (
            "c.env",
            "TOKN",
            "TOKEN=hunter3\n".to_owned(),
            "no key of the file matches",
        ),
        (
            "d.reg",
            "",
            format!("{registry}\"Mode\"=-\n"),
            "the file deletes keys",
        ),
        (
            "e.reg",
            "",
            format!("{registry}\"Port\"=\"25\"\n"),
            "they are relative to",
        ),
    ] {
        let path = forms.cluster.folder().join(name);
        fs::write(&path, &file).unwrap();
        let mut line = format!("import {} --prefix shop --dry-run", path.display());
        if !pattern.is_empty() {
            line += &format!(" --secret {pattern}");
        }
        let said = admin.run(&line).await.stderr;
        assert!(said.contains(expected), "{said}");
        let url = format!("dry-run?prefix=shop&name={name}&secrets={pattern}");
        let page = forms.send(&url, "octet-stream", &file);
        for (class, label) in [("warning", "warning: "), ("bad", "error: ")] {
            let printed = said.lines().filter_map(|line| line.strip_prefix(label));
            assert_eq!(
                messages(&page, class),
                Vec::from_iter(printed.map(|line| letters(&without_options(line)))),
                "{page}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_equal_secret_stays_if_the_caller_may_reveal_it_without_a_reason() {
    let forms = Forms::start().await;
    let admin = Operator::of(&forms.cluster);
    let path = forms.cluster.folder().join("shop.env");
    let import = async |file: &str| {
        fs::write(&path, file).unwrap();
        let line = format!(
            "import {} --prefix shop --secret *PASSWORD --update-secrets *",
            path.display()
        );
        admin.json(&line).await["secrets"].as_array().unwrap().len()
    };
    admin.ok("grant remove admin revealer").await;
    let file = "PASSWORD=hunter2\nDB_PASSWORD=4711\n";
    assert_eq!([import(file).await, import(file).await], [2, 2]);

    admin.ok("grant add admin --allow reveal:shop/").await;
    assert_eq!(import(file).await, 0);
    assert!(
        admin
            .ok("audit report")
            .await
            .contains("comparison by an import")
    );
    let page = forms.send("dry-run?prefix=shop&name=a.env", "octet-stream", file);
    assert!(page.contains("0 to encrypt, 2 unchanged"), "{page}");
    assert_eq!(import("PASSWORD=hunter3\nDB_PASSWORD=4711\n").await, 1);
    let secrets = forms.client.secrets();
    secrets.put("shop/PASSWORD", "untyped").await.unwrap();
    assert_eq!(import("PASSWORD=untyped\n").await, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_destroyed_secret_does_not_return_unasked_whatever_it_looks_like() {
    let forms = Forms::start().await;
    let (secrets, admin) = (forms.client.secrets(), Operator::of(&forms.cluster));
    let destroy = async |key: &str| {
        secrets
            .destroy(key, DestroyOptions::default())
            .await
            .unwrap()
    };
    let (path, file) = (forms.cluster.folder().join("a.env"), "MOTTO=blue sky\n");
    fs::write(&path, file).unwrap();
    secrets.put("shop/MOTTO", "grey sky").await.unwrap();

    let url = "dry-run?prefix=shop&name=a.env&secrets=MOTTO";
    let dry_run = forms.send(url, "octet-stream", file);
    destroy("shop/MOTTO").await;
    let page = forms.post(
        "import",
        &format!("plan={}", hidden_field(&dry_run, "plan")),
    );
    assert!(page.contains("changed in the meantime"), "{page}");

    let import = format!("import {} --prefix shop", path.display());
    admin
        .run(&import)
        .await
        .fails(1, &["shop/MOTTO", "was destroyed", "--update-secrets"]);
    let propose = format!("change propose --file {} --prefix shop/", path.display());
    let proposed = admin.run(&format!("{propose} --secret MOTTO")).await;
    proposed.fails(1, &["shop/MOTTO", "was destroyed"]);
    let dry_run = forms.send(url, "octet-stream", file);
    assert!(dry_run.contains("was destroyed"), "{dry_run}");
    forms.post(
        "import",
        &format!("plan={}", hidden_field(&dry_run, "plan")),
    );
    assert_eq!(forms.value("shop/MOTTO").await, None);

    let ran = admin.run(&format!("{import} --plaintext MOTTO")).await;
    ran.fails(1, &["was destroyed"]);
    assert_eq!(forms.value("shop/MOTTO").await, None);
    fs::write(&path, "MOTTO=\n").unwrap();
    admin.ok(&import).await;
    assert_eq!(forms.value("shop/MOTTO").await, None);

    // Others learn nothing about keys that they may not read.
    secrets.put("bank/PIN", "1234").await.unwrap();
    destroy("bank/PIN").await;
    let clerk = admin.create("identity issue clerk").await;
    admin.ok("grant add clerk --allow list,read:shop/").await;
    let clerk = Client::connect(&Context::load(&clerk.context).unwrap())
        .await
        .unwrap();
    let [destroyed, deleted] = clerk.ended_secrets(KeyRange::all()).await.unwrap();
    assert_eq!(destroyed, [Key::new("shop/MOTTO").unwrap()]);
    assert!(
        deleted
            .iter()
            .all(|key| key.as_bytes().starts_with(b"shop/"))
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_with_conflict_markers_is_refused() {
    let forms = Forms::start().await;
    let file = "<<<<<<< HEAD\nport=80\n=======\nport=81\n>>>>>>> topic\n";
    let url = "dry-run?prefix=shop&name=shop.properties";
    let page = forms.send(url, "octet-stream", file);
    assert!(
        page.contains("line 1: the file has conflict markers"),
        "{page}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_console_replaces_only_the_version_of_a_secret_that_its_dry_run_has_shown() {
    let forms = Forms::start().await;
    let secrets = forms.client.secrets();
    let word = async || {
        secrets
            .reveal("shop/WORD")
            .await
            .unwrap()
            .secret
            .text()
            .unwrap()
            .to_owned()
    };
    let dry_run = || {
        let page = forms.send(
            "dry-run?prefix=shop&name=a.env",
            "octet-stream",
            "WORD=earlier\n",
        );
        assert!(
            page.contains(r#"<option value="keep" selected>"#) && !page.contains("earlier"),
            "{page}"
        );
        format!("plan={}", hidden_field(&page, "plan"))
    };
    secrets.put("shop/WORD", "present").await.unwrap();
    forms.post("import", &dry_run());
    assert_eq!(word().await, "present");

    let shown = dry_run();
    secrets.put("shop/WORD", "newer").await.unwrap();
    let page = forms.post("import", &format!("{shown}&store-0=replace"));
    assert!(page.contains("changed in the meantime"), "{page}");
    assert_eq!(word().await, "newer");

    forms.post("import", &format!("{}&store-0=replace", dry_run()));
    assert_eq!(word().await, "earlier");
}
