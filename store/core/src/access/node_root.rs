//! The identity of root on a node's machine: `client/root@NODE`.
//!
//! No other name contains `@`, so nobody can issue, enrol or grant this one. Its rights follow from the membership.

use holdfast_proto::NodeName;

use super::{ADMIN, CLIENT, OPERATOR, REVEALER, Rights, built_in, short_name};
use crate::State;

/// The name of root on this node, without `client/`.
pub fn root_name(node: &NodeName) -> String {
    format!("{ROOT}{node}")
}

/// The node that such a name refers to.
pub fn node_of_root(name: &str) -> Option<NodeName> {
    name.strip_prefix(ROOT)?.parse().ok()
}

impl Rights {
    /// The rights of root on a member: all.
    pub fn of_node_root(identity: &str) -> Self {
        let roles = [ADMIN, OPERATOR, REVEALER].map(built_in);
        Self::of(short_name(identity), roles.iter().flatten())
    }
}

impl State {
    /// The present rights of an author: by the policy, or as root on a node that is still a member.
    pub fn rights(&self, identity: &str) -> Rights {
        let node = identity.strip_prefix(CLIENT).and_then(node_of_root);
        let mut present = self.members().filter(|member| !member.removed);
        if node.is_some_and(|node| present.any(|member| member.name == node)) {
            Rights::of_node_root(identity)
        } else {
            self.access().rights(identity)
        }
    }
}

const ROOT: &str = "root@";
