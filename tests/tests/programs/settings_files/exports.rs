//! An export is for the program whose file was imported.

use holdfast_tests::{
    harness::{Cluster, wait},
    operator::Operator,
};

use super::import;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_export_has_the_dialect_and_the_root_of_the_import() {
    let cluster = Cluster::of(1).await.unwrap();
    wait::until_upgraded(&cluster).await.unwrap();
    let operator = Operator::of(&cluster);
    let file = "[a]\nb = 1\nc = x;y\nd = \"q\"\n";
    let guessed = import(&cluster, "a.conf", file, &[]).await;
    assert!(
        guessed
            .stderr
            .contains("a/c (line 3), a/d (line 4); name your program"),
        "{guessed:?}"
    );
    let named = import(&cluster, "a.conf", file, &["--dialect", "python"]).await;
    assert!(!named.stderr.contains("warning"), "{named:?}");
    // An import that changes no value still records its dialect, once.
    let origin = async || operator.json("get f/_dialect@role:_import").await;
    for (dialect, is_new) in [("samba", true), ("python", true), ("python", false)] {
        let before = origin().await["version"].clone();
        import(&cluster, "a.conf", file, &["--dialect", dialect])
            .await
            .success();
        assert_eq!(origin().await["version"] != before, is_new, "{dialect}");
    }
    // A later import follows it.
    let later = import(&cluster, "a.conf", file, &[]).await;
    assert!(!later.stderr.contains("warning"), "{later:?}");
    let other = import(&cluster, "b.conf", "[a]\nB = 2\n[mysqld]\n", &["--dry-run"]).await;
    for warning in ["is read for python", "a/b (as a/B)"] {
        assert!(other.stderr.contains(warning), "{other:?}");
    }
    operator.ok("put f/a/c x;z").await;
    assert_eq!(
        operator.ok("export f --format ini").await,
        file.replace('y', "z")
    );
    assert!(
        operator
            .ok("export f --dialect php")
            .await
            .contains("c = \"x;z\"")
    );
    operator
        .run("export f --format json --dialect php")
        .await
        .fails(2, &["dialect of ini"]);
    operator.ok("delete --prefix f/").await;

    let file = "Windows Registry Editor Version 5.00\n[HKEY_USERS\\A (b)]\n\"C\"=\"d\"\n[HKEY_USERS\\A (b)\\E]\n\"F\"=\"g\"\n";
    import(&cluster, "a.reg", file, &[]).await.success();
    let out = cluster.folder().join("out.reg");
    let root_of = async |arguments: &str| {
        let ran = operator
            .run(&format!("export {arguments} --out {}", out.display()))
            .await;
        let text: String = std::fs::read(&out)
            .unwrap()
            .into_iter()
            .filter(|byte| *byte != 0)
            .map(char::from)
            .collect();
        (
            text.lines().nth(2).unwrap().to_owned(),
            ran.stderr.contains("--root"),
        )
    };
    assert_eq!(
        root_of("f").await,
        ("[HKEY_USERS\\A (b)]".to_owned(), false)
    );
    assert_eq!(
        root_of("f/E").await,
        ("[HKEY_USERS\\A (b)\\E]".to_owned(), false)
    );
    assert_eq!(
        root_of("f --root HKEY_USERS\\X").await,
        ("[HKEY_USERS\\X]".to_owned(), false)
    );
    operator.ok("put f/E/F other").await;
    assert!(!root_of("f/E").await.1);
    // Earlier releases have written only notes.
    operator.ok("delete f/_root@role:_import").await;
    assert!(!root_of("f").await.1);
    assert!(root_of("f/E").await.1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn overrides_are_selected_or_left_out_and_survive_a_sync() {
    let cluster = Cluster::of(1).await.unwrap();
    let operator = Operator::of(&cluster);
    for put in [
        "a all",
        "a@role:web web",
        "a@role:edge edge",
        "a@node:n1 one",
        "b all",
        "b@node:n1 one",
    ] {
        operator.ok(&format!("put f/{put}")).await;
    }
    let exported = operator.run("export f --format env").await;
    assert!(
        exported.stderr.contains("left out: a@node:n1, a@role:edge"),
        "{exported:?}"
    );
    assert_eq!(exported.success(), "a=all\nb=all\n");
    for (place, expected) in [
        ("--role web --role edge", "a=edge\nb=all\n"),
        ("--role edge --role web --node n2", "a=web\nb=all\n"),
        ("--role web --node n1", "a=one\nb=one\n"),
    ] {
        assert_eq!(
            operator.ok(&format!("export f --format env {place}")).await,
            expected
        );
    }
    import(&cluster, "empty.json", "", &[]).await.success();
    import(&cluster, "empty.json", "", &["--sync", "--yes"])
        .await
        .fails(1, &["would delete all keys"]);
    import(&cluster, "a.env", "a=all\n", &["--sync", "--yes"])
        .await
        .success();
    let keys = operator.ok("-o raw list f/ --keys").await;
    assert_eq!(keys, "f/a\nf/a@node:n1\nf/a@role:edge\nf/a@role:web\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn markers_are_named_and_an_export_imports_as_unchanged() {
    let cluster = Cluster::of(1).await.unwrap();
    let operator = Operator::of(&cluster);
    import(
        &cluster,
        "a.json",
        r#"{"ports": [80, 443], "none": {"$json": "null"}}"#,
        &[],
    )
    .await
    .success();
    let marked = operator.run("export f --format yaml").await;
    assert!(
        marked.stderr.contains("understand: none; --plain"),
        "{marked:?}"
    );
    let again = import(&cluster, "a.yaml", &marked.success(), &[]).await;
    assert!(again.stderr.contains("nothing to write"), "{again:?}");
    assert_eq!(
        operator.ok("export f --format yaml --plain").await,
        "none: null\nports:\n- 80\n- 443\n"
    );
    operator
        .run("export f --format reg")
        .await
        .fails(1, &["--plain"]);
}
