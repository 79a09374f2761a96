//! Recovery: makes a new generation of a cluster from a surviving node or from a backup, while no node runs.

pub(crate) mod kit;
pub(crate) mod recover;
pub(crate) mod restore;
