//! What clients may not do to the keys and records of escrow.

use std::collections::BTreeSet;

use holdfast_core::State;
use holdfast_kernel::{
    admission::{
        Actor, Failure, Step,
        review::{Review, broken},
    },
    status::Reason,
};
use holdfast_model::{
    escrow::{self, ACTIVE, FOLDER, RECORDS, REVEALED},
    record::{Record, require},
};
use holdfast_proto::{Key, KeyRange, ValueKind, limits};

pub(super) fn applies_to(step: &Step<'_>) -> bool {
    match step {
        Step::Put(put) => put.key.starts_with(FOLDER.as_bytes()),
        Step::Delete(range) => escrow::parts(range.start()).is_some(),
        Step::Compare(_) => false,
    }
}

pub(super) fn review(review: &mut Review<'_>) -> Result<(), Failure> {
    let (Actor::Client(caller) | Actor::Approver { caller, .. }) = review.actor else {
        return Ok(());
    };
    for key in review.records(Record::Escrow) {
        require(review.after.get(key.as_bytes()).is_none(), || {
            "only nodes write what machines say about their keys".to_owned()
        })
        .map_err(broken(key))?;
    }
    let mut written = BTreeSet::new();
    for key in review.changed {
        let Some([machine, name, _]) = escrow::parts(key.as_bytes()) else {
            continue;
        };
        check_marker(review, key)?;
        if review.after.get(key.as_bytes()).is_some() {
            written.insert(machine);
        } else if key.as_bytes().ends_with(ACTIVE.as_bytes()) && !name.is_empty() {
            check_not_revived(review, key, machine, name)?;
        }
    }
    let own = caller.author().strip_prefix("client/");
    match own.filter(|own| written.contains(own)) {
        Some(machine) => check_quota(review, machine),
        None => Ok(()),
    }
}

/// The mark of a reveal makes a machine replace its secret, so it lasts as long as that secret.
fn check_marker(review: &mut Review<'_>, marker: &Key) -> Result<(), Failure> {
    let Some(secret) = marker.as_bytes().strip_suffix(REVEALED.as_bytes()) else {
        return Ok(());
    };
    let secret = Key::new(secret).map_err(|why| broken(marker)(why.into()))?;
    review.rely_on(KeyRange::single(&secret));
    let is_kept = match review.after.get(marker.as_bytes()) {
        Some(entry) => entry.meta.lease.is_none() && entry.value.kind() != ValueKind::Sealed,
        None => review.after.get(secret.as_bytes()).is_none(),
    };
    require(is_kept, || {
        "without this marker, a revealed key would not be replaced; delete it together with its secret".to_owned()
    })
    .map_err(broken(marker))
}

/// Without a record, only the newest marker says that the older secrets are dead.
fn check_not_revived(
    review: &Review<'_>,
    marker: &Key,
    machine: &str,
    name: &str,
) -> Result<(), Failure> {
    let folder = KeyRange::prefix(format!("{}{name}/", escrow::folder_of(machine)));
    let newest = |state: &State| {
        let markers = state.range(&folder);
        let markers = markers.filter(|(key, _)| key.as_bytes().ends_with(ACTIVE.as_bytes()));
        markers.map(|(_, entry)| entry.meta.revision).max()
    };
    let left = newest(review.after);
    let has_record = review.after.get(format!("{RECORDS}{machine}").as_bytes());
    let is_revived = has_record.is_none() && left.is_some() && left < newest(review.before);
    require(!is_revived, || {
        "without this marker, a replaced key would count as active; delete the secret alone, or the whole folder"
            .to_owned()
    })
    .map_err(broken(marker))
}

/// One machine must not fill the store.
fn check_quota(review: &mut Review<'_>, machine: &str) -> Result<(), Failure> {
    let folder = escrow::folder_of(machine);
    let range = KeyRange::prefix(&folder);
    let sizes = review
        .after
        .range(&range)
        .map(|(key, entry)| key.as_bytes().len() + entry.meta.bytes as usize + KEY_OVERHEAD_BYTES);
    if sizes.sum::<usize>() > limits::ESCROW_MACHINE_BYTES {
        let status = Reason::TooMany.status(format!(
            "{folder} would exceed the {} MiB that a machine may store; nothing was written; delete its replaced keys",
            limits::ESCROW_MACHINE_BYTES >> 20
        ));
        return Err(status.into());
    }
    review.rely_on(range);
    Ok(())
}

/// About what a key costs in memory besides its name and value.
const KEY_OVERHEAD_BYTES: usize = 512;
