//! Tokens and certificates after cluster time was set back.
//!
//! Revocations and the expiries of certificates keep their times, because certificates are compared with them.

use holdfast_proto::Timestamp;

use super::Access;
use crate::TimeJump;

impl Access {
    /// `rotated_at` is when the latest CA was requested.
    pub(crate) fn correct_time(&mut self, jump: TimeJump, rotated_at: Option<Timestamp>) {
        // What was issued under the previous CA must stay older than that request.
        let corrected = |at_ms: u64| {
            let is_older = rotated_at.is_some_and(|rotated| at_ms < rotated.as_millis());
            at_ms.min(jump.to.as_millis().saturating_sub(is_older.into()))
        };
        for (digest, mut token) in self.tokens.clone() {
            let expires = Timestamp::from_millis(token.expires_at_ms);
            if expires <= jump.from || token.created_at_ms > jump.to.as_millis() {
                token.expires_at_ms = jump.shift(expires).as_millis();
            }
            token.created_at_ms = corrected(token.created_at_ms);
            self.insert_token(digest, token);
        }
        for (identity, before) in &self.identities.clone() {
            let mut known = before.clone();
            known.issued = before
                .issued
                .map(|at| Timestamp::from_millis(corrected(at.as_millis())));
            for certificate in &mut known.certificates {
                certificate.issued_at_ms = corrected(certificate.issued_at_ms);
            }
            if known != *before {
                self.insert_identity(identity.clone(), known);
            }
        }
    }
}
