//! What every write must leave of the files of an app: a manifest with all its contents, each as it was first written.

use holdfast_core::State;
use holdfast_kernel::{
    admission::{
        Actor, Failure,
        review::{Review, broken},
    },
    keyring::{Keys, envelopes},
};
use holdfast_model::{
    app::{AppName, Contents, Part, digest},
    record::{Violation, require},
    service::ServiceName,
};
use holdfast_proto::{Key, KeyRange, ValueKind};
use holdfast_seal::SecretBytes;
use tonic::Status;

pub(super) fn review(review: &mut Review<'_>, name: &AppName) -> Result<(), Failure> {
    for key in manifest_keys(name) {
        if review.changed.contains(&key) && review.after.get(key.as_bytes()).is_some() {
            check_manifest(review, name, &key)?;
        }
    }
    check_contents(review, name)?;
    check_none_is_lost(review, name)?;
    check_trial_goes_on(review, name)
}

/// As long as an app has a definition, it keeps its manifest and what that names.
pub(super) fn check_none_is_lost(review: &mut Review<'_>, name: &AppName) -> Result<(), Failure> {
    let state = review.after;
    let deleted = Vec::from_iter(changed_parts(review, name).filter(|(key, _)| !has(state, key)));
    if deleted.is_empty() {
        return Ok(());
    }
    let definition = name.definition_key();
    review.rely_on(KeyRange::single(&definition));
    if !has(state, &definition) {
        return Ok(());
    }
    let manifests = valid_manifests(review, name)?;
    for (key, part) in deleted {
        let is_needed = match part {
            Part::Content(content) => manifests.iter().any(|it| it.digest_of(content).is_some()),
            Part::Manifest | Part::Definition => true,
        };
        require(!is_needed, || {
            format!("{name} needs it; change its files with `kvctl app`, or use `kvctl app remove {name}`")
        })
        .map_err(broken(key))?;
    }
    Ok(())
}

/// What the manifest at this key names. The outer error says that this node cannot decrypt now.
pub(super) fn read_manifest(
    keys: &Keys,
    state: &State,
    key: &Key,
) -> Result<Result<Contents, Violation>, Status> {
    Ok(match open(keys, state, key)? {
        Some(manifest) => Contents::of(manifest.expose()),
        None => Err(Violation("it is missing, or is no secret".to_owned())),
    })
}

/// `None` unless the key holds a secret that can be opened.
pub(super) fn digest_at(keys: &Keys, state: &State, key: &Key) -> Result<Option<String>, Status> {
    Ok(open(keys, state, key)?.map(|it| digest(it.expose())))
}

pub(super) fn is_secret(state: &State, key: &Key) -> bool {
    state.get(key.as_bytes()).is_some_and(|entry| {
        entry.value.kind() == ValueKind::Sealed
            && state.wrap(key.as_bytes(), entry.meta.revision).is_some()
    })
}

fn check_manifest(review: &mut Review<'_>, name: &AppName, key: &Key) -> Result<(), Failure> {
    review.rely_on(name.content_range());
    let is_whole = |contents: Contents| {
        let mut keys = contents.names().map(|it| name.content_key(it));
        require(keys.all(|it| is_secret(review.after, &it)), || {
            "the store lacks a content that it names".to_owned()
        })
    };
    read_manifest(review.keys, review.after, key)?
        .and_then(is_whole)
        .map_err(|why| {
            Violation(format!(
                "{why}; change the files with `kvctl app push` or `kvctl app rollback`"
            ))
        })
        .map_err(broken(key))
}

/// A content is written again only as it was, or as the manifest needs it.
fn check_contents(review: &mut Review<'_>, name: &AppName) -> Result<(), Failure> {
    let (keys, before, after) = (review.keys, review.before, review.after);
    let written = changed_parts(review, name).filter_map(|(key, part)| match part {
        Part::Content(content) if has(after, key) => Some((key, content)),
        _ => None,
    });
    let written = Vec::from_iter(written);
    if written.is_empty() {
        return Ok(());
    }
    let manifests = valid_manifests(review, name)?;
    for (key, content) in written {
        let named = manifests.iter().find_map(|it| it.digest_of(content));
        let expected = match named {
            Some(digest) => Some(digest.to_owned()),
            None => digest_at(keys, before, key)?,
        };
        let is_right = match expected {
            Some(_) => digest_at(keys, after, key)? == expected,
            None => is_secret(after, key),
        };
        require(is_right, || {
            format!(
                "the content of a file is a secret that never changes; use `kvctl app edit {name}`"
            )
        })
        .map_err(broken(key))?;
    }
    Ok(())
}

/// A new manifest reverts a running trial. Of the app's agents, only the one that hands the service over may have to do that.
fn check_trial_goes_on(review: &mut Review<'_>, name: &AppName) -> Result<(), Failure> {
    let (state, [manifest, staged]) = (review.before, manifest_keys(name));
    let Actor::Client(caller) = review.actor else {
        return Ok(());
    };
    let roles = state.access().roles_of(caller.author());
    let is_agent = roles.iter().any(|role| **role == name.role());
    if !is_agent || !review.changed.contains(&manifest) {
        return Ok(());
    }
    review.rely_on(KeyRange::single(&staged));
    let service = name.as_str().parse::<ServiceName>().ok();
    let holder = service.and_then(|it| state.get(it.holder_key().as_bytes()));
    let is_holder = holder.is_some_and(|it| it.meta.author == *caller.author());
    require(is_holder || !has(state, &staged), || {
        "another change is on trial; the capture follows it".to_owned()
    })
    .map_err(broken(&manifest))
}

/// The current manifest and the one on trial, after the write.
fn valid_manifests(review: &mut Review<'_>, name: &AppName) -> Result<Vec<Contents>, Status> {
    let mut manifests = Vec::new();
    for key in manifest_keys(name) {
        review.rely_on(KeyRange::single(&key));
        manifests.extend(read_manifest(review.keys, review.after, &key)?);
    }
    Ok(manifests)
}

fn changed_parts<'a>(
    review: &Review<'a>,
    name: &AppName,
) -> impl Iterator<Item = (&'a Key, Part<'a>)> {
    review.changed.iter().filter_map(move |key| {
        let (app, part) = AppName::of_key(key.as_bytes())?;
        (app == *name).then_some((key, part))
    })
}

fn manifest_keys(name: &AppName) -> [Key; 2] {
    [name.manifest_key(), name.staged_key()]
}

fn has(state: &State, key: &Key) -> bool {
    state.get(key.as_bytes()).is_some()
}

fn open(keys: &Keys, state: &State, key: &Key) -> Result<Option<SecretBytes>, Status> {
    if is_secret(state, key) {
        envelopes::open_current(keys, state, key)
    } else {
        Ok(None)
    }
}
