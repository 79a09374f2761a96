//! A whole product with an embedded replica: a shop that its customer manages on one admin page.
//!
//! ```sh
//! for name in CLUSTER_SECRET RECOVERY_SECRET ADMIN_PASSWORD; do export $name=$(openssl rand -hex 32); done
//! export ADDRESSES=127.0.0.1:7101,127.0.0.1:7102,127.0.0.1:7103
//! shop() { cargo run -p holdfast-server --example embedded_service -- "$@"; }
//! shop /tmp/a 127.0.0.1:8441 127.0.0.1:7101 &
//! shop /tmp/b 127.0.0.1:8442 127.0.0.1:7102 &
//! shop /tmp/c 127.0.0.1:8443 127.0.0.1:7103 &
//! ```
//!
//! Open `https://localhost:8441`, and sign in with your name and `$ADMIN_PASSWORD`. The browser warns until you upload a
//! certificate that it trusts.
//!
//! If a shop does not start, its error names the repair. Start it once with that repair after the other arguments:
//!
//! | repair | when |
//! |---|---|
//! | `replace` | its folder is lost or damaged, and most shops still run |
//! | `recover` | most other shops are lost for good, or it has lost writes that no other shop has |
//! | `restore FILE` | every folder is lost or damaged; `FILE` is a download, or a backup in the subfolder `backups` |

use std::io::{self, Write as _};
use std::sync::atomic::{AtomicBool, Ordering};
use std::{collections::BTreeSet, convert::Infallible, env, error::Error};
use std::{fmt::Display, sync::Arc, time::Duration};

use anyhow::{Context as _, ensure};
use axum::extract::{Path, Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{Html, IntoResponse as _, Response};
use axum::routing::{get, post, put};
use axum::{Extension, Router, middleware, middleware::Next, serve::Listener};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use blake3::Hash;
use holdfast_server::client::certificates::{IssueCertificate, KeyedCertificate, TlsCertificate};
use holdfast_server::client::{Client, Config, Revision, SaveError, Secret, WriteError};
use holdfast_server::client::{ReadError, Reason, transit::TransitKey};
use holdfast_server::{Embedded, Health, Node};
use hyper_util::{rt::TokioIo, rt::TokioTimer, service::TowerToHyperService};
use serde_json::json;
use tokio::{net::TcpListener, time};

#[derive(serde::Deserialize)]
struct Settings {
    greeting: String,
    report_minutes: u64,
    #[expect(dead_code, reason = "a real job would send its report by mail")]
    mail_password: Option<Secret<String>>,
}

/// Each part follows the cluster, and keeps working without a majority.
#[derive(Clone)]
struct Shop {
    client: Client,
    health: Health,
    settings: Config<Settings>,
    certificate: TlsCertificate,
    key: TransitKey,
    runs_job: Arc<AtomicBool>,
}

/// An error is printed with all its causes, which name the file and the repair.
#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let arguments = Vec::from_iter(arguments.iter().map(String::as_str));
    let [dir, https, listen, ref repair @ ..] = arguments[..] else {
        anyhow::bail!(USAGE);
    };
    let var = |name| env::var(name).with_context(|| format!("set the variable {name}"));
    let password = var("ADMIN_PASSWORD")?;
    ensure!(
        password.len() >= 16,
        "ADMIN_PASSWORD is too short; use at least 16 characters"
    );
    // The logs may go to a full disk, where the report of a lost line would panic.
    let logs = tracing_subscriber::fmt().log_internal_errors(false);
    logs.with_env_filter("warn,openraft=off").init();

    let replica = Embedded::new(dir)
        .listen(listen)
        .cluster(var("CLUSTER_SECRET")?, var("ADDRESSES")?.split(','))
        .recovery_secret(var("RECOVERY_SECRET")?);
    match *repair {
        [] => {}
        ["replace"] => replica.replace().await?,
        ["recover"] => {
            let recovery = replica.recover().await?;
            say(&recovery);
            recovery.apply().await?;
        }
        ["restore", file] => replica.restore(file).await?,
        _ => anyhow::bail!(USAGE),
    }
    let node = replica.start().await?;
    let shop = open(&node).await?;
    tokio::select! {
        result = serve(https, &shop, &password) => result?,
        () = run_job(&shop) => {}
        stopped = node.wait() => return Err(stopped.into()),
        result = tokio::signal::ctrl_c() => result?,
    }
    node.shutdown().await;
    Ok(())
}

/// Writes only at the first start. Later starts therefore work on a full disk, and the page reports that among its findings.
async fn open(node: &Node) -> anyhow::Result<Shop> {
    let (client, web) = (node.client(), CERTIFICATE.parse()?);
    let first = IssueCertificate {
        names: vec!["localhost".into()],
        ..IssueCertificate::default()
    };
    client.certificates().create_if_absent(&web, first).await?;
    client.transit().create_if_absent(&KEY.parse()?).await?;
    let settings = client
        .config::<Settings>(PREFIX)
        .defaults(json!({ "greeting": "Welcome", "report_minutes": 60 }))
        .allow_empty_start()
        .reveal("the shop runs")
        .validate(|settings| match settings.report_minutes {
            1..=1440 => Ok(()),
            _ => Err("report_minutes must be between 1 and 1440"),
        });
    Ok(Shop {
        settings: settings.open().await?,
        certificate: client.tls_certificate(web).open().await?,
        key: client.transit().key(KEY.parse()?, "reports").open().await?,
        health: node.health(),
        runs_job: Arc::default(),
        client,
    })
}

