//! Identities of many machines: enrolment tokens, machines that wait for their admission, and single certificates.
//!
//! An administrator creates a token. Each machine uses it once, creates its own key, and from then on renews its
//! certificate by itself.
//!
//! ```no_run
//! use holdfast_client::{Client, identity::TokenOptions};
//!
//! # async fn example(admin: Client) -> Result<(), Box<dyn std::error::Error>> {
//! let mut options = TokenOptions::default();
//! options.roles = vec!["workstation".into()];
//! options.names = "pc-*".into();
//! options.uses = 500;
//! let (text, token) = admin.access().create_token(options).await?;
//!
//! for certificate in admin.access().certificates("client/pc-17").await? {
//!     admin.access().revoke_certificate("client/pc-17", Some(certificate.id)).await?;
//! }
//! admin.access().revoke_token(token.id).await?;
//! # Ok(()) }
//! ```

mod certificate;
#[cfg(feature = "identities")]
mod enrolment;
mod issuer;
mod token;
mod waiting;

#[cfg(feature = "identities")]
pub use self::enrolment::{Enrolled, Enrolment, EnrolmentError};
pub use self::issuer::GivenCertificate;
pub use self::{
    certificate::ClientCertificate,
    token::{TokenInfo, TokenOptions, TokenState},
    waiting::{WaitingCause, WaitingMachine},
};
pub use crate::admin::access::Renewal;
