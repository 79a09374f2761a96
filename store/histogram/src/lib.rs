//! Empty. Programs that followed the manual up to 0.2.1 replace openraft's `base2histogram` with this crate:
//!
//! ```toml
//! [patch.crates-io]
//! base2histogram = { git = "URL of this repository" }
//! ```
//!
//! Without the crate, they would not build. Its version matches no requirement, so Cargo takes the published crate, and warns
//! that the patch is unused. Delete the patch.
