//! The server's rules for apps, whichever client writes their keys.

use std::fs;

use holdfast_tests::{
    harness::{
        Cluster, ClusterOptions,
        program::{self, ProgramOutput},
    },
    recovery,
    releases::Release,
};
use tokio::process::Command;

use super::{User, file, start};

const MANIFEST: &str = "holdfast/apps/shop/files/manifest";
const DEFINITION: &str = "holdfast/apps/shop/definition";

/// Adds an app with the file `/etc/shop/a`. `options` is empty, or begins with a space.
pub(super) async fn add(
    cluster: &Cluster,
    user: &User,
    name: &str,
    options: &str,
) -> ProgramOutput {
    let root = write_file(cluster, "one");
    user.run(&format!(
        "app add {name} /etc/shop --root {root} --no-attach{options}"
    ))
    .await
}

/// Returns the folder that stands for `/`.
fn write_file(cluster: &Cluster, content: &str) -> String {
    fs::create_dir_all(cluster.folder().join("root/etc/shop")).unwrap();
    file(cluster, "root/etc/shop/a", content);
    cluster.folder().join("root").display().to_string()
}

/// The key of the only content.
async fn content(admin: &User) -> String {
    admin
        .ok("list holdfast/apps/shop/files/content/ --keys")
        .await
}

