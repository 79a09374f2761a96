//! What clients may do during a rotation of the cluster CA, depending on who issued their certificate.
//!
//! Clients continue with certificates of the old CA, because services must not stop. Someone with the old
//! CA's key could create such certificates too. So they allow no administration, and are exchanged
//! for new ones only in a planned rotation. The exception is the operator who started the rotation: the key of that certificate is
//! certified by the new CA, and may repeat the request that started the rotation.

use tonic::Status;

use super::method::Method;
use crate::{
    access::Caller, audit::Class, context::NodeContext, identity::tls::CertificateStatus,
    status::Reason,
};

/// Returns why the caller may not use a method, if so. Not for methods that are open to
/// everyone.
pub(super) fn refusal(context: &NodeContext, method: &Method, caller: &Caller) -> Option<Status> {
    match caller.certificate_status(&context.trust) {
        CertificateStatus::Valid => None,
        CertificateStatus::Retired => Some(Reason::Unauthenticated.status(RETIRED)),
        CertificateStatus::FromNextCa => {
            context.ca.note_renewed_client(caller.author());
            None
        }
        CertificateStatus::FromOldCa => {
            let id = caller.certificate().map_or(0, |one| one.shown.id);
            // Root gets a new certificate from its node, so the rotation need not wait for it.
            if caller.root_of().is_none() {
                context.ca.note_client_to_renew(caller.author(), id);
            }
            let is_admin = matches!(method.class, Class::Admin(_)) && !method.is_repeatable;
            is_admin.then(|| Reason::NotAllowed.status(LEAVING))
        }
    }
}

/// The error for administration with a certificate of the old CA.
pub(crate) const LEAVING: &str = "the cluster CA is being replaced: administration requires a certificate \
    of the new CA; nothing was changed. The operator who started this receives one with `kvctl ca replace` \
    and issues others with `kvctl identity issue`";
pub const RETIRED: &str = "the CA that issued this certificate was replaced and is retired; ask an operator for a \
    new certificate (`kvctl identity issue`)";
