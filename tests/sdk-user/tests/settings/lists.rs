//! Lists with secrets, and the numbers in lists that a page has rounded.

use std::collections::BTreeMap;

use holdfast_client::{
    Config, ConfigError, Revision, SaveError, Secret, Value,
    secret::{self, SecretType},
    testing::MemoryStore,
};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value as Json, json};

use crate::{Cluster, assert_refused, edit, open, remove, store_with};

#[derive(Debug, Deserialize)]
struct Settings<T> {
    #[serde(default = "Vec::new")]
    hooks: Vec<T>,
}

#[derive(Debug, Deserialize)]
struct Flat<T> {
    #[serde(flatten)]
    all: T,
}

#[derive(Debug, Deserialize)]
struct Hook {
    url: String,
    token: Secret<String>,
}

/// An earlier version of [`Hook`].
#[expect(dead_code, reason = "it only has to be read by serde")]
#[derive(Debug, Deserialize)]
struct Address {
    url: String,
}

fn two_hooks() -> Json {
    json!([{"url": "a", "token": "hunter2-a"}, {"url": "b", "token": "hunter2-b"}])
}

async fn store_with_two_hooks() -> MemoryStore {
    let store = MemoryStore::new();
    let config = open::<Settings<Hook>>(&store);
    edit(&config, |it| it["hooks"] = two_hooks()).await.unwrap();
    store
}

fn tokens(settings: &Settings<Hook>) -> Vec<String> {
    let pair = |hook: &Hook| format!("{}={}", hook.url, hook.token.expose());
    settings.hooks.iter().map(pair).collect()
}

fn hooks(settings: &mut Json) -> &mut Vec<Json> {
    settings["hooks"].as_array_mut().unwrap()
}

async fn shown<T: DeserializeOwned>(config: &Config<T>) -> Json {
    let form = config.form().await.unwrap();
    assert!(!json!(form).to_string().contains("hunter2"));
    form.settings
}

#[tokio::test]
async fn the_items_of_a_list_keep_their_secrets_when_they_are_sorted_added_and_removed() {
    async fn sort<T: DeserializeOwned + Send + Sync + 'static>(read: fn(&T) -> Vec<String>) {
        let config = open::<T>(&store_with_two_hooks().await);
        let first = json!({"url": "a", "token": "<holdfast secret: hooks.0.token>"});
        assert_eq!(shown(&config).await["hooks"][0], first);

        let sorted = edit(&config, |it| {
            hooks(it).reverse();
            hooks(it).insert(1, json!({"url": "c", "token": "hunter2-c"}));
        });
        sorted.await.unwrap();
        let all = ["b=hunter2-b", "c=hunter2-c", "a=hunter2-a"];
        assert_eq!(read(&config.load()), all);

        edit(&config, |it| drop(hooks(it).remove(0))).await.unwrap();
        assert_eq!(read(&config.load()), all[1..]);
        assert_eq!(shown(&config).await["hooks"][1]["url"], "a");
        assert!(config.status().plain_secrets.is_empty());
    }
    sort::<Settings<Hook>>(tokens).await;
    sort::<Flat<Settings<Hook>>>(|it| tokens(&it.all)).await;
}

