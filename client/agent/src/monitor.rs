//! The status of the sets, and everything that reports it: the fleet list of the cluster, systemd and the HTTP
//! port.

mod fleet;
mod health;
mod http;
mod own_report;
mod removed;
mod status;
#[cfg_attr(windows, path = "windows/no_systemd.rs")]
mod systemd;
mod usage;

#[cfg(windows)]
pub(crate) use self::fleet::FAILED_ITEM;
#[cfg(test)]
pub(crate) use self::systemd::STARTUP_TIMEOUT;
pub(crate) use self::{
    fleet::{FALLBACK_ITEM, health_item, report_to_fleet, rollout_item},
    health::Health,
    http::HttpServer,
    own_report::OwnReport,
    removed::withdraw_removed,
    status::{
        CertificateStatus, FileStatus, HookStatus, Progress, ServiceHealth, SetStatus, Sets,
        Statuses,
    },
    systemd::Notifier,
    usage::{Remedy, Usage},
};
