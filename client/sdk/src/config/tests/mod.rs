//! The laws of typed settings, as properties of generated values.

mod edges;
mod family;
mod laws;
mod mistakes;
mod nulls;
