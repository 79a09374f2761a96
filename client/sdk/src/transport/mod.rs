//! How a request reaches a server and its response comes back: connections, TLS, the health of nodes, request ids.
//!
//! Nothing here knows what a request means. Which methods exist belongs to [`kv`](crate::kv),
//! [`coordination`](crate::coordination) and [`admin`](crate::admin).

pub(crate) mod agent;
pub(crate) mod attempt;
pub(crate) mod budget;
pub(crate) mod carrier;
pub(crate) mod circuit;
pub(crate) mod connect;
pub(crate) mod connection_pool;
pub(crate) mod credentials;
pub(crate) mod generation;
pub(crate) mod header;
pub(crate) mod latency;
pub(crate) mod member_file;
pub(crate) mod node;
pub(crate) mod redial;
pub(crate) mod renewal;
pub(crate) mod response_meta;
pub(crate) mod session;
pub(crate) mod silence;
pub(crate) mod tls;
