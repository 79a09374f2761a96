//! Destroys a content under all its names. Each rollback or push that brings a file back stores it under a new one.

use std::{collections::BTreeSet, sync::Arc, time::Instant};

use holdfast_core::{Reason, VersionId};
use holdfast_kernel::{
    admission::{Change, Failure, Write},
    context::NodeContext,
    keyring::envelopes,
};
use holdfast_model::app::{AppName, Part, digest};
use holdfast_proto::{Key, Revision};
use tonic::Status;

/// Precedes the destruction `write`, under the same rules. So it is refused while the app uses one of the copies.
pub(crate) async fn destroy_copies(
    context: &Arc<NodeContext>,
    write: &Write,
    deadline: Instant,
) -> Result<(), Failure> {
    let Change::Destroy(key, 0, intent) = &write.change else {
        return Ok(());
    };
    let Some((name, Part::Content(_))) = AppName::of_key(key.as_bytes()) else {
        return Ok(());
    };
    let (node, key) = (Arc::clone(context), key.clone());
    let copies = tokio::task::spawn_blocking(move || find(&node, &name, &key)).await;
    let copies = copies.map_err(|_| Status::unavailable("the node is stopping"))??;
    let destructions = Vec::from_iter(copies.into_iter().map(|copy| Write {
        change: Change::Destroy(copy.key, copy.revision.get(), *intent),
        request: None,
        ..write.clone()
    }));
    for destruction in &destructions {
        context.rehearse(destruction).await?;
    }
    for destruction in destructions {
        match context.write(destruction, deadline).await {
            // Another request was faster.
            Err(Failure::Refused(refusal)) if refusal.reason == Reason::KeyMissing => {}
            written => drop(written?),
        }
    }
    Ok(())
}

/// The versions of other keys that have the same bytes.
fn find(context: &NodeContext, name: &AppName, key: &Key) -> Result<Vec<VersionId>, Status> {
    let store = context.replica.store();
    let state = store.view();
    let range = name.content_range();
    let start = VersionId {
        key: name.content_key(""),
        revision: Revision::after(None),
    };
    let readable = state.wraps_after(Some(&start)).map(|(id, _)| id);
    let mut leaked = BTreeSet::new();
    let mut others = Vec::new();
    for id in readable.take_while(|id| range.contains(id.key.as_bytes())) {
        let Some(content) = envelopes::open_stored(&context.keys, store, &state, id)? else {
            continue;
        };
        let digest = digest(content.expose());
        if id.key == *key {
            leaked.insert(digest);
        } else {
            others.push((id.clone(), digest));
        }
    }
    others.retain(|(_, digest)| leaked.contains(digest));
    Ok(others.into_iter().map(|(id, _)| id).collect())
}
