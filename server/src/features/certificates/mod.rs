//! Certificates of services, as objects of the store.
//!
//! A certificate is a group of keys (see [`holdfast_model::certificate`]) that one transaction changes, so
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
//! | [`renewal`], [`steps`] | when a certificate is due, and for which step |
//! | [`wait`] | how long a request waits after an answer that was refused or is not valid yet |
//! | [`derivation`] | finds the steps and the findings as certificates change |
//! | [`signing`] | the service CA |
//! | [`api`], [`task`], [`findings`] | requests of clients, the loop that renews, what needs attention |

pub(crate) mod activation;
pub(crate) mod api;
pub(crate) mod approval;
pub(crate) mod change;
pub(crate) mod copies;
mod derivation;
mod findings;
pub(crate) mod history;
pub(crate) mod plan;
pub(crate) mod renewal;
pub(crate) mod rules;
pub(crate) mod signing;
mod steps;
pub(crate) mod stored;
pub(crate) mod task;
mod wait;

use std::sync::Arc;

use holdfast_kernel::{
    admission::{
        Failure,
        review::{Destruction, Review},
    },
    context::NodeContext,
    derived::Derivations,
    dir::commands::Commands,
    feature::Feature,
};
use holdfast_proto::{limits, v1::certificates_server::CertificatesServer};
use tokio_util::task::TaskTracker;
use tonic::service::RoutesBuilder;

/// Certificates of services.
pub(crate) struct Certificates;

impl Feature for Certificates {
    fn serve(&self, context: &Arc<NodeContext>, routes: &mut RoutesBuilder) {
        let service = CertificatesServer::new(api::CertificatesService::new(context.clone()));
        routes.add_service(service.max_decoding_message_size(limits::MESSAGE_BYTES));
    }

    fn start(&self, context: &Arc<NodeContext>, tasks: &TaskTracker) {
        tasks.spawn(task::run(
            context.clone(),
            Commands::new(context.dir.path(), ISSUERS, "issuer"),
        ));
    }

    fn review(&self, review: &mut Review<'_>) -> Result<(), Failure> {
        rules::review(review)
    }

    fn review_destruction(
        &self,
        review: &mut Review<'_>,
        destruction: &Destruction<'_>,
    ) -> Result<(), Failure> {
        rules::review_destruction(review, destruction)
    }

    fn derive(&self, derivations: &mut Derivations) {
        derivations.add::<derivation::Revocations>();
        derivations.add::<derivation::Certificates>();
        derivations.add::<copies::Destructions>();
    }
}

/// Lists the commands that obtain certificates from other CAs, such as scripts for certbot, step or AD CS. They read a signing
/// request (PEM), and print the certificate with its chain.
const ISSUERS: &str = "certificate-issuers.toml";
