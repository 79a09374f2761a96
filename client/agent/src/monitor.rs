//! The status of the sets, and everything that reports it: the fleet list of the cluster, systemd and the HTTP
//! port.

mod acceptance;
mod fleet;
mod health;
mod http;
mod own_report;
mod removed;
mod status;
#[cfg_attr(windows, path = "windows/no_systemd.rs")]
mod systemd;

#[cfg(test)]
pub(crate) use self::systemd::STARTUP_TIMEOUT;
pub(crate) use self::{
    fleet::{FleetReporting, health_item},
    health::Health,
    http::HttpServer,
    own_report::OwnReport,
    removed::withdraw_removed,
    status::{
        AppStatus, CertificateStatus, FileStatus, HookStatus, ServiceHealth, SetStatus, Statuses,
    },
    systemd::Notifier,
};
