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
//! | item | purpose |
//! |---|---|
//! | [`Embedded`] | describes a replica and starts it; repairs a cluster of which one, most or all folders are lost |
//! | [`Node`] | the running replica, which stops when you drop it |
//! | [`Health`] | answers the liveness and readiness probes of your program |
//! | [`client`] | the SDK; [`Node::client`] returns a client that needs no network |
//! | [`EmbeddedError`] | why a start or a repair has failed; the module [`error`] has the causes |
//!
//! A cluster tolerates the loss of one of three replicas, or two of five. Logs go to your program's `tracing` subscriber, and
//! measurements to its `metrics` recorder.
//!
//! The commands of `kvd` are no part of this library. To run a node as a process of its own, use that program.
//!
//! # Features
//!
//! * `programs` (default): the command line of `kvd`. To embed a replica, use `default-features = false`.
//! * `alerts`: alerts by webhook and e-mail
//! * `blocking`, `dns`, `envelopes`, `figment`, `formats`, `hsm`, `identities`, `keystore`, `schemas`: those of the SDK. Data that is
//!   encrypted with certificates needs `envelopes`.

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

// Each module uses only those after it: `cli`, `embedded`, `http`, `node`, `api`, `features`, `setup`. What every node does is in
// the crate `holdfast-kernel`; docs/internals/architecture.md describes the rest.

pub mod error;
#[doc(hidden)]
pub mod internal;
pub mod node;

mod api;
#[cfg(feature = "programs")]
mod cli;
mod embedded;
mod features;
#[cfg(feature = "programs")]
mod http;
mod listen;
mod setup;

pub use embedded::{Embedded, EmbeddedError};
pub use features::recovery::recover::{RecoverError, Recovered, Recovery};
/// The SDK, for the client of an embedded replica.
pub use holdfast_client as client;
pub use holdfast_proto::NodeName;
#[doc(inline)]
pub use node::{Health, Node};
