//! The names of those items of a report by which the state finds the readers of a key.

/// Its result is a further prefix of a set.
pub const PREFIX_ITEM: &str = "prefix";
/// The report names every prefix of its set.
pub const ALL_PREFIXES_ITEM: &str = "all-prefixes";
/// The client supports rollouts, as every set of an agent does.
pub const ROLLOUTS_ITEM: &str = "rollouts";
