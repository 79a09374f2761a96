//! Messages between members: channels, the clients of consensus, and the service that answers them.

pub(crate) mod append;
pub(crate) mod channels;
pub(crate) mod forks;
pub(crate) mod log_check;
pub(crate) mod log_loss;
mod receive_append;
pub(crate) mod receive_snapshot;
pub(crate) mod send_snapshot;
pub(crate) mod service;
