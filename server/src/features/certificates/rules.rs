//! What every write must leave of a certificate: valid settings and a certificate with its own key, or nothing.
//! No write loses an encryption key or a revocation.

use std::collections::BTreeSet;

use holdfast_core::State;
use holdfast_kernel::{
    admission::{
        Actor, Failure, records,
        review::{Destruction, Review, broken},
    },
    context::findings::{Finding, invalid_records},
    derived::Work,
    keyring::Keys,
    status::invalid,
};
use holdfast_model::{
    advice::{forget_command, quoted},
    certificate::{self, CertificateName, CertificatePart as Part, CertificatePurpose as Purpose},
    record::{Record, Violation, require},
};
use holdfast_pki::{CertificateChain, KeyUri, KeyedCertificate, RevocationList};
use holdfast_proto::{Key, KeyRange, ValueKind, v1::Intent};
use tonic::{Code, Status};

use super::{activation, stored};

/// Refuses a write that breaks a certificate. One that was broken before may be repaired step by step.
pub(crate) fn review(review: &mut Review<'_>) -> Result<(), Failure> {
    let parts = review
        .changed
        .iter()
        .filter_map(|key| Some((key, certificate::of_part(key)?)));
    let mut versions = BTreeSet::new();
    for (key, (name, version)) in parts {
        // The settings decide whether the other keys are parts.
        review.rely_on(name.range());
        if [review.before, review.after]
            .iter()
            .any(|state| records::kind(state, key) == Some(Record::Certificate))
        {
            versions.insert((name, version));
        }
    }
    let has_settings = |state: &State, name: &CertificateName| {
        records::kind(state, &name.key(Part::Settings)).is_some()
    };
    for name in versions
        .iter()
        .map(|(name, _)| name)
        .collect::<BTreeSet<_>>()
    {
        review.rely_on(KeyRange::single(
            &certificate::service_ca().key(Part::Revocations),
        ));
        let kept = check_place(review, name)
            .and_then(|()| check_keys_kept(review, name))
            .and_then(|()| check_revocations(review, name));
        kept.map_err(|why| invalid(format!("{why}; nothing was changed")))?;
    }
    for (name, version) in versions {
        let mut keys = review.after.range(&name.range());
        if !keys.any(|(key, _)| certificate::of_part(key).is_some()) {
            continue;
        }
        let Err(why) = check(review.keys, review.after, &name, version)? else {
            continue;
        };
        if has_settings(review.before, &name)
            && check(review.keys, review.before, &name, version)?.is_err()
        {
            continue;
        }
        return Err(invalid(format!(
            "this would break the certificate {name}: {why}; nothing was changed, use `kvctl certificate`, or roll back \
             all of {} (--prefix in `kvctl`)",
            name.prefix()
        ))
        .into());
    }
    Ok(())
}

/// Only the commands for certificates destroy a private key that is in use, or about to be.
pub(crate) fn review_destruction(
    review: &mut Review<'_>,
    destruction: &Destruction<'_>,
) -> Result<(), Failure> {
    let key = destruction.key;
    let Some((name, version)) = certificate::of_part(key) else {
        return Ok(());
    };
    review.rely_on(KeyRange::single(&name.key(Part::Settings)));
    if version.starts_with("previous/") {
        return check_retirement(review.before, &name).map_err(broken(key));
    }
    let is_in_use = destruction.is_current && records::kind(review.before, key).is_some();
    require(!is_in_use || destruction.intent == Intent::Deliberate, || {
        if *key == name.key(Part::RequestKey) {
            format!("a signing request is pending; cancel it with `kvctl certificate cancel {name}`")
        } else {
            format!(
                "{name} needs this key; renew {name} and destroy the older version, or destroy all versions with `kvctl certificate destroy {name}`"
            )
        }
    })
    .map_err(broken(key))
}

/// An older key stays while a service may still encrypt for it. `certificate destroy` begins with the key in use.
fn check_retirement(state: &State, name: &CertificateName) -> Result<(), Violation> {
    let is_being_destroyed = stored::revision(state, &name.key(Part::Key)) == 0;
    match activation::outdated_encryptor(state, name) {
        Some(service) if !is_being_destroyed => Err(Violation(format!(
            "{} of {} may still encrypt with an older version of {name}; repair what `kvctl certificate status {name}` \
             shows and start it again, or delete its cache and its copies of the certificate, and run `{}`",
            quoted(&service.instance),
            service.identity,
            forget_command(&name.prefix(), &service.identity, &service.instance)
        ))),
        _ => Ok(()),
    }
}

