//! Errors and warnings keep their cause, and name no option of `kvctl`.

use holdfast_client::{ConfigSchema, Value};
use serde_json::json;

use super::safe_defaults::Forms;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dry_run_names_no_option() {
    let forms = Forms::start().await;
    let registry = "Windows Registry Editor Version 5.00\n\n[HKEY_LOCAL_MACHINE\\Shop]\n\"a\"=-\n";
    forms.client.put("shop/a", 1).await.unwrap();
    for (query, file, expected) in [
        ("name=a.txt", "a", "name the format"),
        ("name=a.json&dialect=php", "{}", "leave out the dialect"),
        (
            "name=a.yaml",
            "$ANSIBLE_VAULT;1.1;AES256\n3132\n",
            "nothing was imported",
        ),
        ("name=a.yaml", "open: yes\n", "name the dialect"),
        (
            "name=a.env&secrets=B",
            "A=1\n",
            "no key of the file matches",
        ),
        ("name=a.env&secrets=%5B", "A=1\n", "pattern"),
        (
            "name=a.json&secrets=*key",
            r#"{"a":[{"key":1}]}"#,
            "Name the whole list",
        ),
        ("name=a.reg", registry, "Name its registry key"),
    ] {
        let page = forms.send(
            &format!("dry-run?prefix=shop&{query}"),
            "octet-stream",
            file,
        );
        assert!(page.contains(expected) && !page.contains("--"), "{page}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refusal_keeps_a_value_that_looks_like_an_option() {
    let forms = Forms::start().await;
    let short = json!({ "maxLength": 3 });
    let fields = json!({ "properties": { "a": short, "b": short } });
    let schema = ConfigSchema::new("shop/", "web", "1", fields);
    let record = Value::Json(schema.to_json());
    let key = schema.key().unwrap();
    forms.client.put(key, record).await.unwrap();

    let file = r#"{"a": "long", "b": "cd; push --force now"}"#;
    let page = forms.send("dry-run?prefix=shop&name=a.json", "octet-stream", file);
    let messages = page.split("<p class=\"message").skip(1);
    let messages = String::from_iter(messages.flat_map(|rest| rest.split("</p>").next()));
    assert!(
        messages.contains("shop/b") && messages.contains("cd; push --force now"),
        "{page}"
    );
    assert!(!messages.contains("anyway"), "{page}");
}
