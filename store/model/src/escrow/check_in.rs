//! A machine says which secret it uses, and learns whether to replace it.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use holdfast_proto::{Key, v1};

use super::{
    ACTIVE, Deposit, Heard, Machine, MachineRecord,
    holder::{Holder, Next},
    purpose::Purpose,
};
use crate::record::{Violation, require};

/// What a check-in changes, and the answer to it.
#[derive(Debug)]
pub struct CheckedIn {
    /// The record to store, if it has changed.
    pub record: Option<MachineRecord>,
    /// The marker to create, which says that the secret is in use.
    pub marker: Option<Key>,
    /// The time of an earlier check-in that the cluster has acknowledged and lost.
    pub lost_ms: Option<u64>,
    /// The response, without its header.
    pub response: v1::EscrowCheckInResponse,
}

/// Checks the names and sizes in a request, which end up in the record and in reports.
pub fn check_request(request: &v1::EscrowCheckInRequest) -> Result<(), Violation> {
    let next = request.next.clone().unwrap_or_default();
    let is_valid = |text: &&String| {
        text.len() <= MAX_NAME_BYTES && !text.contains(|one: char| one == '/' || one.is_control())
    };
    let required = [&request.name, &request.host];
    let optional = [&request.id, &next.id, &request.hardware];
    let is_valid = required.iter().chain(&optional).all(is_valid)
        && required.iter().all(|text| !text.is_empty())
        && next.masked.len() <= MAX_NAME_BYTES;
    require(is_valid, || {
        format!(
            "names and ids have 1 to {MAX_NAME_BYTES} bytes, without slashes and control characters"
        )
    })
}

impl Machine {
    /// Applies a [valid](check_request) request.
    pub fn check_in(mut self, request: &v1::EscrowCheckInRequest) -> Result<CheckedIn, Violation> {
        let place = self
            .purposes
            .iter()
            .position(|one| one.name == request.name);
        let mut purpose = match place {
            Some(place) => self.purposes.swap_remove(place),
            None => Purpose {
                name: request.name.clone(),
                ..Purpose::default()
            },
        };
        let stored = self.record.holders.iter();
        let stored = stored.filter(|one| one.name == request.name);
        let lost_ms = match stored.map(|one| one.heard.at_ms).max() {
            Some(newest_ms) if newest_ms < request.heard_at_ms => Some(request.heard_at_ms),
            _ => None,
        };
        let lost_ms = lost_ms.map(|ms| ms.min(self.facts.now.at_ms));
        self.facts.lost.at_ms = self.facts.lost.at_ms.max(lost_ms.unwrap_or(0));

        let earlier = purpose.holder_of(request, self.facts.revoked_ms);
        let earlier = earlier.map(|place| purpose.holders.remove(place));
        let holder = self.updated(earlier, &purpose, request);
        // They are the predecessors of a machine that was admitted.
        purpose
            .holders
            .retain(|one| one.heard.at_ms >= self.facts.revoked_ms);
        if !holder.id.is_empty() || !holder.problem.is_empty() {
            purpose.holders.insert(0, holder.clone());
        }
        purpose.holders.truncate(MAX_COPIES);

        let mut record = self.record.clone();
        record.holders.retain(|one| one.name != request.name);
        record.holders.extend(purpose.holders.iter().cloned());
        record
            .holders
            .sort_by(|a, b| (&a.name, a.heard.revision).cmp(&(&b.name, b.heard.revision)));
        let names = record.holders.chunk_by(|a, b| a.name == b.name).count();
        require(names <= MAX_NAMES, || {
            format!("a machine has at most {MAX_NAMES} kinds of secrets")
        })?;
        if !record.hosts.contains(&request.host) {
            record.hosts.insert(0, request.host.clone());
            record.hosts.truncate(MAX_HOSTS);
        }
        let unmarked = purpose
            .used_by(&holder)
            .filter(|one| !one.is_marked_active && one.is_own && one.deposit.id == request.id);
        Ok(CheckedIn {
            marker: unmarked.and_then(|one| Key::new(format!("{}{ACTIVE}", one.deposit.key)).ok()),
            lost_ms,
            response: self.advise(&purpose, &holder, request),
            record: (record != self.record).then_some(record),
        })
    }

