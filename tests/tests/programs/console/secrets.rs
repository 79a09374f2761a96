//! Encrypting what does not look like a secret, and the actions on the page of a secret.

use holdfast_client::{Client, Revision, Value};

use super::safe_defaults::{Forms, hidden_field};

const FORM: &str = "x-www-form-urlencoded";

async fn revealed(client: &Client, key: &str) -> Option<Value> {
    let secret = client.secrets().reveal(key).await.unwrap().secret;
    holdfast_client::secret::to_value(&secret)
}

/// The name of the box with which a dry run encrypts a key.
fn checkbox<'a>(page: &'a str, key: &str) -> Option<&'a str> {
    let (before, _) = page.split_once(&format!(r#"" aria-label="Encrypt {key}""#))?;
    before.rsplit('"').next()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_row_of_an_import_and_any_plain_key_can_be_encrypted() {
    let forms = Forms::start().await;
    let client = &forms.client;
    client.put("shop/MOTTO", "grey sky").await.unwrap();
    let file = "API_TOKEN=hunter2\nDOOR=4711\nEMPTY=\nHOST=db\nMOTTO=blue sky\n";
    let page = forms.send("dry-run?prefix=shop&name=a.env", "octet-stream", file);
    assert_eq!(checkbox(&page, "shop/EMPTY"), None);
    let (plan, motto) = (
        hidden_field(&page, "plan"),
        checkbox(&page, "shop/MOTTO").unwrap(),
    );
    forms.post(
        "import",
        &format!("plan={plan}&{motto}=on&store-0=plaintext"),
    );
    assert_eq!(
        revealed(client, "shop/MOTTO").await,
        Some("blue sky".into())
    );
    assert_eq!(forms.value("shop/HOST").await, Some("db".into()));
    assert_eq!(forms.value("shop/API_TOKEN").await, Some("hunter2".into()));

    let encrypt = |page: &str| {
        assert!(page.contains("parameters-encrypt"), "{page}");
        let revision = hidden_field(page, "revision");
        forms.post("encrypt", &format!("key=shop/DOOR&revision={revision}"))
    };
    let outdated = forms.get("parameters-key?key=shop/DOOR");
    client.put("shop/DOOR", 815).await.unwrap();
    assert!(encrypt(&outdated).contains("has changed"));
    assert_eq!(forms.value("shop/DOOR").await, Some(815.into()));
    encrypt(&forms.get("parameters-key?key=shop/DOOR"));
    assert_eq!(revealed(client, "shop/DOOR").await, Some(815.into()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_page_of_a_secret_shows_overrides_destroys_a_version_and_deletes() {
    let forms = Forms::start().await;
    let secrets = forms.client.secrets();
    let old = secrets.put("app/word", "hunter1").await.unwrap().revision;
    let new = secrets.put("app/word", "hunter2").await.unwrap().revision;
    for key in ["app/word@node:web1", "app/words@node:web2"] {
        secrets.put(key, "hunter3").await.unwrap();
    }
    let show = || forms.get("secrets-key?key=app/word");
    let offers_to_destroy = |revision: Revision| {
        show().contains(&format!(
            "secrets-destroy?key=app/word&amp;revision={revision}\""
        ))
    };
    let page = show();
    assert!(page.contains(">app/word@node:web1</a>"), "{page}");
    assert!(!page.contains("web2") && !page.contains("hunter"), "{page}");
    assert!(offers_to_destroy(old) && offers_to_destroy(new));

    let destroy = |revision: &str| format!("secrets-destroy?key=app/word&revision={revision}");
    assert!(
        forms
            .get(&destroy(&new.to_string()))
            .contains("also deletes the key")
    );
    assert!(
        !forms
            .get(&destroy(&old.to_string()))
            .contains("also deletes the key")
    );
    for none in ["", "0"] {
        assert!(
            forms
                .send_to(&destroy(none), FORM, "")
                .contains("version is selected")
        );
    }
    secrets.put("app/word@role:same", "hunter1").await.unwrap();
    forms.send_to(&destroy(&old.to_string()), FORM, "note=leaked");
    assert_eq!(forms.value("app/word@role:same").await, None);
    assert!(!offers_to_destroy(old) && show().contains(">destroyed<"));
    assert_eq!(
        secrets.reveal("app/word").await.unwrap().secret.expose(),
        b"hunter2"
    );

    let delete = |revision: Revision| {
        forms.send_to(
            "secrets-delete?key=app/word",
            FORM,
            &format!("revision={revision}"),
        )
    };
    assert!(show().contains(&format!("secrets-delete?key=app/word&amp;revision={new}")));
    delete(old);
    assert!(forms.value("app/word").await.is_some());
    delete(new);
    assert_eq!(forms.value("app/word").await, None);
    assert!(offers_to_destroy(new) && !show().contains("secrets-delete"));
}
