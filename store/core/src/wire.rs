//! Conversion between the parsed types and protobuf messages. Parsing checks formats and sizes.

pub(crate) mod command;
pub(crate) mod field;
pub(crate) mod fleet;
pub(crate) mod identity;
mod operation;
mod reply;
