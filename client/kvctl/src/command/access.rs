//! Who may do what: identities, roles and grants.

pub(crate) mod can;
pub(crate) mod enroll;
pub(crate) mod grant;
pub(crate) mod identity;
pub(crate) mod role;
