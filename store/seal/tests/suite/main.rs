//! Sealed data opens in its context only. Changed, truncated, moved or mixed data is refused, without a panic and without
//! a wrong plaintext.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod fixture;

mod debugging;
mod envelopes;
mod epochs;
mod node_keys;
mod parsers;
mod shares;
mod spellings;
mod streams;
