//! Certificates of services, as objects of the store.
//!
//! A certificate is a group of keys (see [`holdfast_client::certificates`]) that one transaction changes, so
//! every reader finds a certificate with its own key. Each change is planned from one state and applies only
//! if the certificate has not changed since; therefore two nodes never both renew it.
//!
//! | module | content |
//! |---|---|
//! | [`plan`] | what an import, an issue, a request, a rollback or a revocation writes |
//! | [`activation`] | when the next version of an encryption certificate or of the service CA is used |
//! | [`approval`] | what may be renewed |
//! | [`stored`] | reads what is stored |
//! | [`history`] | reads earlier versions |
//! | [`copies`] | destroys the copies of destroyed keys |
//! | [`change`] | writes plaintext and secrets in one revision |
//! | [`rules`] | what every write must leave of a certificate |
//! | [`renewal`] | when a certificate is due |
//!
//! Not here: signing ([`crate::features::certificates::signing`]), requests of clients ([`crate::features::certificates::api`]), the loop
//! that renews ([`crate::features::certificates::task`]).

pub(crate) mod activation;
pub(crate) mod api;
pub(crate) mod approval;
pub(crate) mod change;
pub(crate) mod copies;
pub(crate) mod history;
pub(crate) mod plan;
pub(crate) mod renewal;
pub(crate) mod rules;
pub(crate) mod signing;
pub(crate) mod stored;
pub(crate) mod task;
