//! What other writes may not do to a rotated login.
//!
//! A login has one value for all readers, and it changes at once. So it has no overrides, proposals or rollouts.

use holdfast_core::{State, secrecy};
use holdfast_kernel::admission::{
    Actor, Failure, Step,
    records::logins,
    review::{Destruction, Review, broken},
};
use holdfast_model::{
    proposal::{ChangeState, ProposedChange},
    record::{Record, Violation, require},
    rotation::{Part, Rotation},
};
use holdfast_proto::{Key, KeyRange, overrides};

pub(super) fn applies_to(state: &State, steps: &[Step<'_>]) -> bool {
    let is_of_login =
        |key: &[u8]| secrecy::with_settings(key).any(|it| logins::of(state, it).is_some());
    logins::exist(state)
        && steps.iter().any(|step| match step {
            Step::Put(put) => is_of_login(&put.key),
            Step::Delete(range) => range.as_single().is_none_or(|key| is_of_login(key)),
            Step::Compare(_) => false,
        })
}

/// Whether these keys can be a rotated login.
pub(super) fn check_start(
    state: &State,
    secret: &Key,
    user_key: Option<&Key>,
) -> Result<(), Violation> {
    require(user_key != Some(secret), || {
        "the user needs a key of its own".to_owned()
    })?;
    for key in [secret].into_iter().chain(user_key) {
        let name = key.as_bytes();
        let is_setting =
            Record::possible_at(name).is_none() && overrides::setting_of(name).is_none();
        require(is_setting && !name.ends_with(b"/"), || {
            format!("{key} is no setting for all readers")
        })?;
        require(
            state.get(name).is_none_or(|it| it.meta.lease.is_none()),
            || format!("{key} has a lease"),
        )?;
        if let Some((other, _)) = logins::of(state, name).filter(|(other, _)| other != secret) {
            return Err(Violation(format!("{key} belongs to the login of {other}")));
        }
        let mut near = state
            .range(&overrides::range_of(name))
            .map(|(other, _)| other);
        if let Some(other) =
            near.find(|it| secrecy::with_settings(it.as_bytes()).any(|it| it == name))
        {
            return Err(Violation(format!(
                "the readers of {other} would keep their login, so first delete that override or end that rollout"
            )));
        }
    }
    Ok(())
}

pub(super) fn review(review: &mut Review<'_>) -> Result<(), Failure> {
    let touches_records = review.records(Record::Rotation).next().is_some();
    let is_own = touches_records && matches!(review.actor, Actor::Node(_));
    if is_own || !(touches_records || logins::exist(review.before)) {
        return Ok(());
    }
    for key in review.changed {
        check_part(review, key).map_err(broken(key))?;
        check_login(review, key).map_err(broken(key))?;
    }
    for key in review.records(Record::Proposal) {
        check_proposal(review, key).map_err(broken(key))?;
    }
    Ok(())
}

pub(super) fn review_destruction(
    review: &Review<'_>,
    destruction: &Destruction<'_>,
) -> Result<(), Failure> {
    let key = destruction.key.as_bytes();
    let secret = Part::Spare.owner(key).unwrap_or(key);
    match logins::rotation_of(review.before, secret) {
        Some(rotation) if destruction.is_current => {
            check_idle(&rotation).map_err(broken(destruction.key))
        }
        _ => Ok(()),
    }
}

/// A client may delete the parts of a login that is not being rotated, which ends its rotations.
fn check_part(review: &mut Review<'_>, key: &Key) -> Result<(), Violation> {
    if Record::possible_at(key.as_bytes()) != Some(Record::Rotation) {
        return Ok(());
    }
    require(review.after.get(key.as_bytes()).is_none(), || {
        "only `kvctl secret rotate` writes the records of rotations".to_owned()
    })?;
    let mut parts = [Part::Record, Part::Spare, Part::User].into_iter();
    let owner = parts.find_map(|part| part.owner(key.as_bytes()));
    let Some((secret, rotation)) = owner.and_then(|owner| logins::of(review.before, owner)) else {
        return Ok(());
    };
    rely_on_record(review, &secret);
    check_idle(&rotation)?;
    require(
        logins::rotation_of(review.after, secret.as_bytes()).is_none(),
        || {
            format!(
                "the rotations of {secret} need it; to end them, delete {}{secret}",
                Part::Record.folder()
            )
        },
    )
}

fn check_login(review: &mut Review<'_>, key: &Key) -> Result<(), Violation> {
    let mut settings = secrecy::with_settings(key.as_bytes());
    let login = settings.find_map(|it| Some((it, logins::of(review.before, it)?)));
    let Some((setting, (secret, rotation))) = login else {
        return Ok(());
    };
    let written = review.after.get(key.as_bytes());
    if setting != key.as_bytes() {
        return require(written.is_none(), || same_for_all(&secret));
    }
    let is_direct = !matches!(review.actor, Actor::Approver { .. });
    require(
        is_direct && written.is_none_or(|it| it.meta.lease.is_none()),
        || same_for_all(&secret),
    )?;
    rely_on_record(review, &secret);
    check_idle(&rotation)
}

fn check_proposal(review: &Review<'_>, key: &Key) -> Result<(), Violation> {
    let json = review
        .after
        .get(key.as_bytes())
        .and_then(|entry| entry.value.as_str());
    let change = json.and_then(|json| ProposedChange::from_json(json).ok());
    let Some(open) = change.filter(|change| change.state == ChangeState::Proposed) else {
        return Ok(());
    };
    let mut settings = open
        .keys
        .iter()
        .flat_map(|it| secrecy::with_settings(it.key.as_bytes()));
    match settings.find_map(|setting| logins::of(review.before, setting)) {
        Some((secret, _)) => Err(Violation(same_for_all(&secret))),
        None => Ok(()),
    }
}

fn check_idle(rotation: &Rotation) -> Result<(), Violation> {
    require(rotation.run.is_none(), || {
        "its password is being rotated; run `kvctl secret rotate` again to finish that (--cancel in `kvctl` goes back, \
         and --now is for a leak)"
            .to_owned()
    })
}

fn same_for_all(secret: &Key) -> String {
    format!(
        "the login of {secret} is rotated, so it can have no override, lease, proposal or rollout; use `kvctl secret rotate`"
    )
}

fn rely_on_record(review: &mut Review<'_>, secret: &Key) {
    if let Ok(record) = Part::Record.key(secret.as_bytes()) {
        review.rely_on(KeyRange::single(&record));
    }
}
