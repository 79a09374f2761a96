//! Emergency overrides: applied, reported and expired at runtime, with and without servers.

use std::{
    fs,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use holdfast_client::{
    Client, ClientOptions, Config, ConfigBuilder, ConfigError, Context, Layer, Origin, Override,
    OverrideFormat, OverrideTerms, Secret, StartPolicy,
};
use serde::Deserialize;

use crate::{fake::Cluster, wait_until};

const TIMEOUT: Duration = Duration::from_secs(5);
const HOUR: Duration = Duration::from_secs(3_600);

#[derive(Debug, Deserialize)]
struct Shop {
    number: u64,
    host: String,
}

/// A cluster `home` with the administrator `client/admin`, and a service.
struct Home {
    cluster: Cluster,
    client: Client,
    folder: tempfile::TempDir,
}

impl Home {
    async fn new() -> Self {
        let cluster = Cluster::start(1);
        cluster.shared.state().administrators = vec!["client/admin".to_owned()];
        let client = cluster.client_of("home", ClientOptions::default());
        client.put("shop/number", "1").await.unwrap();
        client.put("shop/host", "db-1").await.unwrap();
        client.put("shop/number@node:db7", "7").await.unwrap();
        Self {
            cluster,
            client,
            folder: tempfile::tempdir().unwrap(),
        }
    }

    fn file(&self) -> PathBuf {
        self.folder.path().join("override")
    }

    fn builder(&self) -> ConfigBuilder<Shop> {
        self.client
            .config("shop/")
            .node("db7")
            .check_every(Duration::from_millis(100))
            .cache_with_key(self.folder.path().join("cache"), Secret::new([7; 32]))
            .start(StartPolicy::ServerThenCache {
                wait: Duration::from_millis(300),
            })
            .override_file(self.file())
            .override_authority(include_bytes!("trust/ca.crt").to_vec())
    }

    async fn open(&self) -> Config<Shop> {
        self.builder().open().await.unwrap()
    }

    /// Signs fields as `client/admin` and installs the override file.
    fn place(&self, lifetime: Duration, fields: &str) {
        replace(&self.file(), &signed(lifetime, fields));
    }

    fn kill(&mut self) {
        self.cluster.nodes.iter_mut().for_each(|node| node.kill());
    }
}

fn signed(lifetime: Duration, fields: &str) -> String {
    let context = Context {
        cluster: "home".to_owned(),
        endpoints: Vec::new(),
        ca: include_bytes!("trust/ca.crt").to_vec(),
        cert: include_bytes!("trust/client.crt").to_vec(),
        key: include_bytes!("trust/client.key").to_vec(),
        ..Context::default()
    };
    let terms = OverrideTerms {
        prefix: "shop/".to_owned(),
        lifetime,
        reason: "the database moved".to_owned(),
    };
    let now = SystemTime::now();
    Override::sign(&context, &terms, OverrideFormat::Toml, fields, now).unwrap()
}

fn replace(file: &Path, text: &str) {
    let new = file.with_extension("new");
    fs::write(&new, text).unwrap();
    fs::rename(new, file).unwrap();
}

async fn number_is(config: &Config<Shop>, number: u64) {
    let what = format!("the number is {number}: {:?}", config.status());
    wait_until(&what, async || config.load().number == number).await;
}

async fn problem(config: &Config<Shop>, word: &str) {
    wait_until(word, async || {
        let problem = config.status().override_problem;
        problem.is_some_and(|problem| problem.contains(word))
    })
    .await;
}

#[tokio::test]
async fn an_override_ranks_above_the_environment() {
    let home = Home::new().await;
    home.place(HOUR, "number = 99");
    let variables = [("SHOP_NUMBER", "8"), ("SHOP_HOST", "db-8")];
    let variables = variables.map(|(name, text)| (name.to_owned(), text.to_owned()));
    let builder = home.builder().env_from("SHOP_", variables);
    let shop = builder.open().await.unwrap().load_full();
    assert_eq!((shop.number, shop.host.as_str()), (99, "db-8"));
}

#[tokio::test]
async fn an_override_has_priority_is_reported_and_expires() {
    let home = Home::new().await;
    let config = home.open().await;
    assert_eq!(config.load().number, 7);
    let mut changes = config.subscribe();
    home.place(Duration::from_secs(4), "number = 42\n");
    number_is(&config, 42).await;
    assert_eq!(
        config.load().host,
        "db-1",
        "other fields come from the store"
    );
    assert!(changes.has_changed().unwrap());
    changes.mark_unchanged();
    let status = config.status();
    let in_use = status.override_in_use.unwrap();
    assert_eq!(
        (in_use.signer(), in_use.reason()),
        ("client/admin", "the database moved")
    );
    assert_eq!(status.override_problem, None);
    let explained = config.explain("number").unwrap();
    assert_eq!(
        (explained.layer, &*explained.author),
        (Layer::Override, "client/admin")
    );
    wait_until("a report has arrived", async || {
        let state = home.cluster.shared.state();
        let over = state
            .reports
            .last()
            .and_then(|report| report.r#override.clone());
        over.is_some_and(|over| over.signer == "client/admin" && over.reason == in_use.reason())
    })
    .await;
    // Changes in the store still apply to other fields.
    let written = home.client.put("shop/host", "db-2").await.unwrap();
    assert!(config.wait_for(written.revision.get(), TIMEOUT).await);
    assert_eq!((config.load().number, &*config.load().host), (42, "db-2"));

    number_is(&config, 7).await;
    assert!(SystemTime::now() >= in_use.expires());
    assert!(changes.has_changed().unwrap());
    assert_eq!(config.status().override_in_use, None);
    problem(&config, "expired").await;
    assert_eq!(
        config.explain("number").unwrap().layer,
        Layer::Node("db7".to_owned())
    );
    wait_until("a report has arrived", async || {
        let state = home.cluster.shared.state();
        state
            .reports
            .last()
            .is_some_and(|report| report.r#override.is_none())
    })
    .await;
}

#[tokio::test]
async fn an_override_works_while_all_servers_are_down() {
    let mut home = Home::new().await;
    let config = home.open().await;
    wait_until("the administrators are cached", async || {
        config.status().cached == config.status().revision
    })
    .await;
    // The administrators are stored in the cache, so wait for it before the servers stop.
    home.place(HOUR, "number = 41\n");
    number_is(&config, 41).await;
    wait_until("the state is cached", async || {
        config.status().cache_problem.is_none()
    })
    .await;
    drop(config);
    let config = home.open().await;
    home.kill();
    home.place(HOUR, "number = 42\n");
    number_is(&config, 42).await;
    drop(config);

    let config = home.open().await;
    assert_eq!(config.status().origin, Origin::Disk);
    assert_eq!(config.load().number, 42, "{:?}", config.status());
    fs::remove_file(home.file()).unwrap();
    number_is(&config, 7).await;
    assert_eq!(config.status().override_problem, None);
}

#[tokio::test]
async fn an_invalid_override_changes_nothing_and_is_reported() {
    let home = Home::new().await;
    let config = home.open().await;
    let good = signed(HOUR, "number = 42\n");
    replace(&home.file(), &good.replace("42", "43"));
    problem(&config, "was changed after client/admin signed it").await;
    assert_eq!(config.load().number, 7);
    replace(&home.file(), &good);
    number_is(&config, 42).await;
    assert_eq!(config.status().override_problem, None);

    // A truncated file, and one with a value of the wrong type: the previous override stays in use.
    replace(&home.file(), &good[..good.len() / 2]);
    problem(&config, "not a valid emergency override").await;
    assert_eq!(config.load().number, 42);
    home.place(HOUR, "number = \"hunter2\"\n");
    problem(
        &config,
        "number: expected a whole number from 0 to 18446744073709551615, found text",
    )
    .await;
    let status = config.status();
    assert_eq!((config.load().number, status.rejected), (42, None));
    assert!(!format!("{:?}", config.status()).contains("hunter2"));
    // Changes in the store still apply to other fields.
    let written = home.client.put("shop/host", "db-2").await.unwrap();
    assert!(config.wait_for(written.revision.get(), TIMEOUT).await);
    assert_eq!((config.load().number, &*config.load().host), (42, "db-2"));
}

#[tokio::test]
async fn overrides_of_former_administrators_are_rejected() {
    let home = Home::new().await;
    home.cluster.shared.state().administrators = vec!["client/other".to_owned()];
    home.place(HOUR, "number = 42\n");
    let config = home.open().await;
    problem(&config, "was not an administrator").await;
    assert_eq!(config.load().number, 7);
    drop(config);
    home.cluster
        .shared
        .state()
        .administrators
        .push("client/admin".to_owned());
    let config = home.open().await;
    number_is(&config, 42).await;
}

#[tokio::test]
async fn opening_fails_if_the_ca_for_overrides_is_unknown() {
    let home = Home::new().await;
    let config = home.client.config::<Shop>("shop/");
    let refused = config.override_file(home.file()).open().await;
    assert_eq!(refused.err(), Some(ConfigError::OverrideAuthority));
}

#[tokio::test]
async fn an_override_can_repair_an_invalid_state_and_outlives_its_expiry_if_needed() {
    let home = Home::new().await;
    let config = home.open().await;
    home.client
        .put("shop/number@node:db7", "seven")
        .await
        .unwrap();
    wait_until("the change is rejected", async || {
        config.status().rejected.is_some()
    })
    .await;
    home.place(Duration::from_secs(4), "number = 42\n");
    number_is(&config, 42).await;
    assert_eq!(
        config.status().rejected,
        None,
        "the state is valid with the override"
    );
    wait_until("the override has expired", async || {
        config.status().rejected.is_some()
    })
    .await;
    problem(&config, "still in use").await;
    assert_eq!(config.load().number, 42);
}

#[tokio::test]
async fn the_cached_state_is_valid_without_the_override() {
    let mut home = Home::new().await;
    let config = home.open().await;
    let kept = config.status().revision;
    wait_until("the state is cached", async || {
        config.status().cached == kept
    })
    .await;
    let broken = home.client.put("shop/number@node:db7", "seven").await;
    let broken = broken.unwrap().revision.get();
    wait_until("the change is rejected", async || {
        config.status().rejected.is_some()
    })
    .await;
    home.place(HOUR, "number = 42\n");
    number_is(&config, 42).await;
    assert!(config.status().revision >= broken);
    drop(config);
    home.kill();
    fs::remove_file(home.file()).unwrap();
    let config = home.open().await;
    assert_eq!((config.load().number, config.status().revision), (7, kept));
}

#[tokio::test]
async fn a_service_starts_despite_an_invalid_override() {
    let home = Home::new().await;
    home.place(HOUR, "number = \"x\"\n");
    let config = home.open().await;
    assert_eq!(config.load().number, 7);
    problem(
        &config,
        "number: expected a whole number from 0 to 18446744073709551615, found text",
    )
    .await;
    home.place(HOUR, "number = 42\n");
    number_is(&config, 42).await;
    assert_eq!(config.status().override_problem, None);
}

#[tokio::test]
async fn an_override_spells_names_as_keys_do() {
    let home = Home::new().await;
    home.place(Duration::from_secs(600), r#""%2Fapi" = 2"#);
    let builder = home.client.config::<serde_json::Value>("shop/");
    let builder = builder.override_authority(*include_bytes!("trust/ca.crt"));
    let config = builder.override_file(home.file()).open().await.unwrap();
    wait_until("the override applies", async || config.load()["/api"] == 2).await;
}
