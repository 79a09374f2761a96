//! Response headers: cluster, member, term and revision.

use holdfast_core::State;
use holdfast_proto::etcd::etcdserverpb::ResponseHeader;

use super::{EtcdApi, convert::signed};

impl EtcdApi {
    /// Returns the header of a response made at `revision`.
    pub(super) fn header(&self, revision: u64) -> Option<ResponseHeader> {
        Some(ResponseHeader {
            cluster_id: self.cluster_id,
            member_id: self.context.id.0,
            revision: signed(revision),
            raft_term: self.leadership.borrow().term,
        })
    }

    /// Returns the header of a response made at the current revision.
    pub(super) fn header_now(&self) -> Option<ResponseHeader> {
        self.header(self.context.read(State::revision))
    }
}

/// Returns the header of one operation's result in a transaction, which contains only the revision.
pub(super) fn of_part(revision: u64) -> Option<ResponseHeader> {
    Some(ResponseHeader {
        revision: signed(revision),
        ..ResponseHeader::default()
    })
}

/// Derives etcd's numeric cluster id from the first 64 bits of the cluster's id.
pub(super) fn cluster_number(id: &str) -> u64 {
    let digits = id.get(..16).unwrap_or(id);
    u64::from_str_radix(digits, 16).unwrap_or_else(|_| u64::from(crc32fast::hash(id.as_bytes())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cluster_number_is_derived_from_any_id() {
        assert_eq!(cluster_number("00000000000000ffaaaaaaaaaaaaaaaa"), 255);
        assert_ne!(cluster_number("main"), 0);
    }
}
