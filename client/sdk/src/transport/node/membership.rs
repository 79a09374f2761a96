//! Keeps the list of nodes current: from member lists, from DNS, and from the file of an earlier run.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use holdfast_proto::v1;

use super::{Needs, Node, Nodes};
use crate::transport::{generation::Proof, member_file::MemberFile};

/// What the node list is based on.
#[derive(Default)]
pub(super) struct Membership {
    /// Term and time of the latest member list.
    term: u64,
    as_of_ms: u64,
    /// Addresses found by DNS.
    discovered: Vec<String>,
    /// Where the members are saved.
    file: Option<MemberFile>,
    /// Addresses from that file, until a node fails or the cluster names its members.
    remembered: Vec<String>,
    /// The ids of the members that are standbys.
    standbys: Vec<u64>,
}

impl Nodes {
    /// After the cluster went back, its terms and member lists must not be ignored as outdated.
    pub(crate) fn forget_versions(&self) {
        let mut membership = self.membership.lock();
        (membership.term, membership.as_of_ms) = (0, 0);
        self.term.store(0, Relaxed);
        self.members_version.store(0, Relaxed);
    }

    /// Saves the members in a file from now on, and keeps those in it for [`Nodes::add_remembered`].
    pub(crate) fn remember_in(&self, file: MemberFile) {
        let mut membership = self.membership.lock();
        membership.remembered = file.load();
        if let Some((dialer, proof)) = self.dialer.as_ref().zip(file.load_generation()) {
            dialer.generation.learn(&proof);
        }
        if let Some(renewal) = self.renewal() {
            renewal.credentials.remember_in(file.clone());
        }
        membership.file = Some(file);
    }

    /// Adds the members of an earlier run. Returns those that were not known.
    pub(crate) fn add_remembered(&self) -> Vec<Arc<Node>> {
        let remembered = std::mem::take(&mut self.membership.lock().remembered);
        if remembered.is_empty() {
            return Vec::new();
        }
        let known = self.len();
        self.add_addresses(&remembered);
        self.all().iter().skip(known).cloned().collect()
    }

    /// Adds addresses. The next member list removes those that are neither members nor configured.
    pub(crate) fn add_addresses(&self, addresses: &[String]) {
        let Some(dialer) = &self.dialer else { return };
        let _guard = self.membership.lock();
        let mut list = Vec::clone(&self.list.load());
        for address in addresses {
            let is_known = list.iter().any(|node| node.address == *address);
            if !is_known && let Ok(connections) = dialer.dial(address) {
                list.push(Node::new(address.clone(), connections));
            }
        }
        self.list.store(Arc::new(list));
    }

    /// Replaces the addresses found by DNS. Missing ones are removed with the next member list,
    /// unless they are members.
    pub(crate) fn set_discovered(&self, addresses: &[String], problem: Option<String>) {
        if problem.is_some() {
            self.add_remembered();
        }
        *self.discovery_error.lock() = problem;
        self.membership.lock().discovered = addresses.to_vec();
        self.add_addresses(addresses);
    }

    /// For a program that ends before a member list of the latest generation has arrived.
    pub(crate) fn save_generation(&self) {
        let latest = self.dialer.as_ref().and_then(|it| it.generation.latest());
        if let Some((file, latest)) = self.membership.lock().file.as_ref().zip(latest)
            && file.load_generation().is_none_or(|saved| saved < latest)
        {
            file.save_generation(&latest);
        }
    }

    pub(crate) fn has_standbys(&self) -> bool {
        !self.membership.lock().standbys.is_empty()
    }

    /// Applies a member list, unless a newer one was applied: responses can arrive out of order,
    /// and an older list would add removed members again.
    pub(crate) fn apply_members(&self, response: &v1::MemberListResponse) {
        let term = response.header.as_ref().map_or(0, |header| header.term);
        self.members_known.store(true, Relaxed);
        if response.leader != 0 && self.term.fetch_max(term, Relaxed) <= term {
            self.leader.store(response.leader, Relaxed);
        }
        let Some(dialer) = &self.dialer else { return };
        let mut membership = self.membership.lock();
        if let Some(proof) = Proof::decode(&response.generation)
            && dialer.generation.learn(&proof)
            && let Some(file) = &membership.file
        {
            file.save_generation(&proof);
        }
        // A higher term wins over the time, since the previous leader's clock may have been ahead.
        if term <= membership.term && response.as_of_ms < membership.as_of_ms {
            return;
        }
        let version = response.header.as_ref();
        let version = version.map_or(0, |header| header.members_version);
        self.members_version.fetch_max(version, Relaxed);
        membership.term = term.max(membership.term);
        membership.as_of_ms = response.as_of_ms;
        membership.remembered.clear();
        if let Some(file) = &membership.file {
            let serving = response
                .members
                .iter()
                .filter(|m| m.role() != v1::Role::Witness);
            file.save(&serving.map(|m| m.address.clone()).collect::<Vec<_>>());
        }
        let known = self.list.load();
        let mut list: Vec<Arc<Node>> = known
            .iter()
            .filter(|node| {
                self.configured.contains(&node.address)
                    || membership.discovered.contains(&node.address)
                    || response.members.iter().any(|m| m.address == node.address)
            })
            .cloned()
            .collect();
        let mut changed = list.len() != known.len();
        for member in &response.members {
            let node = list.iter().find(|node| node.address == member.address);
            let is_witness = member.role() == v1::Role::Witness;
            if let Some(node) = node {
                node.member.store(member.id, Relaxed);
                node.note_witness(is_witness);
            } else if list
                .iter()
                .any(|n| n.member.load(Relaxed) == member.id && n.retry_at_ms(Needs::Node) == 0)
            {
                // The context has another address for this member, and it works.
            } else if let Ok(connections) = dialer.dial(&member.address) {
                let node = Node::new(member.address.clone(), connections);
                node.member.store(member.id, Relaxed);
                node.note_witness(is_witness);
                list.push(node);
                changed = true;
            }
        }
        for node in &list {
            let is_advertised = response.members.iter().any(|m| m.address == node.address);
            node.advertised.store(is_advertised, Relaxed);
        }
        let standbys = response.members.iter().filter(|member| member.standby);
        let standbys: Vec<u64> = standbys.map(|member| member.id).collect();
        if membership.standbys != standbys {
            for node in &list {
                node.note_distant(standbys.contains(&node.member.load(Relaxed)));
            }
            membership.standbys = standbys;
        }
        if changed {
            self.list.store(Arc::new(list));
        }
    }
}
