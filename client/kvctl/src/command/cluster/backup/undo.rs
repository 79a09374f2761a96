//! Tells which backup can undo the retirement of a version.

use holdfast_client::{Client, Revision};

use crate::session::Session;

/// Prints and returns the name of the newest backup for whose revision `has_version` is true. `prefix` selects the version
/// in `backup restore`.
pub(crate) async fn announce<F: Future<Output = bool>>(
    session: &Session,
    client: &Client,
    prefix: &str,
    has_version: impl Fn(Revision) -> F,
) -> Option<String> {
    let all = match client.backups().list().await {
        Ok(all) => all,
        Err(error) => {
            session.output.warn(format_args!(
                "only `kvctl backup restore FILE --prefix {prefix}` can undo this, and the backups cannot be listed: {error}"
            ));
            return None;
        }
    };
    for backup in all.backups.iter().filter(|it| it.cluster == all.cluster) {
        if let Some(revision) = Revision::new(backup.revision)
            && has_version(revision).await
        {
            session.output.info(format_args!(
                "the backup {0} on {1} can undo this: save it with `kvctl backup fetch {0} --out FILE` before newer ones \
                 replace it, and if necessary run `kvctl backup restore FILE --prefix {prefix}`",
                backup.name, backup.member_name
            ));
            return Some(backup.name.clone());
        }
    }
    session.output.warn(format_args!(
        "no backup on the reachable nodes can undo this; a backup from elsewhere needs `kvctl backup restore FILE --prefix {prefix}`"
    ));
    None
}
