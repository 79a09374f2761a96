//! The manual (README, CONTRIBUTING and `docs/`) matches the programs and the repository.

mod commands;
mod help;
mod links;
pub(crate) mod page;
mod reference;
mod runbook;
mod tour;
pub(crate) mod transcript;