async fn has_damage(admin: &User) -> bool {
    admin.run("status").await.stdout.contains("record-invalid")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_administrator_alone_defines_an_app_and_destroys_what_it_no_longer_uses() {
    let (cluster, admin) = start(1).await;
    add(&cluster, &admin, "shop", "").await.success();
    let owner = User::with(
        &cluster,
        "owner",
        "--allow read,write,delete,reveal:holdfast/apps/shop/",
    )
    .await;
    let definition = admin.ok(&format!("-o raw get {DEFINITION}")).await;
    let hostile = definition.replace(r#""check":null"#, r#""check":"reboot""#);
    let older = content(&admin).await;
    let root = write_file(&cluster, "two");
    admin
        .ok(&format!("app attach shop --root {root} --node n1"))
        .await;
    owner
        .ok(&format!("app push shop --root {root} --force"))
        .await;
    for line in [
        format!("put {DEFINITION} {hostile}"),
        format!("delete {DEFINITION}"),
        "delete --prefix holdfast/apps/shop/".to_owned(),
        format!("secret destroy {older} --yes"),
        format!("secret destroy {MANIFEST} --yes"),
    ] {
        owner.refused(&line, "admin:policy").await;
    }
    let escaping = definition.replace("/etc/shop", "/etc/../root");
    admin
        .refused(&format!("put {DEFINITION} {escaping}"), "absolute path")
        .await;
    owner
        .refused("put holdfast/apps/shop/notes 1", "only agents and")
        .await;
    admin
        .refused(&format!("secret destroy {MANIFEST} --yes"), "shop needs it")
        .await;
    owner.ok("app rollback shop").await;
    // The same file is in use again, under another name.
    let copy = content(&admin).await;
    admin
        .refused(&format!("secret destroy {older} --yes"), "shop needs it")
        .await;

    // A rollback of all its keys keeps them together.
    let revision = admin.json("app history shop").await["versions"][1]["revision"].clone();
    admin
        .ok(&format!(
            "rollback holdfast/apps/shop/ --prefix --to {revision}"
        ))
        .await;
    admin.ok(&format!("secret destroy {older} --yes")).await;
    assert!(!has_damage(&admin).await);
    assert_ne!(copy, older);
    admin
        .refused("app rollback shop", "cannot read the files")
        .await;

    // Only without its definition can an app lose parts.
    let content = content(&admin).await;
    for key in [DEFINITION, content.lines().next().unwrap(), MANIFEST] {
        admin.ok(&format!("delete {key}")).await;
    }
    admin.ok(&format!("put {DEFINITION} {definition}")).await;
    repair(&admin, &root).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_app_gets_only_a_certificate_that_is_meant_for_it() {
    let (cluster, admin) = start(1).await;
    admin.ok("certificate issue web --dns web.test").await;
    for (name, options, why) in [
        ("service-ca", " --dns a.test", "key of a CA"),
        ("shop", " --certificate service-ca", "key of a CA"),
        ("shop", " --certificate none", "no certificate none"),
        ("web", " --dns other.test", "--certificate web"),
    ] {
        add(&cluster, &admin, name, options).await.fails(1, &[why]);
    }
    assert_eq!(
        admin.json("app list").await["apps"]
            .as_array()
            .unwrap()
            .len(),
        0
    );
    add(&cluster, &admin, "web", " --dns web.test")
        .await
        .success();
    add(&cluster, &admin, "shop", " --certificate web")
        .await
        .success();
    assert!(
        admin
            .ok("role list app-shop")
            .await
            .contains("reveal:certificates/web/")
    );
    let root = write_file(&cluster, "one");
    admin
        .ok(&format!("app attach shop --root {root} --node n1"))
        .await;
    let settings = fs::read_to_string(format!("{root}/etc/holdfast/apps/shop.toml")).unwrap();
    assert!(settings.contains(r#"name = "web""#), "{settings}");

    // Without the checks of `kvctl`.
    let definition = admin.ok(&format!("-o raw get {DEFINITION}")).await;
    let with_ca = definition.replace(r#""web""#, r#""service-ca""#);
    admin
        .refused(&format!("put {DEFINITION} {with_ca}"), "key of a CA")
        .await;
    let of_web = admin.ok("-o raw get holdfast/apps/web/definition").await;
    let other = of_web.replace("web.test", "other.test");
    admin
        .refused(
            &format!("put holdfast/apps/web/definition {other}"),
            "not for other.test",
        )
        .await;
    let rules = "--allow read:holdfast/apps/service-ca/ --allow reveal:certificates/service-ca/";
    admin
        .refused(&format!("role set app-service-ca {rules}"), "key of a CA")
        .await;
    admin.ok("certificate destroy web --yes").await;
    let ca = file(
        &cluster,
        "ca.pem",
        &admin
            .ok("-o raw get certificates/service-ca/certificate")
            .await,
    );
    admin
        .refused(
            &format!("certificate import web --file {ca} --trust"),
            "key of a CA",
        )
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn add_leaves_alone_what_belongs_to_others() {
    let (cluster, admin) = start(1).await;
    admin
        .ok("certificate issue web --dns a.test --dns b.test")
        .await;
    for options in [" --dns a.test", " --dns c.test --replace --yes"] {
        add(&cluster, &admin, "web", options).await.success();
    }
    let shown = admin.json("certificate show web").await;
    assert_eq!(
        shown["certificate"]["names"],
        serde_json::json!(["c.test", "b.test"])
    );

    for name in ["r1", "r2", "r3"] {
        let (wide, narrow) = tokio::join!(
            add(&cluster, &admin, name, " --certificate web"),
            add(&cluster, &admin, name, "")
        );
        assert_ne!(wide.code, narrow.code);
        let role = admin.ok(&format!("role list app-{name}")).await;
        assert_eq!(role.contains("certificates/web/"), wide.code == Some(0));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_key_of_a_ca_is_not_left_in_the_history_of_another_certificate() {
    let (cluster, admin) = start(1).await;
    admin.ok("certificate issue web --dns web.test").await;
    let certificate = admin
        .ok("-o raw get certificates/service-ca/certificate")
        .await;
    let key = admin.ok("secret get certificates/service-ca/key").await;
    let ca = file(&cluster, "ca.pem", &format!("{certificate}\n{key}\n"));
    admin
        .ok(&format!("certificate import corp --purpose ca --file {ca}"))
        .await;
    let issue = "certificate issue corp --purpose tls --dns a.test";
    for line in [issue, "delete --prefix certificates/corp/"] {
        admin.refused(line, "certificate destroy").await;
    }
    admin.ok("certificate destroy corp --yes").await;
    admin.ok(issue).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: builds earlier releases"]
async fn what_the_fourth_release_has_damaged_is_repaired() {
    let release = Release("98169db8".to_owned());
    let options = ClusterOptions {
        nodes: 1,
        program: Some(release.program("kvd")),
        ..ClusterOptions::default()
    };
    let mut cluster = Cluster::start_with(options).await.unwrap();
    recovery::set_up(&cluster.context_file(), &cluster.folder().join("shares"))
        .await
        .unwrap();
    let admin = User::admin(&cluster);
    let released = async |line: &str| {
        let mut command = Command::new(release.program("kvctl"));
        program::run(command.arg("--context").arg(&admin.0).args(line.split(' '))).await
    };
    let root = write_file(&cluster, "one");
    let add = |name: &str| format!("app add {name} /etc/shop --root {root}");
    released(&format!("{} --node n1", add("shop")))
        .await
        .success();
    released("certificate issue web --dns web.test")
        .await
        .success();
    released(&format!("{} --no-attach --dns a.test", add("service-ca")))
        .await
        .success();
    released(&format!(
        "secret generate {} --replace",
        content(&admin).await
    ))
    .await
    .success();

    cluster.upgrade_together().unwrap();
    let finding = admin
        .finding("record-invalid", "holdfast/apps/service-ca/")
        .await;
    let advice = "app set service-ca --unset dns --yes";
    assert!(
        finding["solution"].as_str().unwrap().contains(advice),
        "{finding}"
    );
    admin.ok(advice).await;
    assert!(
        !admin
            .ok("role list app-service-ca")
            .await
            .contains("certificates/")
    );
    repair(&admin, &root).await;

    write_file(&cluster, "two");
    admin
        .ok(&format!("app push shop --root {root} --force"))
        .await;
    admin.ok("app rollback shop").await;
}

/// Follows the advice for the damaged app `shop`, on the machine with this root.
async fn repair(admin: &User, root: &str) {
    let finding = admin.finding("record-invalid", "holdfast/apps/shop/").await;
    let (advice, _) = finding["solution"]
        .as_str()
        .unwrap()
        .split_once(" #")
        .unwrap();
    admin
        .ok(&format!(
            "{} --root {root}",
            advice.trim_start_matches("kvctl ")
        ))
        .await;
    admin
        .ok(&format!("app export shop --root {root}/exported"))
        .await;
    assert!(!has_damage(admin).await);
}
