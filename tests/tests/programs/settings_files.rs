//! Settings as people have them: imported, read by programs, and warned about where something is in the way.

mod exports;
#[cfg(unix)]
mod folders;
mod nulls;
mod passwords;
mod refused;
mod stored_secrets;

use std::{fs, path::Path};

use holdfast_tests::harness::{
    Cluster, binaries,
    program::{ProgramOutput, kvctl, kvctl_json, run},
    wait,
};

async fn import(cluster: &Cluster, name: &str, content: &str, options: &[&str]) -> ProgramOutput {
    let file = cluster.folder().join(name);
    fs::write(&file, content).unwrap();
    let import = ["import", file.to_str().unwrap(), "--prefix", "f"];
    kvctl(&cluster.context_file(), &[&import, options].concat()).await
}

/// What `kvagent exec` passes to a program.
async fn environment(context: &Path) -> String {
    let mut command = tokio::process::Command::new(binaries::kvagent());
    command.env("HOLDFAST_CONTEXT", context);
    run(command.args(["exec", "--prefix", "f/", "--", "env"]))
        .await
        .success()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn text_of_etcd_clients_reaches_programs_as_text() {
    let cluster = Cluster::of(1).await.unwrap();
    let context = cluster.context_file();
    // As the etcd API stores it: bytes.
    let put = ["put", "f/port", "ODA4MA==", "--type", "bytes"];
    kvctl(&context, &put).await.success();
    let listed = kvctl(&context, &["list", "f/"]).await.success();
    assert!(
        listed.contains("8080") && !listed.contains("base64"),
        "{listed}"
    );
    let names = environment(&context).await;
    assert!(names.lines().any(|line| line == "port=8080"), "{names}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_in_the_way_or_stays_readable_is_named() {
    let cluster = Cluster::of(1).await.unwrap();
    let context = cluster.context_file();
    kvctl(&context, &["put", "f/db", "h0"]).await.success();
    let imported = import(&cluster, "a.yaml", "db:\n  host: h1\n", &[]).await;
    let warning = "f/db has a value, and f/db/host is below it";
    assert!(imported.stderr.contains(warning), "{imported:?}");
    let again = import(&cluster, "b.yaml", "other: 1\n", &[]).await;
    assert!(!again.stderr.contains("below it"), "{again:?}");

    let shares = cluster.folder().join("shares");
    holdfast_tests::recovery::set_up(&context, &shares)
        .await
        .unwrap();
    import(&cluster, "a.env", "PASSWORD=old-word\n", &["--plaintext=*"])
        .await
        .success();
    for arguments in [
        &["secret", "put", "f/PASSWORD", "--file", "/etc/hostname"][..],
        &["secret", "destroy", "f/PASSWORD", "--yes"],
    ] {
        let ran = kvctl(&context, arguments).await;
        let is_destroy = arguments[1] == "destroy";
        assert_eq!(
            ran.stderr.contains("1 plain value of f/PASSWORD"),
            is_destroy,
            "{ran:?}"
        );
        ran.success();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_registry_file_with_a_part_of_the_parameters_changes_only_these() {
    let cluster = Cluster::of(1).await.unwrap();
    wait::until_upgraded(&cluster).await.unwrap();
    let context = cluster.context_file();
    let file = |body: &str| format!("Windows Registry Editor Version 5.00\r\n\r\n{body}");
    let all = file(
        "[HKEY_USERS\\App]\r\n\"A\"=\"1\"\r\n[HKEY_USERS\\App\\Jit]\r\n\"B\"=\"1\"\r\n\"C\"=\"1\"\r\n",
    );
    // As an earlier release leaves it without the default note: nothing tells the root.
    import(&cluster, "all.reg", &all, &["--note", "first"])
        .await
        .success();
    kvctl(&context, &["delete", "f/_root@role:_import"])
        .await
        .success();
    let reset = file("[-HKEY_USERS\\App\\Jit]\r\n[HKEY_USERS\\App\\Jit]\r\n\"B\"=\"2\"\r\n");
    let refused = import(&cluster, "reset.reg", &reset, &[]).await;
    refused.fails(
        2,
        &["--root", "'HKEY_USERS\\App\\Jit'", "nothing was imported"],
    );
    let part = file("[HKEY_USERS\\App\\Jit]\r\n\"D\"=\"2\"\r\n");
    let dry = import(&cluster, "part.reg", &part, &["--dry-run"]).await;
    assert!(
        dry.stderr.contains("relative to HKEY_USERS\\App\\Jit"),
        "{dry:?}"
    );
    let changed = file("[HKEY_USERS\\App\\jit]\r\n\"b\"=\"3\"\r\n");
    let unclear = import(&cluster, "changed.reg", &changed, &["--sync", "--yes"]).await;
    unclear.fails(2, &["exist in f/jit/", "--root", "'HKEY_USERS\\App'"]);
    let root = ["--root", "HKEY_USERS\\App"];
    import(&cluster, "reset.reg", &reset, &root).await.success();
    let keys = async || {
        let list = kvctl_json(&context, &["list", "f/"]).await;
        let entries = list["entries"].as_array().unwrap().iter();
        entries
            .map(|entry| entry["key"].as_str().unwrap().to_owned())
            .collect::<Vec<_>>()
    };
    assert_eq!(keys().await, ["f/A", "f/Jit/B"]);
    // Now it is stored.
    import(&cluster, "part.reg", &part, &[]).await.success();
    assert_eq!(keys().await, ["f/A", "f/Jit/B", "f/Jit/D"]);
    import(&cluster, "reset.reg", &reset, &[]).await.success();
    assert_eq!(keys().await, ["f/A", "f/Jit/B"]);
    import(&cluster, "changed.reg", &changed, &[])
        .await
        .success();
    assert_eq!(keys().await, ["f/A", "f/Jit/B"]);
    let path = cluster.folder().join("part.reg");
    let propose = [
        "change",
        "propose",
        "--prefix",
        "f",
        "--file",
        path.to_str().unwrap(),
    ];
    let proposal = kvctl(&context, &propose).await.success();
    let shown = kvctl(&context, &["change", "show", proposal.trim()])
        .await
        .success();
    assert!(shown.contains("f/Jit/D"), "{shown}");
    let other = file("[HKEY_USERS\\Other]\r\n\"E\"=\"2\"\r\n");
    let other = import(&cluster, "other.reg", &other, &["--dry-run"]).await;
    assert!(
        other.stderr.contains("stood for HKEY_USERS\\App"),
        "{other:?}"
    );
    let elsewhere = import(&cluster, "reset.reg", &reset, &["--root", "HKEY_USERS\\B"]).await;
    elsewhere.fails(1, &["not below"]);

    let sync = import(&cluster, "a.env", "A=3\n", &["--sync"]).await;
    sync.fails(2, &["f/Jit/B"]);
    import(&cluster, "a.env", "A=3\n", &["--sync", "--yes"])
        .await
        .success();
    assert_eq!(keys().await, ["f/A"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn selected_keys_are_imported_as_secrets() {
    let cluster = Cluster::of(1).await.unwrap();
    let context = cluster.context_file();
    let file = "DB__PASSWORD=hunter2\nDB__HOST=db1\nAPI_TOKEN=t0k\nPASSWORD_MIN_LENGTH=8\n";
    let refused = import(&cluster, "a.env", file, &["--secret", "*passwrd"]).await;
    refused.fails(2, &["'*passwrd'", "nothing was imported"]);
    let decided = ["--secret", "*password", "--plaintext", "*token"];
    let refused = import(&cluster, "a.env", file, &decided).await;
    refused.fails(1, &["0 of 4 keys"]);

    let shares = cluster.folder().join("shares");
    holdfast_tests::recovery::set_up(&context, &shares)
        .await
        .unwrap();
    let imported = import(&cluster, "a.env", file, &decided).await;
    let warned = &imported.stderr;
    assert!(warned.contains("1 encrypted"), "{warned}");
    imported.success();
    let secret = ["secret", "get", "f/DB/PASSWORD"];
    assert_eq!(kvctl(&context, &secret).await.success().trim(), "hunter2");
    // A template with an empty password does not erase it.
    let blank = import(
        &cluster,
        "a.env",
        "DB__PASSWORD=\n",
        &["--secret", "*password"],
    )
    .await;
    assert!(
        blank.stderr.contains("stay as they are: f/DB/PASSWORD"),
        "{blank:?}"
    );
    blank.success();
    assert_eq!(kvctl(&context, &secret).await.success().trim(), "hunter2");
    // The history does not show the plain value before it.
    let both = [
        "--secret",
        "*password",
        "--secret",
        "api_token",
        "--sync",
        "--yes",
    ];
    let imported = import(&cluster, "a.env", file, &both).await;
    let warned = imported.stderr.clone();
    imported.success();
    let history = kvctl(&context, &["history", "f/API_TOKEN"]).await.success();
    assert!(!history.contains("t0k"), "{history}");
    let secrets = kvctl_json(&context, &["secret", "list", "f/"]).await;
    assert!(secrets.to_string().contains("f/API_TOKEN"), "{secrets}");
    for text in ["hunter2", "t0k"] {
        assert!(!warned.contains(text));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn folders_other_formats_and_code_pages_are_imported_and_exported() {
    let cluster = Cluster::of(1).await.unwrap();
    let context = cluster.context_file();
    let folder = cluster.folder().join("config");
    fs::create_dir(&folder).unwrap();
    fs::write(folder.join("app.conf"), "a = 1\n").unwrap();
    let arguments = ["import", folder.to_str().unwrap(), "--prefix", "f/files"];
    kvctl(&context, &arguments).await.success();
    let get = ["-o", "raw", "get", "f/files/app.conf"];
    assert_eq!(kvctl(&context, &get).await.success(), "a = 1\n");

    let properties = "server.port=8080\nname=G\u{fc}nter\n";
    let file = cluster.folder().join("a.properties");
    let latin: Vec<u8> = properties
        .chars()
        .map(|character| character as u8)
        .collect();
    fs::write(&file, latin).unwrap();
    let arguments = ["import", file.to_str().unwrap(), "--prefix", "f/java"];
    let refused = kvctl(&context, &arguments).await;
    refused.fails(1, &["line 2", "not UTF-8", "encoding"]);
    let encoding = ["--encoding", "iso-8859-1"];
    kvctl(&context, &[&arguments, &encoding[..]].concat())
        .await
        .success();
    let export = ["export", "f/java", "--format", "properties"];
    let exported = kvctl(&context, &export).await.success();
    assert_eq!(exported, "name=G\\u00fcnter\nserver.port=8080\n");

    let consul = r#"[{"key":"app/port","flags":0,"value":"ODA4MA=="}]"#;
    import(&cluster, "kv.json", consul, &[]).await.success();
    let get = ["-o", "raw", "get", "f/app/port"];
    assert_eq!(kvctl(&context, &get).await.success(), "8080");

    let wrong = "A B=1\nC=1\nD\n";
    let refused = import(&cluster, "wrong.env", wrong, &[]).await;
    refused.fails(1, &["2 problems", "line 1: ", "line 3: "]);
}
