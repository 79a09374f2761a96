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
//! certificate that it trusts. A new shop first shows its set-up page, which asks for its name.
//!
//! A variable such as `SHOP_REPORT_MINUTES=5` fixes a setting on that node. The page then shows it, and cannot change it.
//!
//! If a shop does not start, its error names the repair. Start it once with that repair after the other arguments:
//!
//! | repair | when |
//! |---|---|
//! | `replace` | its folder is lost or damaged, and most shops still run |
//! | `recover` | most other shops are lost for good, or it has lost writes that no other shop has |
//! | `restore FILE` | every folder is lost or damaged; `FILE` is a download, or a backup in the subfolder `backups` |

mod admin;
mod answer;
mod certificate;
mod certificate_files;
mod job;
mod server;
mod settings;
mod sign_in;
mod status;

use std::io::{self, Write as _};
use std::{env, fmt::Display, sync::Arc, sync::atomic::AtomicBool};

use anyhow::{Context as _, ensure};
use holdfast_server::client::certificates::{IssueCertificate, TlsCertificate};
use holdfast_server::client::{Client, transit::TransitKey};
use holdfast_server::{Embedded, Health, Node};

use self::settings::ShopSettings;

/// Each part follows the cluster, and keeps working without a majority.
#[derive(Clone)]
struct Shop {
    client: Client,
    health: Health,
    settings: ShopSettings,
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
        result = server::serve(https, &shop, &password) => result?,
        () = job::run(&shop) => {}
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
        names: vec![FIRST_HOST.into()],
        ..IssueCertificate::default()
    };
    client.certificates().create_if_absent(&web, first).await?;
    client.transit().create_if_absent(&KEY.parse()?).await?;
    Ok(Shop {
        settings: ShopSettings::open(&client).await?,
        certificate: client.tls_certificate(web).open().await?,
        key: client.transit().key(KEY.parse()?, "reports").open().await?,
        health: node.health(),
        runs_job: Arc::default(),
        client,
    })
}

/// Not `println!`, which panics if the output goes to a full disk.
fn say(line: impl Display) {
    drop(writeln!(io::stdout(), "{line}"));
}

const USAGE: &str =
    "usage: embedded_service DIR HTTPS_ADDRESS REPLICA_ADDRESS [replace | recover | restore FILE]";
const PREFIX: &str = "shop/";
const CERTIFICATE: &str = "web";
/// The name in the certificate that serves until the first upload.
const FIRST_HOST: &str = "localhost";
const KEY: &str = "reports";
