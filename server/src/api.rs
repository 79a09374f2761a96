//! The gRPC services in which the kernel and features meet: some of their methods belong to a feature, or ask one.
//!
//! The other services of the kernel are in [`holdfast_kernel::api`], and those of a feature in its folder.

pub(crate) mod access;
pub(crate) mod kv;
pub(crate) mod peer;
pub(crate) mod range;
pub(crate) mod secrets;
