//! Typed settings: a prefix as a value of the service's own type, with its schema and its emergency overrides.
//!
//! [`Client::config`](crate::Client::config) opens a [`Config`](crate::Config). It is built on a [`mirror`](crate::mirror) and
//! optionally a [`cache`](crate::cache), so it continues with the last known state while no server is reachable.

#[cfg(feature = "figment")]
pub(crate) mod figment_provider;
mod history;
pub(crate) mod overrides;
pub(crate) mod schema;
#[cfg(test)]
#[cfg(all(feature = "figment", feature = "formats"))]
#[cfg(all(feature = "schemas", feature = "schema-checks"))]
mod tests;
pub(crate) mod typed;
pub(crate) mod values;

#[cfg(feature = "figment")]
pub use self::figment_provider::ConfigProvider;
pub use self::{
    history::ConfigChange,
    overrides::{Override, OverrideError, OverrideFormat, OverrideTerms},
    typed::{
        Chosen, ConfigLayers, ConfigRead, ConfigStatus, Explanation, FieldError, InvalidKey,
        LayerEntry, Rejected, Saved,
    },
    values::TypedReadError,
};
#[cfg(feature = "schema-checks")]
pub use holdfast_model::schema::{
    FieldDescription, SchemaChecker, SchemaError, SchemaProblem, UnknownField,
};
pub use holdfast_model::{layer::Layer, schema::ConfigSchema};
