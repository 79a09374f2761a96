//! Importing a document into a cluster: read the current state, plan, write.

use std::collections::BTreeSet;

use holdfast_model::{escrow, layer::describes_import, record::Record};

use crate::{
    Client, Entry, Key, KeyRange, RangeOptions, ReadError, Revision, Transacted, WriteError,
    formats::{
        Current, Document, ImportPlan, PlanError, batch::Batch, import_prefix, plan::Comparison,
    },
    internal::spelling,
};

/// The result of an import.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Imported {
    /// The number of written keys.
    pub written: usize,
    /// The number of deleted keys.
    pub deleted: usize,
    /// The revision of the last transaction; `None`: there was nothing to change.
    pub revision: Option<u64>,
}

/// Why an import failed, and how many keys were imported before.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ImportError {
    /// The current state could not be read. Nothing was written.
    #[error("the current state could not be read; nothing was imported")]
    Read(#[from] ReadError),
    /// The import could not be planned. Nothing was written.
    #[error("nothing was imported")]
    Plan(#[from] PlanError),
    /// A key was changed after the current state was read.
    #[error(
        "one of the keys was changed in the meantime; {done} of {of} keys were imported before that, \
         import again for the rest"
    )]
    Changed {
        /// The number of keys that were imported before the failure.
        done: usize,
        /// The number of keys in the whole import.
        of: usize,
    },
    /// A transaction was rejected, or its outcome is unknown.
    #[error("{done} of {of} keys were imported{}", if *done == 0 { "" } else { " before this; import again for the rest" })]
    Write {
        /// The number of keys that were imported before the failure.
        done: usize,
        /// The number of keys in the whole import.
        of: usize,
        /// The error of the transaction.
        source: WriteError,
    },
}

/// Plans the import of `document` under `prefix`, based on the cluster's current state. Keys with a lease stay as they are.
pub async fn plan(
    client: &Client,
    prefix: &str,
    document: &Document,
) -> Result<ImportPlan, ImportError> {
    compare(client, prefix, document.clone(), false).await
}

/// Plans the import of `document` under `prefix`, like [`plan`], but takes the document instead of
/// copying it.
///
/// With `deletes_rest`, the plan also deletes the keys under `prefix` that the document does not
/// contain. It keeps what no file contains: secrets, the overrides of keys that stay, and
/// Holdfast's own records, unless `prefix` is within their folder.
pub async fn compare(
    client: &Client,
    prefix: &str,
    mut document: Document,
    deletes_rest: bool,
) -> Result<ImportPlan, ImportError> {
    spelling::adopt(client, prefix, &mut document).await?;
    let mut comparison = Comparison::new(document, prefix, deletes_rest)?;
    let range = KeyRange::prefix(import_prefix(prefix));
    let mut pages = client.pages(range, RangeOptions::default());
    let rotated = client.secrets().rotated(&import_prefix(prefix)).await?;
    let mut revision = None;
    while let Some(page) = pages.next().await? {
        revision = Revision::new(page.revision);
        for entry in page.entries {
            let is_setting = entry.lease.is_none() && !rotated.contains_key(&entry.key);
            match (is_setting, current(entry)) {
                (true, Some(current)) => comparison.add(current)?,
                (false, Some(current)) => comparison.add_leased(current),
                (_, None) => {}
            }
        }
    }
    let mut plan = comparison.finish();
    leave_destroyed_secrets(client, prefix, &mut plan).await?;
    // They belong to secrets, which stay, too.
    let markers = plan.changes().iter().map(|change| change.key.clone());
    let markers = markers.filter(|key| escrow::marked(key.as_bytes()).is_some());
    plan.keep(&markers.collect());
    let deleted = plan
        .changes()
        .iter()
        .filter(|change| change.after.is_none());
    let deleted = deleted
        .map(|change| &change.key)
        .filter(|key| Record::possible_at(key.as_bytes()).is_some());
    let mut records: BTreeSet<Key> = deleted.cloned().collect();
    if !records.is_empty() {
        let options = RangeOptions {
            keys_only: true,
            revision,
            ..RangeOptions::default()
        };
        let own = client.without_records();
        for entry in own
            .range_all(KeyRange::prefix(import_prefix(prefix)), options)
            .await?
            .entries
        {
            records.remove(&entry.key);
        }
        plan.keep(&records);
    }
    Ok(plan)
}

/// Templates have an empty value for each secret. Writing it would end the protection of a destroyed one.
async fn leave_destroyed_secrets(
    client: &Client,
    prefix: &str,
    plan: &mut ImportPlan,
) -> Result<(), ImportError> {
    let mut empty = BTreeSet::from_iter(plan.new_empty_keys().cloned());
    if !empty.is_empty() {
        let destroyed = client.destroyed_secrets(KeyRange::prefix(import_prefix(prefix)));
        let destroyed = BTreeSet::from_iter(destroyed.await?);
        empty.retain(|key| destroyed.contains(key));
        plan.leave_out(&empty);
    }
    Ok(())
}

impl ImportPlan {
    /// Executes the plan, as one transaction if it fits. Otherwise a node checks all transactions
    /// before the first is written. If the import stops halfway, a new plan contains the rest.
    pub async fn apply(&self, client: &Client, note: &str) -> Result<Imported, ImportError> {
        self.apply_with(client, note, |_| {}).await
    }

    /// Executes the plan like [`Self::apply`], and reports its progress. After each transaction,
    /// `progress` receives the number of changes made so far.
    pub async fn apply_with(
        &self,
        client: &Client,
        note: &str,
        mut progress: impl FnMut(usize),
    ) -> Result<Imported, ImportError> {
        let mut imported = Imported::default();
        let (of, batches) = (self.keys(), self.batches());
        if batches.len() > 1 {
            let checked = Batch::check(&batches, client).await;
            checked.map_err(|source| ImportError::Write {
                done: 0,
                of,
                source,
            })?;
        }
        for batch in batches {
            let done = imported.written + imported.deleted;
            match batch.write(client, note).await {
                Ok(Transacted {
                    succeeded: false, ..
                }) => {
                    return Err(ImportError::Changed { done, of });
                }
                Ok(transacted) => imported.revision = Some(transacted.revision),
                Err(source) => return Err(ImportError::Write { done, of, source }),
            }
            imported.written += batch.secrets.len();
            for change in batch.changes {
                match change.after {
                    _ if describes_import(change.key.as_bytes()) => {}
                    Some(_) => imported.written += 1,
                    None => imported.deleted += 1,
                }
            }
            progress(imported.written + imported.deleted);
        }
        Ok(imported)
    }
}

fn current(entry: Entry) -> Option<Current> {
    Some(Current {
        key: entry.key,
        modified: entry.modified.get(),
        value: entry.value?,
    })
}