async fn serve(address: &str, shop: &Shop, password: &str) -> anyhow::Result<()> {
    let password = blake3::hash(password.as_bytes());
    let routes = Router::new()
        .route("/settings", get(show).put(save))
        .route("/history", get(history))
        .route("/undo/{revision}", post(undo))
        .route("/certificate", put(upload_certificate))
        .route("/key", post(rotate_key))
        .route("/backup", post(download_backup))
        .route("/status", get(status))
        // The routes above need the password.
        .route_layer(middleware::from_fn_with_state(password, sign_in))
        .route("/", get(Html(include_str!("embedded_service.html"))))
        .route("/greeting", get(greeting))
        .route("/ready", get(ready))
        .with_state(shop.clone());
    let tls = tokio_rustls::TlsAcceptor::from(Arc::new(shop.certificate.server_config()));
    let mut listener = TcpListener::bind(address).await?;
    say(format!("serving at https://{address}"));
    loop {
        let (stream, _) = Listener::accept(&mut listener).await;
        let handshake = time::timeout(Duration::from_secs(10), tls.accept(stream));
        let routes = TowerToHyperService::new(routes.clone());
        tokio::spawn(async move {
            let stream = TokioIo::new(handshake.await??);
            let mut http = hyper::server::conn::http1::Builder::new();
            http.timer(TokioTimer::new());
            anyhow::Ok(http.serve_connection(stream, routes).await?)
        });
    }
}

/// The name of the person who has signed in. All share one password here; a real product has accounts.
type Person = Extension<String>;

/// The page adds name and password to each request. Without a cookie or a `WWW-Authenticate` header, the browser has nothing
/// that it could add to a request from another site.
async fn sign_in(State(expected): State<Hash>, mut request: Request, next: Next) -> Answer {
    match credentials(request.headers()) {
        // Hashes are compared in constant time.
        Some((person, password)) if password == expected => request.extensions_mut().insert(person),
        _ => return Err((StatusCode::UNAUTHORIZED, "wrong name or password".into())),
    };
    let answer = next.run(request).await;
    Ok(([(header::CACHE_CONTROL, "no-store")], answer).into_response())
}

fn credentials(headers: &HeaderMap) -> Option<(String, Hash)> {
    let value = headers.get(header::AUTHORIZATION)?.to_str().ok()?;
    let decoded = BASE64_STANDARD.decode(value.strip_prefix("Basic ")?).ok()?;
    let (name, password) = str::from_utf8(&decoded).ok()?.split_once(':')?;
    (!name.is_empty()).then(|| (name.into(), blake3::hash(password.as_bytes())))
}

async fn greeting(shop: State<Shop>) -> String {
    shop.settings.load().greeting.clone()
}

/// Not `Health::ready`, which needs a majority: the survivor of two nodes cannot save, but it still serves.
async fn ready(shop: State<Shop>) -> Answer<()> {
    shop.health.alive().map_err(unavailable)
}

async fn show(shop: State<Shop>) -> Answer<String> {
    Ok(json!(shop.settings.form().await.map_err(not_saved)?).to_string())
}

async fn save(shop: State<Shop>, person: Person, form: String) -> Answer<()> {
    let form = serde_json::from_str(&form).map_err(invalid)?;
    let saved = shop.settings.save(&form, person.0).await;
    saved.map(drop).map_err(not_saved)
}

async fn undo(shop: State<Shop>, person: Person, to: Path<u64>, form: String) -> Answer<()> {
    let form = serde_json::from_str(&form).map_err(invalid)?;
    let to = Revision::new(*to).ok_or_else(|| invalid("revisions begin with 1"))?;
    let saved = shop.settings.undo(&form, to, person.0).await;
    saved.map(drop).map_err(not_saved)
}

async fn history(shop: State<Shop>) -> Answer<String> {
    let history = shop.client.history(PREFIX, Default::default()).await;
    let versions = history.map_err(unavailable)?.versions;
    let entries = versions.iter().map(|version| &version.entry);
    // A deletion has no lease, so only the version before it shows that it ends a lock.
    let locks = entries.clone().filter(|entry| entry.is_lock_key());
    let locks = BTreeSet::from_iter(locks.map(|entry| &entry.key));
    let mut changes = Vec::new();
    for entry in entries.filter(|entry| !locks.contains(&entry.key)) {
        let (revision, at) = (entry.modified.get(), entry.at.as_millis());
        let key = entry.key.to_string();
        changes.push(json!({ "revision": revision, "at": at, "key": key, "by": entry.note }));
    }
    Ok(json!(changes).to_string())
}

