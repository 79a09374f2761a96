//! The fleet: what services and agents report about the revisions that they use, and the findings that follow from it.

pub(crate) mod api;
pub(crate) mod findings;
pub(crate) mod refused;
pub(crate) mod undo;
