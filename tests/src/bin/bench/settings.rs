//! How the cost of typed settings grows with their size: a start, an update, a form and a save.

use std::{
    collections::BTreeMap,
    net::TcpListener,
    time::{Duration, Instant},
};

use anyhow::{Context as _, ensure};
use holdfast_client::{Client, Config, Key, Operation, Secret, Transaction, Value};
use holdfast_server::Embedded;
use holdfast_tests::{figures, harness::Cluster, recovery};
use serde::{Deserialize, de::DeserializeOwned};

#[derive(Deserialize)]
#[allow(dead_code, reason = "serde reads the fields")]
struct Portal<P> {
    round: u32,
    providers: BTreeMap<String, P>,
}

/// Has [`KEYS_OF_PROVIDER`] keys with its tag.
#[derive(Deserialize)]
#[allow(dead_code, reason = "serde reads the fields")]
struct Provider<S = Secret<String>> {
    url: String,
    user: String,
    password: S,
    base: String,
    filter: String,
    port: u16,
    timeout: u32,
    retries: u8,
    enabled: bool,
}

#[derive(Deserialize)]
#[serde(tag = "kind")]
#[allow(dead_code, reason = "serde reads the fields")]
enum Tagged {
    Off,
    Ldap(Provider),
}

#[derive(Deserialize)]
#[allow(dead_code, reason = "serde reads the fields")]
struct Flattened {
    #[serde(flatten)]
    portal: Portal<Provider>,
}

/// The median times of the [`STEPS`].
type Times = [Duration; STEPS.len()];

/// Fails if ten times the size takes more than [`MAX_GROWTH`] times as long.
pub(crate) async fn measure() -> anyhow::Result<()> {
    let cluster = Cluster::start().await?;
    recovery::set_up(&cluster.context_file(), &cluster.folder().join("shares")).await?;
    let mut too_slow = table("remote", &cluster.client().await?).await?;
    drop(cluster);

    let folder = tempfile::tempdir()?;
    let address = TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string();
    let replica = Embedded::new(folder.path().join("replica"))
        .listen(address.clone())
        .cluster(hex::encode(rand::random::<[u8; 16]>()), [address])
        .recovery_secret(hex::encode(rand::random::<[u8; 16]>()));
    let node = replica.start().await?;
    node.ready_within(TIMEOUT).await?;
    too_slow.extend(table("embedded", &node.client()).await?);
    node.shutdown().await;

    ensure!(
        too_slow.is_empty(),
        "ten times the size takes more than {MAX_GROWTH} times as long: {}",
        too_slow.join("; ")
    );
    Ok(())
}

/// Returns the steps that grow too fast.
async fn table(store: &str, client: &Client) -> anyhow::Result<Vec<String>> {
    let columns = [&["type", "keys", "secrets"][..], &STEPS].concat();
    figures::table(&format!("Typed settings, {store}"), &columns);
    let too_slow = [
        rows::<Portal<Provider<String>>>(client, "plain", false).await?,
        rows::<Portal<Provider>>(client, "plain", true).await?,
        rows::<Portal<Tagged>>(client, "tagged", true).await?,
        rows::<Flattened>(client, "flattened", true).await?,
    ];
    let too_slow = too_slow.into_iter().flatten();
    Ok(too_slow.map(|step| format!("{store}, {step}")).collect())
}

async fn rows<T: DeserializeOwned + Send + Sync + 'static>(
    client: &Client,
    name: &str,
    has_secrets: bool,
) -> anyhow::Result<Vec<String>> {
    let mut too_slow = Vec::new();
    let mut smaller: Option<Times> = None;
    for keys in SIZES {
        let providers = keys / KEYS_OF_PROVIDER;
        let secrets = if has_secrets { providers } else { 0 };
        let prefix = format!("{name}-{keys}-{secrets}/");
        fill(client, &prefix, providers, has_secrets).await?;
        let times = times::<T>(client, &prefix).await?;

        let mut cells = vec![
            name.to_owned(),
            figures::grouped(keys),
            figures::grouped(secrets),
        ];
        cells.extend(times.map(|time| figures::rounded(time.as_secs_f64() * 1e3, "ms")));
        figures::row(&Vec::from_iter(cells.iter().map(String::as_str)));
        for (position, step) in STEPS.iter().enumerate() {
            if smaller.is_some_and(|smaller| times[position] > smaller[position] * MAX_GROWTH) {
                too_slow.push(format!(
                    "{step} of {name} with {keys} keys and {secrets} secrets"
                ));
            }
        }
        smaller = Some(times);
    }
    Ok(too_slow)
}

async fn times<T: DeserializeOwned + Send + Sync + 'static>(
    client: &Client,
    prefix: &str,
) -> anyhow::Result<Times> {
    let mut rounds = Vec::new();
    for round in 1..=ROUNDS {
        let mut began = Instant::now();
        let mut lap = || std::mem::replace(&mut began, Instant::now()).elapsed();

        // As a new process would be.
        let builder = client.config(prefix).instance(format!("round-{round}"));
        let config: Config<T> = builder.reveal("a measurement").open().await?;
        let open = lap();
        let written = client
            .put(format!("{prefix}round"), Value::Integer(0))
            .await?;
        ensure!(
            config.wait_for(written.revision, TIMEOUT).await,
            "no update"
        );
        let update = lap();
        let mut form = config.form().await?;
        let shown = lap();
        *form.settings.get_mut("round").context("no round")? = round.into();
        config.save(&form, "").await?;
        rounds.push([open, update, shown, lap()]);
    }
    Ok(std::array::from_fn(|step| {
        rounds.sort_unstable_by_key(|times| times[step]);
        rounds[ROUNDS / 2][step]
    }))
}

async fn fill(
    client: &Client,
    prefix: &str,
    providers: u64,
    has_secrets: bool,
) -> anyhow::Result<()> {
    client
        .put(format!("{prefix}round"), Value::Integer(0))
        .await?;
    for number in 0..providers {
        let key = |field: &str| Key::try_from(format!("{prefix}providers/p{number}/{field}"));
        let password = format!("password {number}");
        let mut transaction = Transaction::new().then(if has_secrets {
            Operation::put_secret(&key("password")?, Secret::from(password))
        } else {
            Operation::put(&key("password")?, Value::Text(password))
        });
        for (field, value) in [
            ("kind", Value::from("Ldap")),
            ("url", Value::Text(format!("ldaps://{number}.example"))),
            ("user", Value::from("portal")),
            ("base", Value::from("dc=example")),
            ("filter", Value::from("(objectClass=person)")),
            ("port", Value::Integer(636)),
            ("timeout", Value::Integer(30)),
            ("retries", Value::Integer(3)),
            ("enabled", Value::Boolean(true)),
        ] {
            transaction = transaction.then(Operation::put(&key(field)?, value));
        }
        client.transact(transaction, "").await?;
    }
    Ok(())
}

/// The update and the save change one field, and last until the configuration has it.
const STEPS: [&str; 4] = ["open", "update", "form", "save"];
const SIZES: [u64; 3] = [100, 1_000, 10_000];
const KEYS_OF_PROVIDER: u64 = 10;
const MAX_GROWTH: u32 = 15;
const ROUNDS: usize = 7;
const TIMEOUT: Duration = Duration::from_secs(60);
