//! Access control of the socket: who calls, which methods exist, and whether a request is allowed.

mod authorize;
mod denial;
mod grants;
mod methods;
mod peer;

pub(crate) use self::grants::Grants;
pub(super) use self::{
    authorize::decode,
    authorize::limit_destruction,
    denial::{Denial, no_access, shown},
    grants::AuthenticatedPeer,
    methods::{Method, Route, find_method},
    peer::Peer,
};
