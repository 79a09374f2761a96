//! Who uses the console, and which sections the navigation offers.

use holdfast_app::AppName;
use holdfast_client::{
    Capability::{self, AdminAudit, AdminBackup, AdminPolicy, List, Read, Write},
    KeyRange,
    certificates::CertificateName,
};
use holdfast_model::{escrow, proposal::ProposedChange, rollout::Rollout, service};

use super::state::Console;
use crate::error::CommandError;

/// It is cached, because asking needs a quorum and the overview must work without one.
#[derive(Clone)]
pub(super) struct Operator {
    pub(super) identity: String,
    /// The page and the name of each.
    pub(super) sections: Vec<(&'static str, &'static str)>,
}

enum Needs {
    Nothing,
    Administration(Capability),
    /// In a part of one of these folders.
    Keys(Capability, &'static [&'static str]),
}

impl Operator {
    /// On loopback, sections of keys are always offered: their pages say which right is missing, to someone who can
    /// use `kvctl` to obtain it.
    pub(super) async fn ask(console: &Console) -> Result<Self, CommandError> {
        let (access, is_served) = (console.client.access(), console.session_end.is_some());
        let policy = access.can("", AdminPolicy, None).await?;
        let (mut sections, mut is_administrator) = (Vec::new(), policy.allowed);
        for (page, name, needs) in SECTIONS {
            let mut is_offered = false;
            match needs {
                Needs::Administration(capability) => {
                    is_offered = access.can("", capability, None).await?.allowed;
                    is_administrator |= is_offered;
                }
                Needs::Keys(capability, folders) if is_served => {
                    for folder in folders {
                        let parts = console.allowed(capability, folder.as_bytes()).await?;
                        is_offered |= !parts.is_empty();
                    }
                }
                _ => is_offered = true,
            }
            sections.extend(is_offered.then_some((page, name)));
        }
        if is_served && !is_administrator && is_help_desk(console).await? {
            sections.retain(|(page, _)| *page == "escrow");
        }
        Ok(Self {
            identity: policy.identity,
            sections,
        })
    }

    /// The first page after the sign-in.
    pub(super) fn home(&self) -> &'static str {
        self.sections.first().map_or("overview", |(page, _)| page)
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
        }
    }
}

/// Whether the operator may see deposited keys, and no others.
async fn is_help_desk(console: &Console) -> Result<bool, CommandError> {
    let listed = console.allowed(List, b"").await?;
    let written = console.allowed(Write, b"").await?;
    let escrow = KeyRange::prefix(escrow::FOLDER);
    let mut all = listed.iter().chain(&written);
    Ok(!listed.is_empty() && all.all(|range| range.is_within(&escrow)))
}

#[rustfmt::skip]
const SECTIONS: [(&str, &str, Needs); 12] = [
    ("overview", "Overview", Needs::Nothing),
    ("apps", "Apps", Needs::Keys(List, &[AppName::FOLDER])),
    ("parameters", "Parameters", Needs::Keys(List, &[""])),
    ("changes", "Changes", Needs::Keys(Read, &[ProposedChange::PREFIX, Rollout::PREFIX])),
    ("secrets", "Secrets", Needs::Keys(List, &[""])),
    ("escrow", "Escrow", Needs::Keys(List, &[escrow::FOLDER])),
    ("certificates", "Certificates", Needs::Keys(Read, &[CertificateName::PREFIX])),
    ("services", "Services", Needs::Keys(Read, &[service::FOLDER])),
    ("fleet", "Fleet", Needs::Keys(List, &[""])),
    ("access", "Access", Needs::Nothing),
    ("audit", "Audit", Needs::Administration(AdminAudit)),
    ("backups", "Backups", Needs::Administration(AdminBackup)),
];