    /// The holder with what the request says. It stays the same unless there is news, so most check-ins write nothing.
    fn updated(
        &self,
        earlier: Option<Holder>,
        purpose: &Purpose,
        request: &v1::EscrowCheckInRequest,
    ) -> Holder {
        let (earlier, now) = (earlier.unwrap_or_default(), self.facts.now);
        let problem = &request.problem[..request.problem.floor_char_boundary(MAX_PROBLEM_BYTES)];
        let mut holder = Holder {
            name: request.name.clone(),
            host: request.host.clone(),
            hardware: request.hardware.clone(),
            problem: problem.replace(char::is_control, " "),
            next: request
                .next
                .as_ref()
                .and_then(|next| match &next.masked[..] {
                    [] => earlier.next.clone().filter(|known| known.id == next.id),
                    masked => Some(Next {
                        id: next.id.clone(),
                        masked: BASE64_STANDARD.encode(masked),
                    }),
                }),
            ..earlier.clone()
        };
        let is_gone = request.check() == v1::EscrowCheck::Gone;
        if is_gone && holder.id == request.id {
            holder.is_present = Some(false);
        } else if !is_gone && !request.id.is_empty() {
            if holder.id != request.id || earlier.host.is_empty() {
                // If the cluster lacks it, a revision that no secret has.
                let own = purpose.secret(&request.id).filter(|one| one.is_own);
                holder.deposited = own.map_or(now.revision + 1, |one| one.deposit.revision.get());
                holder.id.clone_from(&request.id);
            }
            holder.is_present = (request.check() == v1::EscrowCheck::Present).then_some(true);
            if request.fresh || holder.id != earlier.id {
                holder.confirmed_ms = now.at_ms;
            }
        }
        let doubted_ms = self.facts.revoked_ms.max(self.facts.asked_ms);
        let is_outdated =
            earlier.heard.is_before(self.facts.lost) || earlier.heard.at_ms < doubted_ms;
        let is_heard = if is_outdated {
            // A machine that does not know its secret cannot end a doubt about it.
            holder.id == request.id || holder.id.is_empty()
        } else {
            holder != earlier
        };
        if is_heard {
            holder.heard = now;
        }
        holder
    }

    fn advise(
        &self,
        purpose: &Purpose,
        holder: &Holder,
        request: &v1::EscrowCheckInRequest,
    ) -> v1::EscrowCheckInResponse {
        let used = purpose.used_by(holder).filter(|_| holder.id == request.id);
        let (replace, paced) = match used {
            _ if request.check() == v1::EscrowCheck::Gone => ("it is no longer on the disk", true),
            None => (
                "the cluster has no secret that is known to be in use here",
                true,
            ),
            Some(_) if purpose.replacement().is_some() => ("a replacement was interrupted", true),
            Some(_) if holder.deposited <= self.facts.exposed => ("a stolen node has it", false),
            Some(one) if one.is_requested => ("an operator has asked for it", false),
            Some(_) => ("", false),
        };
        let waiting = holder
            .next
            .as_ref()
            .map(|next| (next, purpose.secret(&next.id)));
        let waiting = waiting.filter(|(_, stored)| {
            stored.is_none_or(|one| {
                let is_exposed = one.deposit.revision.get() <= self.facts.exposed;
                one.is_own && one.deposit.revealed.is_none() && !is_exposed
            })
        });
        let deposited = waiting.and_then(|(_, stored)| stored).map(|one| Heard {
            revision: one.deposit.revision.get(),
            at_ms: one.deposit.at.as_millis(),
        });
        let newest = purpose.deposits(self).into_iter().take(MAX_LISTED);
        v1::EscrowCheckInResponse {
            header: None,
            replace: replace.to_owned(),
            paced,
            deposits: newest.map(Deposit::into_wire).collect(),
            heard_at_ms: holder.heard.at_ms,
            next: waiting.map(|(next, _)| v1::EscrowNext {
                id: next.id.clone(),
                masked: BASE64_STANDARD
                    .decode(&next.masked)
                    .unwrap_or_default()
                    .into(),
            }),
            next_is_backed_up: deposited.is_some_and(|at| !self.facts.backup.is_before(at)),
        }
    }
}

impl Purpose {
    /// The place of the holder that sends this request. `None`: it is a new machine, or another copy.
    fn holder_of(&self, request: &v1::EscrowCheckInRequest, revoked_ms: u64) -> Option<usize> {
        let is_same_host = |one: &Holder| {
            let has_name = one.host == request.host || one.host == request.previous_host;
            let is_predecessor = one.heard.at_ms < revoked_ms;
            one.host.is_empty() || is_predecessor || has_name && one.hardware == request.hardware
        };
        let ids = [&request.id, &request.previous_id];
        let revision = |id: &&String| Some(self.secret(id)?.deposit.revision.get());
        // A disk that still has an earlier secret, or has just replaced one, is not the disk that has a later secret.
        let oldest = ids.iter().filter_map(revision).min();
        let oldest = oldest.filter(|_| request.check() != v1::EscrowCheck::Gone);
        let is_continued = |one: &Holder| {
            one.host.is_empty() || oldest.is_none_or(|oldest| oldest >= one.deposited)
        };
        let find = |is_it: &dyn Fn(&Holder) -> bool| {
            let mut holders = self.holders.iter();
            holders.position(|one| is_same_host(one) && is_it(one))
        };
        find(&|one| one.id == request.id)
            .or_else(|| find(&|one| one.id == request.previous_id))
            .or_else(|| find(&|one| one.is_present == Some(false) && is_continued(one)))
            .or_else(|| find(&is_continued))
    }
}

const MAX_NAME_BYTES: usize = 253;
const MAX_PROBLEM_BYTES: usize = 400;
const MAX_NAMES: usize = 16;
const MAX_COPIES: usize = 8;
const MAX_HOSTS: usize = 8;
/// Enough for the pauses of an agent that deposits too often.
const MAX_LISTED: usize = 32;
