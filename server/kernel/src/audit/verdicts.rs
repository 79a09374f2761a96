//! What this node has found when it last verified each audit log. A file in its folder keeps that, and its status reports it.

use std::{collections::BTreeMap, path::Path};

use holdfast_proto::v1::{AuditReport, AuditVerdict};
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use serde::{Deserialize, Serialize};

use crate::dir::files;

/// By member. `None`: the file was not read yet.
#[derive(Default)]
pub(crate) struct Verdicts(Mutex<Option<BTreeMap<u64, Verdict>>>);

#[derive(Serialize, Deserialize)]
struct Verdict {
    at_ms: u64,
    damages: u64,
}

impl Verdicts {
    /// A log that could not be read keeps its earlier verdict. Blocks on the disk.
    pub(crate) fn add(&self, node_folder: &Path, reports: &[AuditReport], at_ms: u64) {
        let mut verdicts = self.load(node_folder);
        for report in reports.iter().filter(|it| it.unchecked.is_empty()) {
            let damages = report.damages.len() as u64;
            verdicts.insert(report.member, Verdict { at_ms, damages });
        }
        let json = serde_json::to_vec(&*verdicts).expect("verdicts consist of numbers");
        // Under the lock, so that the file has the later of two verifications.
        let path = node_folder.join(FILE);
        if let Err(error) = files::write_atomically(&path, &json, files::Mode::Public) {
            tracing::warn!(%error, "could not record the verification of the audit logs");
        }
    }

    pub(crate) fn to_wire(&self, node_folder: &Path) -> Vec<AuditVerdict> {
        let verdicts = self.load(node_folder);
        let verdicts = verdicts.iter().map(|(member, verdict)| AuditVerdict {
            member: *member,
            at_ms: verdict.at_ms,
            damages: verdict.damages,
        });
        verdicts.collect()
    }

    /// A damaged file counts as empty.
    fn load(&self, node_folder: &Path) -> MappedMutexGuard<'_, BTreeMap<u64, Verdict>> {
        MutexGuard::map(self.0.lock(), |verdicts| {
            verdicts.get_or_insert_with(|| {
                let json = files::read(&node_folder.join(FILE)).unwrap_or_default();
                serde_json::from_str(&json).unwrap_or_default()
            })
        })
    }
}

const FILE: &str = "audit-verified";
