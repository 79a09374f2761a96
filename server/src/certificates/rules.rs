//! What every write must leave of a certificate: valid settings and a certificate with its own key, or nothing.

use std::collections::BTreeSet;

use holdfast_core::State;
use holdfast_model::{
    certificate::{self, CertificateName, CertificatePart as Part},
    finding::Severity,
    record::{Record, Violation, require},
};
use holdfast_pki::{CertificateChain, KeyUri, KeyedCertificate};
use holdfast_proto::{Key, ValueKind};
use tonic::{Code, Status};

use super::stored;
use crate::{
    admission::{
        Actor, Failure, records,
        review::{Review, broken},
    },
    context::findings::{Finding, Visibility},
    keyring::Keys,
    status::invalid,
};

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
        check_place(review, key).map_err(broken(key))?;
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
    for (name, version) in versions {
        let mut keys = review.after.range(&name.range());
        if !keys.any(|(key, _)| certificate::of_part(key).is_some()) {
            continue;
        }
        let why = match (
            check_kept(review, &name, version),
            check(review.keys, review.after, &name, version)?,
        ) {
            (Ok(()), Ok(())) => continue,
            (Ok(()), Err(_))
                if has_settings(review.before, &name)
                    && check(review.keys, review.before, &name, version)?.is_err() =>
            {
                continue;
            }
            (Err(why), _) | (_, Err(why)) => why,
        };
        return Err(invalid(format!(
            "this would break the certificate {name}: {why}; nothing was changed, use `kvctl certificate`, or roll back \
             all of {} with --prefix",
            name.prefix()
        ))
        .into());
    }
    Ok(())
}

/// A new certificate does not replace the keys of a user, nor a private key that has lost its settings.
fn check_place(review: &Review<'_>, key: &Key) -> Result<(), Violation> {
    let is_own =
        review.before.get(key.as_bytes()).is_some() && records::kind(review.before, key).is_none();
    require(
        !is_own || !matches!(review.actor, Actor::CertificateOwner(..)),
        || {
            "it exists and belongs to no certificate; choose another name, or move or delete that key".to_owned()
        },
    )
}

/// The private key of an older version decrypts data, so it ends only when someone retires it.
fn check_kept(review: &Review<'_>, name: &CertificateName, version: &str) -> Result<(), Violation> {
    let key = format!("{}{version}key", name.prefix());
    let is_lost =
        review.before.get(key.as_bytes()).is_some() && review.after.get(key.as_bytes()).is_none();
    let is_planned = matches!(review.actor, Actor::CertificateOwner(..) | Actor::Node(_));
    require(
        !is_lost || is_planned || !version.starts_with("previous/"),
        || {
            format!(
                "data may be encrypted for {key}, which only `kvctl certificate retire` removes"
            )
        },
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
    require(stored::settings(state, name).is_some(), || {
        "its settings are missing or invalid".to_owned()
    })?;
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
        _ => Err(Violation(format!("{key} is missing, or is no secret"))),
    }
}

/// Certificates that an earlier release has broken, or whose key was destroyed.
pub(crate) fn findings(keys: &Keys, state: &State) -> impl Iterator<Item = Finding> {
    stored::names(state).into_iter().filter_map(move |name| {
        records::kind(state, &name.key(Part::Settings))?;
        // Only a valid pair is written in one revision, so most need not be decrypted.
        let written = |part| {
            state
                .get(name.key(part).as_bytes())
                .map(|entry| entry.meta.revision)
        };
        let is_pair =
            written(Part::Key).is_some() && written(Part::Key) == written(Part::Certificate);
        if is_pair && stored::settings(state, &name).is_some() {
            return None;
        }
        let why = check(keys, state, &name, "").ok()?.err()?;
        let description = format!("the certificate {name} is broken: {why}");
        let solution = format!("kvctl certificate import {name} --file FILE # or issue it again");
        let finding = Finding::new(
            "record-invalid",
            Severity::Warning,
            name.prefix(),
            description,
            solution,
        );
        Some(finding.visible_to(Visibility::Prefix(name.prefix().into())))
    })
}
