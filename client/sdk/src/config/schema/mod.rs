//! Creates and publishes the schema of a configuration.

#[cfg(feature = "schemas")]
pub(super) mod generate;
pub(super) mod optional;
pub(super) mod publish;

pub(super) use holdfast_model::schema::ConfigSchema;
