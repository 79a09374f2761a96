//! Those items of a report by which the state finds the readers of a key, and knows since when each has had it.

/// Its result is a further prefix of a set.
pub const PREFIX_ITEM: &str = "prefix";
/// The report names every prefix of its set.
pub const ALL_PREFIXES_ITEM: &str = "all-prefixes";
/// The client supports rollouts, as every set of an agent does.
pub const ROLLOUTS_ITEM: &str = "rollouts";
/// Some installed files of a set are older than its revision.
pub const INCOMPLETE_ITEM: &str = "incomplete";
/// The name and the result of the item that says that a hook has yet to end with the present files.
pub const HOOK_NOT_RUN: (&str, &str) = ("hook", "not run yet");
/// The same for a health check with the present values.
pub const HEALTH_UNCHECKED: (&str, &str) = ("health", "not checked yet");
