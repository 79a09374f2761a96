//! Finds a secret that a field has refused although the read has succeeded.
//!
//! A flattened `Option` then is `None`, and an untagged enum takes another variant. So a service would silently run
//! without what the secret was meant for.

use holdfast_model::setting::Content;
use holdfast_seal::field::observing;

use super::{FieldError, trials::Trials};

/// Fails for the first such secret that no other field has accepted.
pub(super) fn check(trials: &mut Trials<'_>) -> Result<(), FieldError> {
    let (run, observed) = observing(|| trials.run());
    if run.complaints.is_empty() || run.result.is_err() {
        return Ok(());
    }
    let unaccepted = trials.select(&|node| {
        let is_own = node.state.outcome.is_none();
        is_own && matches!(&node.content, Content::Secret(name) if !observed.accepted.contains(&**name))
    });
    for path in unaccepted {
        if trials.run_hiding(&path) == run {
            continue;
        }
        let error = match &trials.node(&path).content {
            Content::Secret(name) if observed.requested.contains(&**name) => {
                FieldError::new("the secret does not match the type of its field; write it again")
            }
            _ => FieldError::secret_for_plain_field(),
        };
        return Err(error.at(trials.names(&path)));
    }
    Ok(())
}
