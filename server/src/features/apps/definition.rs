//! Who changes the definition of an app, and which certificate it may name.

use std::collections::BTreeSet;

use holdfast_core::{State, access::Role};
use holdfast_kernel::admission::{
    Failure,
    review::{Review, broken},
};
use holdfast_model::{
    app::{AppName, Definition},
    certificate::{self, CertificateName},
    record::{Record, Violation, require},
};
use holdfast_proto::KeyRange;

use crate::features::certificates::stored;

pub(super) fn review(review: &mut Review<'_>, name: &AppName) -> Result<(), Failure> {
    let key = name.definition_key();
    super::check_administrator(review, &key)?;
    let Some(definition) = read(review.after, name) else {
        return Ok(());
    };
    let definition = definition.map_err(broken(&key))?;
    let Some(certificate) = definition.certificate_name(name) else {
        return Ok(());
    };
    review.rely_on(certificate.range());
    // The certificate of an app may have been replaced by one with other names.
    let has_it_already = read(review.before, name)
        .and_then(Result::ok)
        .is_some_and(|it| it.dns == definition.dns && it.certificate == definition.certificate);
    let checked = if has_it_already {
        check_no_ca(review.after, &certificate)
    } else {
        check_certificate(review.after, &definition, &certificate)
    };
    checked.map_err(broken(&key))
}

/// The certificate of an app does not become a CA.
pub(super) fn review_certificates(review: &mut Review<'_>) -> Result<(), Failure> {
    let parts = review.records(Record::Certificate);
    let changed: BTreeSet<_> = parts
        .filter_map(|key| Some(certificate::of_part(key)?.0))
        .collect();
    for certificate in changed {
        let is_new_ca = check_no_ca(review.after, &certificate).is_err()
            && check_no_ca(review.before, &certificate).is_ok();
        if !is_new_ca {
            continue;
        }
        review.rely_on(KeyRange::prefix(AppName::FOLDER));
        for name in super::names(review.after) {
            let is_its = certificate_of(review.after, &name).as_ref() == Some(&certificate);
            require(!is_its, || {
                format!("the app {name} uses {certificate}, and no app gets the key of a CA; choose another name")
            })
            .map_err(broken(&name.definition_key()))?;
        }
    }
    Ok(())
}

/// Earlier releases set the role of an app before its definition.
pub(crate) fn check_role(state: &State, role: &Role) -> Result<(), Violation> {
    let name = role.name().strip_prefix("app-").unwrap_or_default();
    let (Ok(app), Ok(certificate)) = (name.parse::<AppName>(), name.parse::<CertificateName>())
    else {
        return Ok(());
    };
    let allows = |prefix: String| {
        let mut rules = role.rules().iter();
        rules.any(|rule| !rule.is_deny() && *rule.prefix() == prefix)
    };
    if allows(app.prefix()) && allows(certificate.prefix()) {
        check_no_ca(state, &certificate)
    } else {
        Ok(())
    }
}

/// `None` if the app does not exist.
pub(crate) fn read(state: &State, name: &AppName) -> Option<Result<Definition, Violation>> {
    let entry = state.get(name.definition_key().as_bytes())?;
    Some(Definition::read(&entry.value))
}

pub(super) fn certificate_of(state: &State, name: &AppName) -> Option<CertificateName> {
    read(state, name)?.ok()?.certificate_name(name)
}

pub(super) fn check_no_ca(state: &State, name: &CertificateName) -> Result<(), Violation> {
    let without_names = Definition::default();
    check_certificate(state, &without_names, name)
}

fn check_certificate(
    state: &State,
    definition: &Definition,
    name: &CertificateName,
) -> Result<(), Violation> {
    let purpose = stored::settings(state, name).map(|it| it.purpose);
    definition.check_certificate(name, purpose, stored::chain(state, name).as_ref())
}
