//! State that a service keeps: mirrors of key ranges, typed configurations with their schemas, their
//! encrypted cache on disk, and emergency overrides.
//!
//! Everything here continues with the last known state while no server is reachable. Single reads
//! and watches belong to [`kv`](crate::kv).

mod awaited_revision;
pub(crate) mod cache;
#[cfg(feature = "figment")]
pub(crate) mod figment_provider;
pub(crate) mod held_keys;
pub(crate) mod holder_reporter;
pub(crate) mod kept_mirror;
pub(crate) mod key_marks;
pub(crate) mod last_good;
pub(crate) mod mirror;
pub(crate) mod overrides;
pub(crate) mod own_handles;
mod rate_limit;
pub(crate) mod rollout;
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
    awaited_revision::AwaitedRevision,
    cache::{CacheError, CacheStatus},
    kept_mirror::{KeptMirror, KeptMirrorBuilder, KeptMirrorError},
    mirror::{MirrorChanges, MirrorRead, MirrorView, Mirrored, MirroredSecret},
    overrides::{Override, OverrideError, OverrideFormat, OverrideTerms},
    rollout::{NewRollout, RolloutError, RolloutsClient},
    typed::{
        Chosen, ConfigLayers, ConfigRead, ConfigStatus, Explanation, FieldError, InvalidKey,
        LayerEntry, Rejected, Saved,
    },
    values::TypedReadError,
};
pub use crate::options::{MirrorOptions, MirrorReveal};
#[cfg(feature = "schema-checks")]
pub use holdfast_model::schema::{
    FieldDescription, SchemaChecker, SchemaError, SchemaProblem, UnknownField,
};
pub use holdfast_model::{
    layer::Layer,
    rollout::{Rollout, RolloutState, RolloutStep, RolloutStepError},
    schema::ConfigSchema,
};
