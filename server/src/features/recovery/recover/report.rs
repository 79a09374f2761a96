//! What an operator should know before a recovery.

use std::fmt;

use holdfast_kernel::dir::generation::utc;

use super::{
    Examined, Plan, Recovery, Takeover,
    generation::{lock_delay, now},
    survey::Answer,
};

impl fmt::Display for Recovery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Plan::Takeover(takeover) => takeover.fmt(f),
            Plan::Separation(copy, place) => write!(
                f,
                "This folder is a copy of {}, up to revision {}. It will be a cluster of its own at {},\n\
                 with a new id and CA, so its clients need new contexts. The original cluster is not changed.",
                copy.dir.configuration().name,
                copy.state.revision(),
                place.advertise
            ),
            Plan::Repeated(_) => f.write_str(
                "`recover` does nothing, because the previous start of this folder has called it too. Remove the call; to \
                 recover again, first start once without it.",
            ),
        }
    }
}

impl fmt::Display for Takeover {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Examined {
            log, state, dir, ..
        } = &self.survivor;
        let (name, last) = (&dir.configuration().name, utc(state.clock().as_millis()));
        writeln!(
            f,
            "{name} has cluster {} up to revision {}. Keys: {}. Last entry of its log: {last}.\n",
            state.cluster().map_or("", |cluster| &cluster.name),
            state.revision(),
            state.usage().keys,
        )?;
        for peer in &self.peers {
            let answer = match &peer.answer {
                Answer::Runs(theirs) if theirs.is_newer_than(log.last()) => {
                    "is a witness, and has newer entries that will be lost"
                }
                Answer::Runs(_) => "answers, and has nothing newer",
                Answer::Silent => "does not answer",
                Answer::Unresolved => {
                    "could not be looked up, and may still run; check the name servers"
                }
                _ => "has stopped serving",
            };
            writeln!(
                f,
                "  {} ({}) {answer}",
                peer.member.name, peer.member.address
            )?;
        }
        writeln!(
            f,
            "\nMay be missing: writes after {last}. If a node that does not answer\n\
             can be started, start it and run this again. Agents and services keep later versions\n\
             of encryption keys, and `kvctl fleet return-keys` brings them back. Agents of earlier\n\
             releases drop them; see docs/guides/lost-keys.md.\n\
             If most nodes still run elsewhere, switch them off: a service with failover would run twice."
        )?;
        if let Some(later) = self.generations.get(1) {
            writeln!(
                f,
                "Warning: the cluster was recovered on {} at {}. Everything written\n\
                 there since is missing here, and those nodes will stop.",
                later.node,
                utc(later.at_ms)
            )?;
        }
        if !dir.holds_authority() {
            writeln!(
                f,
                "Warning: {name} does not have the key of the cluster CA. Clients continue, but no node can join\n\
                 before `kvctl ca replace`, which needs new certificates for all clients."
            )?;
        }
        write!(
            f,
            "This machine's clock says {}. If that is wrong, set it first: of two recoveries,\n\
             the later one counts.\n\
             {name} will be the only voter, and the other nodes will stop for good. No lease or lock will be\n\
             granted for {} s, and leases that are not longer than that end with their keys.",
            utc(now().as_millis()),
            lock_delay(state, self.lock_delay).as_secs()
        )
    }
}
