//! A replicated store for settings, secrets and certificates, inside your program.
//!
//! Each instance of your program runs one replica. All replicas get the same secret and the same list of addresses:
//!
//! ```rust,no_run
//! use holdfast_server::{Embedded, client::Secret, client::kv::Recipe};
//! use std::env::var;
//!
//! #[derive(serde::Deserialize)]
//! pub struct Settings {
//!     pub timeout: u64,
//!     pub password: Secret<String>,
//!     pub card: String,
//! }
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     tracing_subscriber::fmt::init();
//!     let replica = Embedded::new("store")
//!         .listen(var("ADDRESS")?)
//!         .cluster(var("CLUSTER_SECRET")?, var("ADDRESSES")?.split(','))
//!         .recovery_secret(var("RECOVERY_SECRET")?);
//!     let node = replica.start().await?;
//!     let client = node.client();
//!
//!     client.put_if_absent("app/timeout", 30).await?;
//!     let (secrets, recipe) = (client.secrets(), Recipe::default());
//!     secrets.generate_if_absent("app/password", &recipe).await?;
//!     client.transit().create_if_absent(&"data".parse()?).await?;
//!     let key = client.transit().key("data".parse()?, "pay").open().await?;
//!     let encrypted = key.encrypt(b"4711", b"").await?;
//!     client.put_if_absent("app/card", encrypted).await?;
//!
//!     let config = client.config::<Settings>("app/").reveal("start");
//!     let settings = config.open().await?.load_full();
//!     let card = key.decrypt(&settings.card, b"").await?;
//!     println!("{} s, {}", settings.timeout, card.expose().escape_ascii());
//!     Err(node.wait().await.into())
//! }
//! ```
//!
//! [`Embedded`] starts a [`Node`], and repairs one that has lost its folder. [`Node::client`] returns a client of the SDK, which is the
//! module [`client`]. The other modules do what the commands of `kvd` do, such as [`init`], [`join`], [`backup`] and [`restore`].
//!
//! # Features
//!
//! * `programs` (default): the command line of `kvd`. To embed a replica, use `default-features = false`.
//! * `alerts`: alerts by webhook and e-mail
//! * `blocking`, `dns`, `envelopes`, `figment`, `formats`, `hsm`, `identities`, `keystore`, `schemas`: those of the SDK. Data that is
//!   encrypted with certificates needs `envelopes`.

// Each module uses only those after it: `cli`, `embedded`, `http`, `node`, `api`, `features`, `setup`. What every node does is in
// the crate `holdfast-kernel`; docs/internals/architecture.md describes the rest.

pub mod embedded;
#[cfg(feature = "programs")]
pub mod http;
pub mod node;

mod api;
#[cfg(feature = "programs")]
mod cli;
mod features;
mod listen;
mod setup;

#[cfg(feature = "programs")]
pub use cli::{command, demo, dev, run, telemetry};
pub use embedded::{Embedded, EmbeddedError};
pub use features::{
    backup,
    recovery::{recover, restore},
};
/// The SDK, for the client of an embedded replica.
pub use holdfast_client as client;
#[doc(inline)]
pub use holdfast_kernel::{
    dir::{self, configuration},
    identity::{self, JoinToken, tls},
    status,
};
pub use holdfast_proto::NodeName;
pub use holdfast_seal::Protector;
pub use node::Node;
pub use setup::{init, join, operator};

/// The names of gRPC metadata in requests and responses.
pub mod observe {
    #[doc(inline)]
    pub use holdfast_kernel::gate::native::{CLUSTER, LEADER};
}
