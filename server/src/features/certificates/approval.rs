//! What the cluster may renew without a caller.
//!
//! Issuing requires the right to write the service CA's keys. A renewal has no caller whose rights could be checked, so
//! each issue leaves a record below the CA, `certificates/service-ca/issued/NAME`, in the same revision as the
//! certificate's settings. If the settings are changed in another way, the revisions differ and nothing is renewed:
//! someone who may write only the certificate does not choose the names of the next one.

use holdfast_core::State;
use holdfast_kernel::status::Reason;
use holdfast_model::certificate::{
    CertificateName, CertificatePart as Part, CertificateSettings, approval_key,
};
use holdfast_proto::{Key, Value};
use tonic::Status;

use super::{change::Change, stored};

/// The settings, if they are as they were approved.
pub(crate) fn template(state: &State, name: &CertificateName) -> Option<CertificateSettings> {
    is_approved(state, name, Part::Settings).then(|| stored::settings(state, name))?
}

/// Refuses settings or a signing request that were written without the right to issue.
pub(crate) fn check(state: &State, name: &CertificateName, part: Part) -> Result<(), Status> {
    if is_approved(state, name, part) {
        return Ok(());
    }
    Err(Reason::NotPossible.status(format!(
        "{} was changed since {name} was issued, or the service CA was destroyed, so it is not renewed; issue or request it \
         again with the names that it needs (`kvctl certificate issue {name}` or `kvctl certificate request {name} --issuer ISSUER`)",
        name.key(part)
    )))
}

/// A signing request that a command of the nodes has to answer, with the name of that command.
pub(crate) fn pending_request(
    state: &State,
    name: &CertificateName,
) -> Result<Option<(String, String)>, Status> {
    let issuer = stored::settings(state, name).and_then(|settings| settings.issuer);
    let request = stored::text(state, &name.key(Part::Request));
    let Some(pending) = issuer.zip(request) else {
        return Ok(None);
    };
    check(state, name, Part::Settings)?;
    check(state, name, Part::Request)?;
    Ok(Some(pending))
}

/// Whether the settings for an issuer are approved, but the signing request is not, as after a restore of its keys. The issuer
/// never gets such a request, and it does not hold up the renewal, which replaces it.
pub(crate) fn has_void_request(state: &State, name: &CertificateName) -> bool {
    let has_issuer = template(state, name).is_some_and(|it| it.issuer.is_some());
    let has_request = stored::revision(state, &name.key(Part::Request)) != 0;
    has_issuer && has_request && !is_approved(state, name, Part::Request)
}

fn is_approved(state: &State, name: &CertificateName, part: Part) -> bool {
    let written = |key: Key| Some(state.get(key.as_bytes())?.meta.revision);
    let approved = written(approval_key(name));
    approved.is_some() && approved == written(name.key(part))
}

/// Approves the settings that the same change writes.
pub(crate) fn grant(change: &mut Change, name: &CertificateName, template: &CertificateSettings) {
    change.put(approval_key(name), Value::Json(template.to_json()));
}