#[tokio::test]
async fn a_list_becomes_one_secret_with_its_first_secret_and_stays_one() {
    #[derive(Deserialize)]
    struct Optional {
        #[expect(dead_code, reason = "it only has to be read by serde")]
        token: Option<Secret<u32>>,
    }
    let cluster = Cluster::start().await;
    let config = cluster.open::<Settings<Optional>>("app/").await;
    let entry = async || cluster.client.get("app/hooks").await.unwrap().unwrap();
    let without_secret = json!([{"token": null}]);
    let first = edit(&config, |it| it["hooks"] = without_secret);
    let first = Revision::new(first.await.unwrap().revision).unwrap();
    assert!(!entry().await.entry.is_secret());

    let with_secret = edit(&config, |it| it["hooks"][0]["token"] = json!(4711));
    with_secret.await.unwrap();
    let revealed = cluster.client.secrets().reveal("app/hooks").await.unwrap();
    let bare = Value::Json(r#"[{"token":4711}]"#.to_owned());
    assert_eq!(secret::to_value(&revealed.secret), Some(bare));

    edit(&config, |it| hooks(it).clear()).await.unwrap();
    assert!(entry().await.entry.is_secret() && config.load().hooks.is_empty());
    let form = config.form().await.unwrap();
    config.undo(&form, first, "").await.unwrap();
    assert!(entry().await.entry.is_secret() && config.load().hooks.len() == 1);
}

#[tokio::test]
async fn a_plain_list_is_encrypted_when_it_is_sorted_and_after_an_undo() {
    let store = MemoryStore::new();
    let plain = store.put("hooks", Value::Json(two_hooks().to_string()));
    let config = open::<Settings<Hook>>(&store);
    assert_eq!(config.status().plain_secrets.len(), 1);
    shown(&config).await;

    edit(&config, |it| hooks(it).reverse()).await.unwrap();
    assert_eq!(tokens(&config.load()), ["b=hunter2-b", "a=hunter2-a"]);
    assert!(config.status().plain_secrets.is_empty());

    let form = config.form().await.unwrap();
    config.undo(&form, plain, "").await.unwrap();
    assert_eq!(tokens(&config.load()), ["a=hunter2-a", "b=hunter2-b"]);
    assert!(config.status().plain_secrets.is_empty());
}

#[tokio::test]
async fn any_save_encrypts_a_plain_list_with_secrets() {
    let config = open::<Settings<Hook>>(&store_with(json!({"hooks": two_hooks()})));
    edit(&config, |_| {}).await.unwrap();
    assert_eq!(tokens(&config.load()), ["a=hunter2-a", "b=hunter2-b"]);
    assert!(config.status().plain_secrets.is_empty());
}

#[tokio::test]
async fn a_misspelled_secret_in_an_item_is_refused() {
    #[expect(dead_code, reason = "it only has to be read by serde")]
    #[derive(Deserialize)]
    struct Optional {
        url: String,
        token: Option<Secret<String>>,
    }
    #[derive(Deserialize)]
    #[serde(tag = "kind")]
    enum Tagged<T> {
        On(T),
    }
    async fn misspell<T: DeserializeOwned + Send + Sync + 'static>() {
        let keys = json!({"kind": "On", "hooks": [{"kind": "On", "url": "a", "password": "of a newer version"}]});
        let config = open::<T>(&store_with(keys));
        for name in ["tokn", "password"] {
            let items = json!([{"kind": "On", "url": "a", name: "hunter2"}]);
            let saved = edit(&config, |it| it["hooks"] = items).await;
            assert_refused(saved, &format!("hooks.0.{name}: the service would not use"));
        }
    }
    misspell::<Settings<Tagged<Optional>>>().await;
    misspell::<Flat<Settings<Tagged<Optional>>>>().await;
    misspell::<Tagged<Settings<Tagged<Optional>>>>().await;
}

#[tokio::test]
async fn a_form_shows_the_items_behind_an_invalid_one() {
    async fn repair<T: DeserializeOwned + Send + Sync + 'static>() {
        let items = json!([{"url": [], "token": "hunter2"}, {"url": [], "token": "hunter2"}, {"url": "c", "token": "hunter2"}]);
        let store = store_with(json!({"hooks": items}));
        let editor = store.config::<T>("").reveal("test").editor().unwrap();
        let mut form = editor.form().await.unwrap();
        assert_eq!(form.settings["hooks"][2]["url"], "c");
        assert!(!json!(form).to_string().contains("hunter2"));
        for position in 0..2 {
            form.settings["hooks"][position]["url"] = json!("repaired");
        }
        editor.save(&form, "").await.unwrap();
        assert_eq!(
            tokens(&open::<Settings<Hook>>(&store).load())[1],
            "repaired=hunter2"
        );
    }
    repair::<Settings<Hook>>().await;
    repair::<Flat<Settings<Hook>>>().await;

    let store = store_with(json!({"pair": [[], "hunter2"]}));
    let editor = store
        .config::<BTreeMap<String, (String, Secret<String>)>>("")
        .editor();
    let form = editor.unwrap().form().await.unwrap();
    assert!(!json!(form).to_string().contains("hunter2"));
}

#[tokio::test]
async fn a_version_without_the_field_hides_its_secrets_and_keeps_them() {
    async fn sort<T: DeserializeOwned + Send + Sync + 'static>() {
        let store = store_with_two_hooks().await;
        let older = open::<T>(&store);
        shown(&older).await;
        edit(&older, |it| hooks(it).reverse()).await.unwrap();
        shown(&older).await;
        let newer = open::<Settings<Hook>>(&store);
        assert_eq!(tokens(&newer.load()), ["b=hunter2-b", "a=hunter2-a"]);

        let exposed = edit(&older, |it| {
            it["hooks"][0]["url"] = remove(&mut it["hooks"][0], "token");
        });
        assert_refused(
            exposed.await,
            "hooks.0.url: a placeholder keeps a secret only in",
        );
    }
    sort::<Settings<Address>>().await;
    sort::<Flat<Settings<Address>>>().await;
}

