//! What `put_config` replaces, and what it leaves.

use std::collections::BTreeMap;

use holdfast_client::{KeyRange, PutOptions, RangeOptions, Secret, WriteError};
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use crate::{Cluster, TIMEOUT};

#[tokio::test]
async fn two_calls_at_once_never_mix() {
    let cluster = Cluster::start().await;
    for round in 0..10 {
        let [one, other] = ["one", "other"].map(|name| json!({format!("{name}{round}"): 1}));
        let put = |value| cluster.client.put_config("app/", value);
        let (first, second) = tokio::try_join!(put(&one), put(&other)).unwrap();
        let later = if first.revision > second.revision {
            one
        } else {
            other
        };
        assert_eq!(*cluster.open::<Json>("app/").await.load(), later);
    }
}

#[derive(Debug, PartialEq, Deserialize, Serialize)]
struct Newer {
    port: u16,
    #[serde(default = "ten_years")]
    keep_days: Option<u32>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    hosts: Vec<String>,
}

fn ten_years() -> Option<u32> {
    Some(3650)
}

#[tokio::test]
async fn a_structure_leaves_the_names_of_a_newer_version_but_not_its_own() {
    #[derive(Serialize)]
    struct Older {
        port: u16,
    }
    let cluster = Cluster::start().await;
    let client = &cluster.client;
    let mut newer = Newer {
        port: 80,
        keep_days: Some(7),
        hosts: vec!["a".to_owned()],
    };
    client.put_config("app/", &newer).await.unwrap();
    client
        .put_config("app/", &Older { port: 81 })
        .await
        .unwrap();
    newer.port = 81;
    assert_eq!(*cluster.open::<Newer>("app/").await.load(), newer);

    (newer.keep_days, newer.hosts) = (None, Vec::new());
    client.put_config("app/", &newer).await.unwrap();
    assert_eq!(*cluster.open::<Newer>("app/").await.load(), newer);

    client
        .put_config("app/", &Older { port: 81 })
        .await
        .unwrap();
    assert_eq!(*cluster.open::<Newer>("app/").await.load(), newer);
}

#[tokio::test]
async fn an_enum_leaves_nothing_of_its_earlier_variant() {
    #[derive(Debug, PartialEq, Deserialize, Serialize)]
    #[serde(untagged)]
    enum Storage {
        Disk { megabytes: u32 },
        Memory { bytes: u32 },
    }
    let cluster = Cluster::start().await;
    for storage in [Storage::Disk { megabytes: 1 }, Storage::Memory { bytes: 2 }] {
        cluster.client.put_config("app/", &storage).await.unwrap();
        assert_eq!(*cluster.open::<Storage>("app/").await.load(), storage);
    }

    #[derive(Debug, PartialEq, Deserialize, Serialize)]
    enum Login {
        Token(Secret<String>),
        Guest { name: Option<String> },
    }
    for login in [
        Login::Token(Secret::new("hunter2".to_owned())),
        Login::Guest { name: None },
    ] {
        cluster.client.put_config("login/", &login).await.unwrap();
        assert_eq!(*cluster.open::<Login>("login/").await.load(), login);
    }
}

#[tokio::test]
async fn a_prefix_without_its_slash_deletes_only_the_fields_of_the_type() {
    let cluster = Cluster::start().await;
    let client = &cluster.client;
    client
        .put_config("shop", &json!({"Port": 80, "Motto": "hi"}))
        .await
        .unwrap();
    let without_motto = json!({"Port": 80, "Motto": null});
    client.put_config("shop", &without_motto).await.unwrap();
    assert!(client.get("shopMotto").await.unwrap().is_none());

    client.put("shopping/port", 80).await.unwrap();
    let refused = client.put_config("shop", &without_motto).await;
    let Err(WriteError::Invalid { message }) = refused else {
        panic!("{refused:?}");
    };
    assert!(
        message.contains("shopping/port") && message.contains("\"shop/\""),
        "{message}"
    );
}

#[tokio::test]
async fn a_map_loses_its_last_entry_also_below_an_address() {
    let cluster = Cluster::start().await;
    let prefix = "users/ann@shop.test/";
    let mut allowed = BTreeMap::from([("mail".to_owned(), true)]);
    cluster.client.put_config(prefix, &allowed).await.unwrap();
    let config = cluster.open::<BTreeMap<String, bool>>(prefix).await;
    allowed.clear();
    let written = cluster.client.put_config(prefix, &allowed).await.unwrap();
    assert!(config.wait_for(written.revision, TIMEOUT).await);
    assert_eq!(*config.load(), allowed);

    // Released readers take only the keys of their own roles, and of the role `_empty`.
    let keys = async || {
        let page = cluster
            .client
            .range_all(KeyRange::prefix(prefix), RangeOptions::default());
        Vec::from_iter(
            page.await
                .unwrap()
                .entries
                .iter()
                .map(|it| it.key.to_string()),
        )
    };
    assert_eq!(keys().await, [format!("{prefix}_rollout@role:_none")]);
    cluster
        .client
        .put_config(prefix, &json!({"mail": false}))
        .await
        .unwrap();
    assert_eq!(keys().await, [format!("{prefix}mail")]);
}

#[tokio::test]
async fn leased_keys_stay_with_their_leases() {
    let cluster = Cluster::start().await;
    let client = &cluster.client;
    let guard = client.lock("app/job", Default::default()).await.unwrap();
    let leased = PutOptions {
        lease: Some(guard.lease().id()),
        ..PutOptions::default()
    };
    client.put_with("app/host", "here", leased).await.unwrap();
    let refused = client.put_config("app/", &json!({"host": "there"})).await;
    assert!(
        matches!(refused, Err(WriteError::Invalid { .. })),
        "{refused:?}"
    );
    for settings in [json!({"host": "here", "port": 1}), json!({"port": 2})] {
        client.put_config("app/", &settings).await.unwrap();
        let lease = client.lease_info(guard.lease().id()).await.unwrap();
        assert_eq!(lease.unwrap().keys.len(), 2);
    }
}
