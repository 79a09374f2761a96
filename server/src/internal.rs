//! What only `kvd`, the generator of its manual pages and our tests need. It can change in any release.

pub use holdfast_kernel::{dir, identity};

#[cfg(feature = "programs")]
pub use crate::cli::command::Arguments;
pub use crate::{
    features::{backup::BackupReader, recovery::restore::Holder},
    setup::{init, join, operator},
};
