//! Recovery: makes a new generation of a cluster from a surviving node or from a backup, while no node runs.

pub mod recover;
pub mod restore;
