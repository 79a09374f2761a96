//! What the services would decide, for a caller who only asks.

use holdfast_core::{
    access::{APPROVALS, Capability, Decision, EMERGENCY, Rights, Target},
    lock,
};
use holdfast_kernel::status::invalid;
use holdfast_proto::{Key, KeyRange};
use tonic::Status;

/// Converts a range as the services do: a lock is the range of its contenders.
pub(super) fn checked_range(capability: Capability, range: KeyRange) -> Result<KeyRange, Status> {
    match (capability, range.as_single()) {
        (Capability::Lock, Some(name)) => {
            let name = Key::new(name).map_err(invalid)?;
            Ok(lock::contenders(&name))
        }
        _ => Ok(range),
    }
}

/// Decides like [`holdfast_kernel::access::Permit`].
pub(super) fn decide<'a>(
    rights: &'a Rights,
    capability: Capability,
    range: Option<&KeyRange>,
) -> Decision<'a> {
    let Some(range) = range else {
        return rights.decide(capability, Target::Cluster);
    };
    if let Some(key) = range.as_single() {
        return match (
            capability,
            key.strip_prefix(APPROVALS),
            key.strip_prefix(EMERGENCY),
        ) {
            (Capability::Reveal, ..) => rights.decide(
                capability,
                Target::Key(holdfast_model::secret::final_key(key)),
            ),
            (Capability::Write, Some(key), _) => rights.decide_approval(capability, key),
            (Capability::Write, _, Some(key)) => rights.decide_emergency(capability, key),
            _ => rights.decide(capability, Target::Key(key)),
        };
    }
    let decision = rights.decide(capability, Target::Range(range));
    if capability == Capability::Read && decision.allowed {
        let listing = rights.decide(Capability::List, Target::Range(range));
        if !listing.allowed {
            return listing;
        }
    }
    decision
}