/// A new certificate does not take over the keys of a user, unless they are a certificate that was stored with `put`.
fn check_place(review: &Review<'_>, name: &CertificateName) -> Result<(), Violation> {
    let state = review.before;
    if !matches!(review.actor, Actor::CertificateOwner(..)) || stored::chain(state, name).is_some()
    {
        return Ok(());
    }
    let mut keys = state.range(&name.range()).map(|(key, _)| key);
    let own =
        keys.find(|key| certificate::of_part(key).is_some() && records::kind(state, key).is_none());
    match own {
        Some(key) => Err(Violation(format!(
            "{key} exists and belongs to no certificate; choose another name, or move or delete that key"
        ))),
        None => Ok(()),
    }
}

/// Data may be encrypted for a key, so it ends only when someone destroys it. The same holds for
/// a CA and for a pending request.
fn check_keys_kept(review: &Review<'_>, name: &CertificateName) -> Result<(), Violation> {
    let [before, after] = [review.before, review.after]
        .map(|state| stored::settings(state, name).map(|it| it.purpose));
    let (had, has) = (
        private_keys(review.before, name),
        private_keys(review.after, name),
    );
    let is_encryption = before == Some(Purpose::Encryption);
    require(
        !is_encryption || had.is_empty() || after.is_none() || after == before,
        || {
            format!(
                "{name} is for encryption, and its keys are needed to decrypt; use another name for another purpose"
            )
        },
    )?;
    // Whoever may use the new certificate could read the key of the CA in its history.
    let is_ca = before == Some(Purpose::Ca) || *name == certificate::service_ca();
    let ends_ca = before == Some(Purpose::Ca) && after.is_some_and(|it| it != Purpose::Ca);
    require(!ends_ca || had.is_empty(), || {
        format!(
            "{name} has the key of a CA; use another name, or first destroy it with `kvctl certificate destroy {name}`"
        )
    })?;
    for (key, _) in had
        .iter()
        .filter(|(_, id)| !has.iter().any(|(_, kept)| kept == id))
    {
        let is_previous =
            certificate::of_part(key).is_some_and(|(_, version)| version.starts_with("previous/"));
        require(!is_ca || after.is_some(), || {
            format!(
                "services depend on {name}; to remove it, destroy the certificate with `kvctl certificate destroy`"
            )
        })?;
        require(
            !is_encryption && (!is_previous || before == Some(Purpose::Ca)),
            || {
                format!(
                    "data may be encrypted for {key}, so it must be retired or destroyed (`kvctl certificate retire` or `destroy`); `kvctl \
                 certificate rollback` returns to an earlier version and keeps it"
                )
            },
        )?;
    }
    let request_key = name.key(Part::RequestKey);
    let is_pending = stored::has_secret(review.before, &request_key);
    require(
        !is_pending
            || !review.changed.contains(&request_key)
            || !matches!(review.actor, Actor::Client(_) | Actor::Approver { .. }),
        || {
            format!(
                "a signing request of {name} is pending; import its answer, or discard it with `kvctl certificate cancel {name}`"
            )
        },
    )
}

/// The readable private keys of all versions. Each is identified by the certificate beside it, or else by its version.
/// Not by the key itself: certificates may share one, and data names the certificate.
fn private_keys(state: &State, name: &CertificateName) -> Vec<(Key, String)> {
    let keys = state.range(&name.range()).filter(|(key, entry)| {
        certificate::is_private_key(key)
            && **key != name.key(Part::RequestKey)
            && state.wrap(key.as_bytes(), entry.meta.revision).is_some()
    });
    let identified = keys.map(|(key, entry)| {
        let chain = stored::chain_in(state, &stored::beside(key, "certificate"));
        let id = chain.map_or_else(
            || format!("{key} {}", entry.meta.revision),
            |chain| chain.info().fingerprint.clone(),
        );
        (key.clone(), id)
    });
    identified.collect()
}

