//! Carries out what the [planner](holdfast_plan) decides for sets of files, and tells it what happens. Nothing here decides.
//!
//! | module | does |
//! |---|---|
//! | `supervisor`, `rules`, `driver` | give each service with its sets a planner, and pass its effects on |
//! | `executor` | runs the tasks of one set, one after the other |
//! | `source`, `held_keys`, `shelf` | build the newest files, and keep earlier ones |
//! | `journal`, `installation`, `app`, `edits`, `capture` | write the record and the files, and publish edits |
//! | `leftovers` | removes older files with secrets |
//! | `commands`, `hook`, `probe`, `unit` | check, reload, stop and start |
//! | `observer`, `repeated_probe`, `service_health`, `packages` | look at the service and the machine |
//! | `status` | describe a set for people and for other nodes |

mod app;
mod capture;
mod commands;
mod driver;
mod edits;
mod error;
mod executor;
mod held_keys;
pub(crate) mod hook;
mod installation;
mod journal;
mod leftovers;
mod observer;
pub(crate) mod packages;
mod probe;
mod repeated_probe;
mod rules;
pub(crate) mod service_health;
mod shelf;
mod source;
mod status;
mod supervisor;
#[cfg_attr(windows, path = "reconcile/windows_unit.rs")]
pub(crate) mod unit;

use std::sync::Arc;

use holdfast_client::Place;

pub(crate) use self::{
    driver::{ServiceLink, ServiceOrder},
    error::ReconcileError,
    shelf::discard_all as discard_kept_files,
    supervisor::{Drivers, Supervisor},
};
use crate::{error::chain, install::Copies, settings::SetSettings, values::MirrorPool};

/// What all parts of the executor of a set need.
#[derive(Clone)]
struct Context {
    settings: Arc<SetSettings>,
    place: Place,
    mirrors: Arc<MirrorPool>,
    copies: Copies,
    /// Whether a service with failover needs the set.
    has_failover: bool,
    /// Whether that has floating addresses.
    has_addresses: bool,
}

/// Runs work on the disk, and turns its error into a message.
async fn blocking<T: Send + 'static, E: std::error::Error + Send + 'static>(
    work: impl FnOnce() -> Result<T, E> + Send + 'static,
) -> Result<T, String> {
    match tokio::task::spawn_blocking(work).await {
        Ok(done) => done.map_err(|error| chain(&error)),
        Err(_) => Err("the work on the files panicked; this is a bug in kvagent".to_owned()),
    }
}

/// The first few items, and how many more there are.
fn summarize(items: &[String]) -> String {
    let shown = items.iter().take(MAX_SHOWN).map(String::as_str);
    let shown = shown.collect::<Vec<_>>().join(", ");
    match items.len().saturating_sub(MAX_SHOWN) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

const MAX_SHOWN: usize = 5;