#[tokio::test]
async fn only_secret_fields_get_the_secrets_of_a_list_and_no_other_secret_is_a_list() {
    fn rejection<T: DeserializeOwned + Send + Sync + 'static>(store: &MemoryStore) -> String {
        let opened = store.config::<T>("").reveal("test").open_blocking();
        opened.map(drop).unwrap_err().to_string()
    }
    let store = store_with_two_hooks().await;
    let error = rejection::<Settings<BTreeMap<String, String>>>(&store);
    assert!(
        error.contains("hooks.0.token: a secret is stored"),
        "{error}"
    );
    assert!(!rejection::<Settings<Json>>(&store).contains("hunter2"));

    let sealed = store.config::<Settings<Hook>>("").open_blocking();
    assert!(matches!(sealed, Err(ConfigError::Secret { .. })));

    let foreign = Secret::from(two_hooks().to_string()).with_type(SecretType::Json);
    store.put_secret("hooks", foreign);
    let error = rejection::<Settings<Address>>(&store);
    assert!(error.contains("hooks: a secret is stored"), "{error}");
}

#[tokio::test]
async fn a_list_that_the_type_rejects_can_be_repaired_without_its_secrets() {
    #[derive(Deserialize)]
    struct Stricter {
        url: u16,
        token: Secret<String>,
    }
    let store = store_with_two_hooks().await;
    let config = open::<Settings<Hook>>(&store);
    let valid = edit(&config, |it| it["hooks"][1]["url"] = json!("2"));
    valid.await.unwrap();
    let builder = store.config::<Settings<Stricter>>("").reveal("test");
    let editor = builder.editor().unwrap();
    let mut form = editor.form().await.unwrap();
    assert!(!json!(form).to_string().contains("hunter2"));
    form.settings["hooks"][0]["url"] = json!(1);
    editor.save(&form, "").await.unwrap();

    let repaired = open::<Settings<Stricter>>(&store).load();
    let second = &repaired.hooks[1];
    assert_eq!((second.url, &**second.token.expose()), (2, "hunter2-b"));
}

#[derive(Debug, Deserialize)]
struct Chat {
    id: u64,
    #[serde(default)]
    name: String,
}

/// Saves as JavaScript would, which has only floats.
async fn edit_rounded<T: DeserializeOwned>(
    config: &Config<T>,
    change: impl FnOnce(&mut Json),
) -> Result<(), SaveError> {
    fn round(json: &mut Json) {
        match json {
            Json::Number(it) => *it = format!("{}", it.as_f64().unwrap()).parse().unwrap(),
            Json::Array(items) => items.iter_mut().for_each(round),
            Json::Object(fields) => fields.values_mut().for_each(round),
            _ => {}
        }
    }
    let mut page = json!(config.form().await.unwrap());
    round(&mut page);
    change(&mut page["settings"]);
    let form = serde_json::from_value(page).unwrap();
    config.save(&form, "").await.map(drop)
}

#[tokio::test]
async fn a_rounded_number_in_a_changed_list_or_a_renamed_entry_keeps_its_value() {
    let ids = [1_234_567_890_123_456_789, u64::MAX, 7];
    let store = store_with(json!({"hooks": ids.map(|id| json!({"id": id}))}));
    let config = open::<Settings<Chat>>(&store);
    let renamed = edit_rounded(&config, |it| {
        it["hooks"][2]["name"] = json!("ops");
        hooks(it).reverse();
    });
    renamed.await.unwrap();
    let read = config.load();
    assert!(read.hooks.iter().rev().map(|it| it.id).eq(ids));
    assert_eq!(read.hooks[0].name, "ops");

    let config = open::<BTreeMap<String, Chat>>(&store_with(json!({"old/id": ids[0]})));
    let renamed = edit_rounded(&config, |it| it["new"] = remove(it, "old"));
    renamed.await.unwrap();
    assert_eq!(config.load()["new"].id, ids[0]);
}

#[tokio::test]
async fn a_large_number_that_is_stored_as_text_stays_text() {
    let store = store_with(json!({"hooks": [{"id": "1152921504606846977"}, {"id": "7"}]}));
    let config = open::<Settings<BTreeMap<String, u64>>>(&store);
    edit_rounded(&config, |it| it["hooks"][1]["id"] = json!(8))
        .await
        .unwrap();
    assert_eq!(config.load().hooks[0]["id"], 1_152_921_504_606_846_977);
}

#[tokio::test]
async fn numbers_that_were_rounded_alike_are_refused() {
    let ids = [1_u64 << 53, (1 << 53) + 1];
    let store = store_with(json!({"hooks": ids.map(|id| json!({"id": id}))}));
    let config = open::<Settings<Chat>>(&store);
    let removed = edit_rounded(&config, |it| drop(hooks(it).remove(0)));
    assert_refused(removed.await, "hooks.0.id: the page has rounded");

    edit(&config, |it| drop(hooks(it).remove(0))).await.unwrap();
    assert_eq!(config.load().hooks[0].id, ids[1]);
}
