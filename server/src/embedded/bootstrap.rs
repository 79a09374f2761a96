//! The first start with [`Embedded::bootstrap`], whose first address founds the cluster unless it finds one.

use std::time::{Instant, SystemTime};

use holdfast_kernel::{
    dir::{Maker, NodeDir},
    listed::{
        ReplicaList,
        greeting::{self, Answer},
    },
};

use super::{
    BootstrapError, Embedded, EmbeddedError, JOIN_TIMEOUT, founding, newcomer, waiting::Waiting,
};
use crate::join::{JoinError, join};

pub(super) async fn found_or_join(
    replica: &Embedded,
    list: &ReplicaList,
) -> Result<NodeDir, EmbeddedError> {
    replica.node_name()?;
    let deadline = Instant::now() + JOIN_TIMEOUT;
    let mut waiting = Waiting::new();
    loop {
        let answers = greeting::ask_others(list).await;
        let clusters = answers.values().filter_map(Answer::cluster);
        let stranger = answers
            .iter()
            .find(|(_, answer)| **answer == Answer::Stranger);
        let last = if let Some(cluster) = clusters.max_by_key(|cluster| cluster.can_admit) {
            let token = list.token(cluster, list.others().cloned().collect());
            match join(
                &replica.join_options(token, JOIN_TIMEOUT)?,
                SystemTime::now(),
            )
            .await
            {
                // The other replica may have only just started.
                Err(JoinError::Refused { reason, .. }) if reason == "token_invalid" => {
                    NOT_LISTED.to_owned()
                }
                joined => return Ok(joined?),
            }
        } else if let Some((peer, _)) = stranger {
            return Err(BootstrapError::OtherSecretOrCa { peer: peer.clone() }.into());
        } else if list.is_founder() && replica.interrupted() != Some(Maker::Join) {
            return newcomer::found(replica, list);
        } else {
            founding::obstacles(list, &answers)
        };
        if Instant::now() >= deadline {
            let waited = JOIN_TIMEOUT;
            return Err(EmbeddedError::NoCluster { waited, last });
        }
        waiting.pause(last).await;
    }
}

const NOT_LISTED: &str = "they do not have its address in their list, or run an earlier release";
