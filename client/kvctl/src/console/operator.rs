//! Who uses the console, and which sections the navigation offers.

use holdfast_app::AppName;
use holdfast_client::{
    Capability::{self, AdminAudit, AdminBackup, AdminPolicy, Create, List, Read, Reveal, Write},
    KeyRange,
    certificates::CertificateName,
};
use holdfast_model::{escrow, proposal::ProposedChange, record::Record, rollout::Rollout, service};

use super::state::Console;
use crate::error::CommandError;

/// It is cached, because asking needs a quorum and the overview must work without one.
#[derive(Clone)]
pub(super) struct Operator {
    /// Empty until the cluster has answered.
    pub(super) identity: String,
    /// The page and the name of each.
    pub(super) sections: Vec<(&'static str, &'static str)>,
    pub(super) listable: Ranges,
    pub(super) readable: Ranges,
}

/// The keys for which the operator has one capability.
#[derive(Clone, Default)]
pub(super) struct Ranges(pub(super) Vec<KeyRange>);

enum Needs {
    Nothing,
    Administration(Capability),
    /// In a part of one of these folders.
    Reading(&'static [&'static str]),
    /// In a part of this folder.
    Listing(&'static str),
    /// One of these, at a place where users can have keys of their own.
    OwnKeys(&'static [Capability]),
}

impl Operator {
    pub(super) async fn ask(console: &Console) -> Result<Self, CommandError> {
        let access = console.client.access();
        let policy = access.can("", AdminPolicy, None).await?;
        let listable = Ranges(console.allowed(List, b"").await?);
        let readable = Ranges(console.allowed(Read, b"").await?);
        let (mut sections, mut is_administrator) = (Vec::new(), policy.allowed);
        for (page, name, needs) in SECTIONS {
            let is_offered = match needs {
                Needs::Nothing => true,
                Needs::Administration(capability) => {
                    let is_allowed = access.can("", capability, None).await?.allowed;
                    is_administrator |= is_allowed;
                    is_allowed
                }
                Needs::Reading(folders) => folders.iter().any(|folder| readable.overlap(folder)),
                Needs::Listing(folder) => listable.overlap(folder),
                Needs::OwnKeys(capabilities) => {
                    let mut ranges = Vec::new();
                    for capability in capabilities {
                        ranges.extend(console.allowed(*capability, b"").await?);
                    }
                    !ranges.iter().all(has_only_records)
                }
            };
            sections.extend(is_offered.then_some((page, name)));
        }
        let is_served = console.session_end.is_some();
        if is_served && !is_administrator && is_help_desk(console, &listable).await? {
            sections.retain(|(page, _)| *page == "escrow");
        }
        Ok(Self {
            identity: policy.identity,
            sections,
            listable,
            readable,
        })
    }

    /// Whether the page of an app or of a service opens. Without a quorum it does, because it then reads nothing.
    pub(super) fn may_read_app(&self, name: &str) -> bool {
        let may_read = |folder| self.readable.cover(&format!("{folder}{name}/"));
        self.identity.is_empty() || [AppName::FOLDER, service::FOLDER].into_iter().any(may_read)
    }

    /// Whether the navigation has the section of a page.
    pub(super) fn is_offered(&self, page: &str) -> bool {
        let section = section_of(page);
        self.sections.iter().any(|(first, _)| *first == section)
    }
}

impl Default for Operator {
    fn default() -> Self {
        let sections = SECTIONS.into_iter().filter_map(|(page, name, needs)| {
            (!matches!(needs, Needs::Administration(_))).then_some((page, name))
        });
        Self {
            identity: String::new(),
            sections: sections.collect(),
            listable: Ranges::default(),
            readable: Ranges::default(),
        }
    }
}

impl Ranges {
    /// Whether they have all keys with a prefix.
    pub(super) fn cover(&self, prefix: &str) -> bool {
        let keys = KeyRange::prefix(prefix);
        self.0.iter().any(|range| keys.is_within(range))
    }

    fn overlap(&self, prefix: &'static str) -> bool {
        let keys = KeyRange::prefix(prefix);
        self.0.iter().any(|range| keys.overlaps(range))
    }
}

/// The section of the navigation that a page belongs to.
pub(super) fn section_of(page: &str) -> &str {
    match page.split('-').next().unwrap_or_default() {
        "services" => "apps",
        section => section,
    }
}

/// Users can keep their own keys in the other folders of records.
fn has_only_records(range: &KeyRange) -> bool {
    let folders = Record::FOLDERS.into_iter().map(|(_, folder)| folder);
    let mut reserved = folders.filter(|folder| folder.starts_with("holdfast/"));
    reserved.any(|folder| range.is_within(&KeyRange::prefix(folder)))
}

/// Whether the operator may see deposited keys, and no others.
async fn is_help_desk(console: &Console, listable: &Ranges) -> Result<bool, CommandError> {
    let written = console.allowed(Write, b"").await?;
    let escrow = KeyRange::prefix(escrow::FOLDER);
    let mut all = listable.0.iter().chain(&written);
    Ok(!listable.0.is_empty() && all.all(|range| range.is_within(&escrow)))
}

#[rustfmt::skip]
const SECTIONS: [(&str, &str, Needs); 11] = [
    ("apps", "Apps", Needs::Reading(&[AppName::FOLDER, service::FOLDER])),
    ("overview", "Overview", Needs::Nothing),
    ("parameters", "Settings", Needs::OwnKeys(&[List, Create])),
    ("changes", "Changes", Needs::Reading(&[ProposedChange::PREFIX, Rollout::PREFIX])),
    ("secrets", "Secrets", Needs::OwnKeys(&[List, Create, Reveal])),
    ("escrow", "Escrow", Needs::Listing(escrow::FOLDER)),
    ("certificates", "Certificates", Needs::Reading(&[CertificateName::PREFIX])),
    ("fleet", "Fleet", Needs::OwnKeys(&[List])),
    ("access", "Access", Needs::Nothing),
    ("audit", "Audit", Needs::Administration(AdminAudit)),
    ("backups", "Backups", Needs::Administration(AdminBackup)),
];
