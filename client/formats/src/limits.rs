//! The limits of a file that is read. They bound the time and the memory that a refusal takes.

/// The largest size of a file, in bytes. It also limits the size of all keys and values, in which sections
/// and aliases are repeated.
pub const FILE_BYTES: usize = 64 << 20;
/// The largest number of lines in a file.
pub const LINES: usize = 2_000_000;
/// The largest number of values in a file. Tables, sections and the items of lists count, too.
pub const VALUES: usize = 250_000;
/// The most levels of tables, lists or elements in YAML and XML.
pub const DEPTH: usize = 128;
/// The most levels in one statement of TOML.
pub const TOML_DEPTH: usize = 80;
/// The most levels of tables in JSON.
pub const JSON_DEPTH: usize = 256;
/// The number of problems after which reading stops.
pub const PROBLEMS: usize = 50;
