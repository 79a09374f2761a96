//! The generation of this node, and the later one that stops it.

use std::time::{Duration, Instant};

use holdfast_core::Role;
use holdfast_proto::generation::SignedGeneration;
use parking_lot::Mutex;
use tokio::sync::watch;
use tonic::{Status, metadata::MetadataMap};

use super::NodeContext;
use crate::{
    dir::generation::{utc, why_superseded},
    identity::generation,
    status::Reason,
};

pub struct Generation {
    pub(crate) own: SignedGeneration,
    pub(crate) later: watch::Sender<Option<SignedGeneration>>,
    started: Instant,
    /// The node of a later generation that may not stop this one, and when it last tried.
    rival: Mutex<Option<(String, Instant)>>,
}

impl Generation {
    pub fn new(own: SignedGeneration) -> Self {
        Self {
            own,
            later: watch::Sender::new(None),
            started: Instant::now(),
            rival: Mutex::default(),
        }
    }

    /// The name of a removed member that was recovered, and runs.
    pub(crate) fn rival(&self) -> Option<String> {
        let (name, heard) = self.rival.lock().clone()?;
        (heard.elapsed() < RIVAL_SILENCE).then_some(name)
    }

    /// Revisions below this belong to earlier generations; 0: the cluster was never recovered.
    pub fn revision(&self) -> u64 {
        self.own.revision()
    }
}

impl NodeContext {
    /// Fences this node if a request or a refusal proves that the cluster was recovered without it.
    pub(crate) fn learn_generation(&self, metadata: &MetadataMap) {
        let own = self.generation.revision();
        let Some((later, signer)) = generation::later(metadata, own, &self.trust) else {
            return;
        };
        // Members that a recovery has left behind have no record of a removal, and may have been recovered later.
        let is_untrusted = self.read(|state| {
            let mut members = state.members().filter(|one| one.public_key == signer);
            members.any(|member| member.removal.is_some() || member.role == Role::Witness)
        });
        if is_untrusted {
            *self.generation.rival.lock() = Some((later.content.node, Instant::now()));
        } else if self.generation.later.borrow().is_none() {
            self.fence.raise(&why_superseded(&later.content));
            self.generation.later.send_replace(Some(later));
        }
    }

    /// Every lock needs a lease. So none is granted or used while a client may hold a lock of an earlier generation.
    pub(crate) fn check_leases_usable(&self) -> Result<(), Status> {
        let Generation { own, started, .. } = &self.generation;
        let from_ms = own.content.leases_from_ms;
        if from_ms == 0 {
            return Ok(());
        }
        // The clock may have been ahead during the recovery.
        let delay = Duration::from_millis(from_ms.saturating_sub(own.content.at_ms));
        let left_ms = delay.saturating_sub(started.elapsed()).as_millis() as u64;
        let now_ms = self.replica.now_ms();
        let corrected_ms = self.read(|state| {
            let mut jumps = state.time_jumps().iter();
            let later = jumps.rfind(|jump| jump.is_correction() && jump.revision >= own.revision());
            later.map_or(from_ms, |jump| {
                jump.to.as_millis() + delay.as_millis() as u64
            })
        });
        let from_ms = from_ms.min(corrected_ms).min(now_ms + left_ms);
        if now_ms >= from_ms {
            return Ok(());
        }
        Err(Reason::NoQuorum.status(format!(
            "the cluster was recovered, and grants no leases or locks before earlier ones have run out, at {}; \
             nothing was changed, retry then",
            utc(from_ms)
        )))
    }
}

/// A recovered cluster calls every few seconds.
const RIVAL_SILENCE: Duration = Duration::from_secs(60);
