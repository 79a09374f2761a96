//! The agent writes the file that was imported, with its secrets, owner and mode.

use std::{
    fs,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _},
};

use holdfast_tests::{
    harness::{Agent, wait},
    operator::Operator,
};

use crate::{one_node, put, until};

/// The name, the settings and the content, which is as the agent writes it.
const FILES: [(&str, &str, &str); 6] = [
    (
        "a.properties",
        "format = 'properties'",
        "db.password=s3\\\\cret\ndb.pool-size=5\nversion=1.0\n",
    ),
    (
        "php.ini",
        "format = 'ini'",
        "[PHP]\nengine = Off\nextension = curl\nextension = gd\npassword = \"a;b\"\n",
    ),
    (
        "a.cnf",
        "format = 'ini'\ndialect = 'mysql'",
        "[client]\npassword = \"a#b\"\nquick\n",
    ),
    (
        "a.toml",
        "format = 'toml'",
        "password = 1234\nsince = 2024-01-02\n",
    ),
    (
        "a.yaml",
        "format = 'yaml'",
        "passwords:\n-\n  name: a\n  word: b\n",
    ),
    (
        "web.config",
        "format = 'dotnet'",
        "<?xml version=\"1.0\" encoding=\"utf-8\"?>\n<configuration>\n  <appSettings>\n    \
         <add key=\"password\" value=\"a&amp;b\" />\n  </appSettings>\n  <connectionStrings>\n  </connectionStrings>\n</configuration>\n",
    ),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn imported_files_come_back_with_their_secrets() {
    let (cluster, client) = one_node().await;
    wait::until_upgraded(&cluster).await.unwrap();
    let operator = Operator::of(&cluster);
    holdfast_tests::recovery::set_up(&operator.context, &cluster.folder().join("shares"))
        .await
        .unwrap();
    let mut settings =
        "[[set]]\nname = 's'\nfolder = 's'\nprefixes = ['f/']\nsecrets = true\n".to_owned();
    for (name, options, content) in FILES {
        let path = cluster.folder().join(name);
        fs::write(&path, content).unwrap();
        operator
            .ok(&format!(
                "import {} --prefix f/{name} --secret *password*",
                path.display()
            ))
            .await;
        settings += &format!("[[set.file]]\npath = '{name}'\nprefix = 'f/{name}/'\n{options}\n");
    }
    settings += "[[set.file]]\npath = 'a.reg'\nprefix = 'f/a.properties/'\nformat = 'reg'\nroot = 'HKEY_USERS\\A'\n";
    let agent = Agent::new(&cluster, "agent", &settings).unwrap();
    let shown = agent.render(&["--dry-run"]).await.success();
    assert!(
        shown.contains("+[HKEY_USERS\\A\\db]") && !shown.contains("s3"),
        "{shown}"
    );
    agent.render(&["--once"]).await.success();
    for (name, _, content) in FILES {
        assert_eq!(agent.read(format!("s/current/{name}")), content);
    }

    // What a program cannot read holds back its file only.
    put(
        &client,
        &[
            ("f/a.cnf/client/a b", "1"),
            ("f/a.properties/version", "two"),
        ],
    )
    .await;
    let ran = agent.render(&["--once"]).await;
    assert!(
        ran.stderr
            .contains("f/a.cnf/client/a b: in the dialect mysql"),
        "{ran:?}"
    );
    assert_eq!(agent.read("s/current/a.cnf"), FILES[2].2);
    assert!(agent.read("s/current/a.properties").contains("two"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn files_follow_the_stored_dialect_and_no_note() {
    let (cluster, client) = one_node().await;
    wait::until_upgraded(&cluster).await.unwrap();
    let operator = Operator::of(&cluster);
    holdfast_tests::recovery::set_up(&operator.context, &cluster.folder().join("shares"))
        .await
        .unwrap();
    let (path, content) = (cluster.folder().join("a.conf"), "[a]\nb = x;y\n");
    fs::write(&path, content).unwrap();
    operator
        .ok(&format!(
            "import {} --prefix f/ini --dialect python",
            path.display()
        ))
        .await;
    client.secrets().put("f/old/pin", "1234").await.unwrap();
    let settings = "[[set]]\nname = 's'\nfolder = 's'\nprefixes = ['f/']\nsecrets = true\nfile = [\
        { path = 'a', prefix = 'f/ini/', format = 'ini' }, \
        { path = 'b', prefix = 'f/old/', format = 'toml', typed_secrets = ['pin'] }]\n";
    let agent = Agent::new(&cluster, "agent", settings).unwrap();
    agent.render(&["--once"]).await.success();
    assert_eq!(agent.read("s/current/a"), content);
    assert_eq!(agent.read("s/current/b"), "pin = 1234\n");

    // What remains is the import of an earlier release, whose file must not change.
    operator.ok("delete f/ini/_dialect@role:_import").await;
    agent.render(&["--once"]).await.success();
    assert_eq!(agent.read("s/current/a"), "[a]\nb=\"x;y\"\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_file_keeps_its_owner_and_mode() {
    let (cluster, client) = one_node().await;
    let set = "[[set]]\nname = 's'\nsingle = true\nprefixes = ['f/']\nsecrets = true\ninspect = '100ms'\n";
    let file = |name: &str, more: &str| {
        format!("[[set.file]]\npath = '@DIR@/{name}'\nformat = 'env'\n{more}\n")
    };
    let settings = [
        set.to_owned(),
        file("kept", ""),
        file("public", ""),
        file("named", "mode = '0600'"),
    ]
    .concat();
    let mut agent = Agent::new(&cluster, "agent", &settings).unwrap();
    let folder = agent.join("");
    let set_mode = |name: &str, mode| {
        fs::set_permissions(folder.join(name), fs::Permissions::from_mode(mode)).unwrap()
    };
    let access = |name: &str| {
        let found = fs::metadata(folder.join(name)).unwrap();
        (found.mode() & 0o7777, found.uid(), found.gid())
    };
    for (name, mode) in [("kept", 0o440), ("public", 0o644), ("named", 0o440)] {
        agent.write(name, "a=old\n").unwrap();
        set_mode(name, mode);
    }
    // Only root can give files away.
    if access("kept").1 == 0 {
        for name in ["kept", "named"] {
            std::os::unix::fs::chown(folder.join(name), Some(1234), Some(5678)).unwrap();
        }
    }
    let (_, user, group) = access("kept");
    put(&client, &[("f/a", "new")]).await;
    let shown = agent.render(&["--dry-run"]).await.success();
    assert!(
        shown.contains("a=new") && !shown.contains("a=old"),
        "{shown}"
    );
    agent.start().unwrap();
    until("the files", || agent.log().contains("installed a set")).await;
    assert_eq!(agent.read("kept"), "a=new\n");
    assert_eq!(
        [access("kept"), access("named")],
        [(0o440, user, group), (0o600, user, group)]
    );

    set_mode("kept", 0o666);
    until("the restored mode", || {
        access("kept") == (0o440, user, group)
    })
    .await;

    let operator = Operator::of(&cluster);
    holdfast_tests::recovery::set_up(&operator.context, &cluster.folder().join("shares"))
        .await
        .unwrap();
    operator.ok("secret generate f/password").await;
    until("the warning", || {
        agent
            .log()
            .contains("public: it contains a secret, so its mode becomes 0600")
    })
    .await;
    assert_eq!([access("kept").0, access("public").0], [0o440, 0o600]);
}
