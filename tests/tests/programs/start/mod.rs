//! `kvd init --start`, `kvd join --start`, and the identity of root on a voter.

mod commands;
mod machine;
mod recovery_kit;
mod root_identity;