/// A revocation lasts as long as the service CA, and no revoked certificate is put to use.
fn check_revocations(review: &Review<'_>, name: &CertificateName) -> Result<(), Violation> {
    let is_changed = |part| review.changed.contains(&name.key(part));
    if stored::settings(review.after, name).is_none() {
        return Ok(());
    }
    let lists = stored::revocations(review.after);
    if *name == certificate::service_ca() && is_changed(Part::Revocations) {
        let lists = lists.map_err(|error| Violation(error.to_string()))?;
        let before = stored::revocations(review.before).unwrap_or_default();
        let mut revoked = before.iter().flat_map(RevocationList::revoked);
        return require(
            revoked.all(|one| lists.iter().any(|list| list.revoked().contains(one))),
            || "a revocation cannot be undone; issue a new certificate".to_owned(),
        );
    }
    require(
        !is_changed(Part::Certificate) || !stored::is_revoked(review.after, name),
        || format!("this version of {name} is revoked; issue a new one"),
    )
}

/// Checks the settings and one version. The outer error says that this node cannot decrypt now.
fn check(
    keys: &Keys,
    state: &State,
    name: &CertificateName,
    version: &str,
) -> Result<Result<(), Violation>, Status> {
    let (chain, key) = match parts(state, name, version) {
        Ok(Some(pair)) => pair,
        other => return Ok(other.map(drop)),
    };
    Ok(match stored::private_key(keys, state, &key) {
        Err(status) if status.code() == Code::Unavailable => return Err(status),
        Ok(Some(key)) => KeyedCertificate::new(chain, key)
            .map(drop)
            .map_err(|error| Violation(error.to_string())),
        _ => Err(Violation(format!("{key} is not a private key"))),
    })
}

/// The certificate of a version and the secret with its key, if it has both.
fn parts(
    state: &State,
    name: &CertificateName,
    version: &str,
) -> Result<Option<(CertificateChain, Key)>, Violation> {
    let settings = stored::settings(state, name)
        .ok_or_else(|| Violation("its settings are missing or invalid".to_owned()))?;
    let part = |part: &str| Key::new(format!("{}{version}{part}", name.prefix()));
    let (certificate, key) = (part("certificate")?, part("key")?);
    let kind = |key: &Key| state.get(key.as_bytes()).map(|entry| entry.value.kind());
    if kind(&certificate).is_none() {
        let is_expected = !version.is_empty() || kind(&name.key(Part::Request)).is_some();
        require(is_expected && kind(&key).is_none(), || {
            format!("{certificate} is missing")
        })?;
        return Ok(None);
    }
    let pem = stored::text(state, &certificate).unwrap_or_default();
    let chain = CertificateChain::first_in(pem.as_bytes())
        .map_err(|error| Violation(format!("{certificate}: {error}")))?;
    match (kind(&key), stored::text(state, &part("key-uri")?)) {
        (Some(ValueKind::Sealed), _) => Ok(Some((chain, key))),
        (None, Some(uri)) if uri.parse::<KeyUri>().is_ok() => Ok(None),
        // A list of CAs to trust.
        (None, None) if settings.purpose == Purpose::Ca && *name != certificate::service_ca() => {
            Ok(None)
        }
        _ => Err(Violation(format!("{key} is missing, or is no secret"))),
    }
}

/// For a certificate that an earlier release has broken, or whose key was destroyed.
pub(super) fn broken_finding(work: &mut Work<'_>, name: &CertificateName) -> Option<Finding> {
    let state = work.state;
    records::kind(state, &name.key(Part::Settings))?;
    // Only a valid pair is written in one revision, so most need not be decrypted.
    let written = |part| stored::revision(state, &name.key(part));
    let is_pair = written(Part::Key) != 0 && written(Part::Key) == written(Part::Certificate);
    if is_pair && stored::settings(state, name).is_some() {
        return None;
    }
    let why = check(work.keys(), state, name, "").ok()?.err()?;
    let description = format!("the certificate {name} is broken: {why}");
    let solution = format!("kvctl certificate import {name} --file FILE # or issue it again");
    Some(invalid_records(name.prefix(), description, solution))
}