/// Takes the chain and the private key as one PEM text, and returns the warnings.
async fn upload_certificate(shop: State<Shop>, person: Person, pem: String) -> Answer<String> {
    let pair = KeyedCertificate::from_pem(pem.as_bytes(), pem.as_bytes()).map_err(invalid)?;
    // Otherwise one upload could lock the customer out of this page.
    pair.chain().check_for_browsers().map_err(invalid)?;
    let name = CERTIFICATE.parse().map_err(invalid)?;
    let certificates = shop.client.certificates();
    let imported = certificates.import(&name, &pair, None, &person).await;
    Ok(imported.map_err(not_written)?.warnings.join("\n"))
}

async fn rotate_key(shop: State<Shop>, person: Person) -> Answer<String> {
    let name = KEY.parse().map_err(invalid)?;
    let version = shop.client.transit().rotate(&name, &person).await;
    Ok(version.map_err(unavailable)?.to_string())
}

async fn download_backup(shop: State<Shop>) -> Answer<Vec<u8>> {
    let backups = shop.client.backups();
    let made = backups.create(None).await.map_err(unavailable)?.backup;
    let test_restore = backups.verify(made.member, &made.name, true);
    test_restore.await.map_err(unavailable)?;
    let parts = backups.fetch(made.member, &made.name).await;
    let (mut parts, mut file) = (parts.map_err(unavailable)?, Vec::new());
    while let Some(part) = parts.next().await.map_err(unavailable)? {
        file.extend(part);
    }
    Ok(file)
}

/// Needs no majority, so the page can tell why it cannot save.
async fn status(shop: State<Shop>) -> Answer<String> {
    let health = shop.client.cluster().health().await.map_err(unavailable)?;
    // The solutions of findings are commands, which the customer does not have.
    let mut findings = Vec::from_iter(health.findings.into_iter().map(|it| it.description));
    let (settings, web) = (shop.settings.status(), shop.certificate.status());
    findings.extend(settings.rejected.map(|it| it.error.to_string()));
    findings.extend(settings.problem.into_iter().chain(web.problem));
    let status = json!({
        "findings": findings,
        "certificate": web.certificate.subject,
        "key": shop.key.versions().await.ok().map(|key| key.active),
        "runs_job": shop.runs_job.load(Ordering::Relaxed),
    });
    Ok(status.to_string())
}

/// All nodes wait for the lock, and its holder writes the reports.
async fn run_job(shop: &Shop) {
    loop {
        let Err(error) = write_reports(shop).await;
        shop.runs_job.store(false, Ordering::Relaxed);
        tracing::warn!("this node writes no reports for now: {error:#}");
        time::sleep(Duration::from_secs(1)).await;
    }
}

async fn write_reports(shop: &Shop) -> anyhow::Result<Infallible> {
    let lock = shop.client.lock(JOB_LOCK, Default::default()).await?;
    shop.runs_job.store(true, Ordering::Relaxed);
    loop {
        let report = shop.key.encrypt(b"no orders", b"").await?;
        say(format!("report: {report}"));
        tokio::select! {
            () = time::sleep(Duration::from_mins(shop.settings.load().report_minutes)) => {}
            () = lock.lost() => anyhow::bail!("it has lost the lock"),
        }
    }
}

/// Not `println!`, which panics if the output goes to a full disk.
fn say(line: impl Display) {
    drop(writeln!(io::stdout(), "{line}"));
}

type Answer<T = Response> = Result<T, Failure>;
type Failure = (StatusCode, String);

fn not_saved(error: SaveError) -> Failure {
    match error {
        SaveError::Conflict => (StatusCode::CONFLICT, error.to_string()),
        SaveError::Read(ReadError::Unreachable { .. }) => unavailable(error),
        SaveError::Write(error) => not_written(error),
        _ => invalid(error),
    }
}

fn not_written(error: WriteError) -> Failure {
    match error {
        WriteError::Invalid { message }
        | WriteError::Refused {
            reason: Reason::Invalid | Reason::TooLarge,
            message,
        } => invalid(message),
        _ => unavailable(error),
    }
}

fn invalid(error: impl Into<Box<dyn Error + Send + Sync>>) -> Failure {
    (StatusCode::UNPROCESSABLE_ENTITY, with_causes(error.into()))
}

fn unavailable(error: impl Into<Box<dyn Error + Send + Sync>>) -> Failure {
    (StatusCode::SERVICE_UNAVAILABLE, with_causes(error.into()))
}

fn with_causes(error: Box<dyn Error + Send + Sync>) -> String {
    format!("{:#}", anyhow::Error::from_boxed(error))
}

const USAGE: &str =
    "usage: embedded_service DIR HTTPS_ADDRESS REPLICA_ADDRESS [replace | recover | restore FILE]";
const PREFIX: &str = "shop/";
const JOB_LOCK: &str = "shop/job";
const CERTIFICATE: &str = "web";
const KEY: &str = "reports";
