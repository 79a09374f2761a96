//! Configurations without a cluster: in memory and in a file.

use holdfast_client::{ConfigError, Secret, testing::MemoryStore};
use serde::Deserialize;

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Shop {
    port: u16,
    password: Option<Secret<String>>,
}

#[test]
fn a_configuration_in_memory_follows_layers_and_validation() {
    let store = MemoryStore::new();
    store.put("shop/port", 80);
    let builder = store.config::<Shop>("shop/").role("web").reveal("test");
    let builder = builder.validate(|shop| (shop.port != 0).then_some(()).ok_or("no port"));
    let config = builder.open_blocking().unwrap();
    let changes = config.subscribe();
    store.put("shop/port@role:db", 81);
    assert!(!changes.has_changed().unwrap());
    store.put("shop/port@role:web", 82);
    assert!(changes.has_changed().unwrap());
    store.put_secret("shop/password", "hunter2");
    let revision = store.put("shop/port@role:web", 0);
    assert_eq!(config.status().rejected.unwrap().revision, revision);
    assert_eq!(config.load().port, 82);
    assert_eq!(config.load().password.as_ref().unwrap().expose(), "hunter2");
}

#[test]
fn an_empty_prefix_is_accepted_on_request_until_it_has_keys() {
    let store = MemoryStore::new();
    let refused = store.config::<Shop>("shop/").open_blocking();
    assert!(matches!(refused, Err(ConfigError::Empty { .. })));
    let config = store
        .config::<Shop>("shop/")
        .allow_empty_start()
        .open_blocking()
        .unwrap();
    assert_eq!(config.load().port, 0);
    store.put("shop/port", 80);
    store.delete("shop/port");
    assert_eq!(config.load().port, 80);
}

#[cfg(feature = "formats")]
#[tokio::test]
async fn a_configuration_follows_its_file_while_that_is_valid() {
    use std::fs;

    use crate::wait_until;

    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("shop.toml");
    let open = || holdfast_client::Config::<Shop>::from_file(&path).open();
    assert!(open().await.unwrap_err().to_string().contains("shop.toml"));
    fs::write(&path, "\u{feff}port = 80\r\npassword = 'hunter2'\r\n").unwrap();
    let config = open().await.unwrap();
    assert_eq!(config.load().password.as_ref().unwrap().expose(), "hunter2");

    fs::write(&path, "port = 81\npassword = 'hunter2").unwrap();
    wait_until("it is rejected", async || {
        config.status().rejected.is_some()
    })
    .await;
    assert!(!format!("{config:?}").contains("hunter2"), "{config:?}");
    assert_eq!(config.load().port, 80);
    fs::write(&path, "port = 82").unwrap();
    wait_until("it is used", async || config.load().port == 82).await;
}
