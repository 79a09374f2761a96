//! "Create it unless it exists", for programs that set up what they need at each start.

use holdfast_proto::Key;

use crate::{Client, Consistency, ReadOptions, WriteError};

/// Runs `create` unless the thing exists, and returns whether it has created it. `create` must fail if another client was faster.
///
/// A node that has the thing is enough, so a start during an outage needs no quorum.
pub(crate) async fn create_unless<E, Exists>(
    exists: impl Fn(Consistency) -> Exists,
    create: impl Future<Output = Result<impl Sized, E>>,
) -> Result<bool, E>
where
    Exists: Future<Output = Result<bool, E>>,
{
    if exists(Consistency::Local).await? || exists(Consistency::Linearizable).await? {
        return Ok(false);
    }
    let created = create.await.map(drop);
    // Also after a success, because an embedded replica then has the thing for the local reads that follow.
    match (created, exists(Consistency::Linearizable).await) {
        (Ok(()), _) => Ok(true),
        (Err(_), Ok(true)) => Ok(false),
        (Err(error), _) => Err(error),
    }
}

/// Whether a key exists, as the first step of a write.
pub(crate) async fn key_exists(
    client: &Client,
    key: &Key,
    consistency: Consistency,
) -> Result<bool, WriteError> {
    let options = ReadOptions {
        consistency,
        ..ReadOptions::default()
    };
    let found = client.get_with(key.clone(), options).await;
    Ok(found.map_err(WriteError::before_writing)?.is_some())
}
