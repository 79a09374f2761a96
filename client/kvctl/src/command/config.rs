//! Configuration of services: its layers and schemas, emergency overrides, rollouts, and the revisions in use.

pub(crate) mod explain;
pub(crate) mod fleet;
pub(crate) mod overrides;
pub(crate) mod rollout;
pub(crate) mod schema;
