//! Obtains the answer to a signing request, and does not let go of it until the decision about it is stored.

use std::sync::Arc;

use holdfast_core::State;
use holdfast_kernel::{
    context::NodeContext,
    dir::commands::{Commands, MAX_OUTPUT_BYTES, Printed},
};
use holdfast_model::certificate::{CertificateName, CertificatePart as Part};
use holdfast_proto::Backoff;
use tonic::Status;

use super::{said, writes};
use crate::features::certificates::{
    approval,
    plan::{self, Verdict},
    stored,
};

/// Runs the issuer, unless an answer is kept. An error means that there was no answer.
pub(super) async fn sign(
    context: &Arc<NodeContext>,
    issuers: &Commands,
    name: &CertificateName,
) -> Result<(), String> {
    let state = context.replica.store().view();
    let Some((issuer, request)) = approval::pending_request(&state, name).map_err(said)? else {
        return Ok(());
    };
    let revisions = revisions(&state, name);
    // An issuer can take minutes, and the view keeps old values in memory.
    drop(state);

    let certificate = name.clone();
    let kept = plan::plan(context, move |planner| planner.kept_answer(&certificate));
    let answer = if let Some(kept) = kept.await.map_err(said)? {
        kept.into_bytes()
    } else {
        let variable = ("HOLDFAST_CERTIFICATE", name.as_str());
        let printed = issuers.capture(&issuer, variable, &request).await;
        answer_in(printed.map_err(|error| error.to_string())?, &issuer)?
    };
    let order = Order {
        name: name.clone(),
        issuer,
        revisions,
        answer,
    };
    Arc::new(order).store(context).await;
    Ok(())
}

/// An output is an answer whenever the CA may have issued a certificate for it, however the issuer has ended.
fn answer_in(printed: Printed, issuer: &str) -> Result<Vec<u8>, String> {
    let Printed { output, outcome } = printed;
    let has_certificate = String::from_utf8_lossy(&output).contains("-----BEGIN CERTIFICATE-----");
    if has_certificate || output.len() > MAX_OUTPUT_BYTES {
        return Ok(output);
    }
    outcome.map_err(|error| error.to_string())?;
    if output.trim_ascii().is_empty() {
        return Err(format!(
            "the issuer {issuer} has printed nothing; it must print the certificate and its chain"
        ));
    }
    Ok(output)
}

/// A signing request with its answer.
struct Order {
    name: CertificateName,
    issuer: String,
    /// The [`revisions`] before the issuer ran.
    revisions: [u64; 3],
    answer: Vec<u8>,
}

impl Order {
    /// Tries again for as long as the request is the same, also if this node no longer leads.
    async fn store(self: &Arc<Self>, context: &Arc<NodeContext>) {
        let mut next_pause = BACKOFF.pauses();
        loop {
            let failure = match self.try_to_store(context).await {
                Ok(true) => return,
                Ok(false) => None,
                Err(status) => Some(status),
            };
            let state = context.replica.store().view();
            if !self.is_current(&state) {
                return;
            }
            if let Some(status) = failure {
                let why = format!(
                    "the answer of the issuer {} could not be stored yet: {}",
                    self.issuer,
                    status.message()
                );
                writes::report(context, state, &self.name, why).await;
            }
            tokio::time::sleep(next_pause()).await;
            // A write with an unknown outcome may have been applied meanwhile.
            if !context.read(|state| self.is_current(state)) {
                return;
            }
        }
    }

    /// Returns `false` if the certificate has changed between the plan and the write.
    async fn try_to_store(self: &Arc<Self>, context: &Arc<NodeContext>) -> Result<bool, Status> {
        let order = Arc::clone(self);
        let planned = plan::plan(context, move |planner| {
            let (verdict, change) =
                planner.judge_answer(&order.name, &order.issuer, &order.answer)?;
            // A later request can use the answer, but does not wait because of it.
            let counts = verdict == Verdict::Used || order.is_current(planner.history().state);
            Ok(counts.then_some((verdict, change)))
        });
        let name = &self.name;
        let Some((verdict, change)) = planned.await? else {
            tracing::info!(certificate = %name, "dropped the answer to an earlier signing request");
            return Ok(true);
        };
        let note = match verdict {
            Verdict::Used => writes::RENEWED,
            Verdict::Kept => writes::KEPT,
            Verdict::Refused(why) => {
                tracing::warn!(certificate = %name, %why, "refused the answer of an issuer");
                writes::NOT_RENEWED
            }
        };
        let written = writes::commit(context, name, &change, note).await?;
        Ok(written.is_some())
    }

    /// Whether the same request is pending, and no other answer to it was stored.
    fn is_current(&self, state: &State) -> bool {
        revisions(state, &self.name) == self.revisions
    }
}

fn revisions(state: &State, name: &CertificateName) -> [u64; 3] {
    [Part::Settings, Part::Request, Part::IssuerAnswer]
        .map(|part| stored::revision(state, &name.key(part)))
}

const BACKOFF: Backoff = Backoff::from_millis(1_000, 15_000);
