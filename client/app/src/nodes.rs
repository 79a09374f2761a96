//! What the agents of an app report about their nodes.

use std::time::Duration;

use holdfast_client::{Capability, FleetEntry, KeyRange, ReportState, Standing, Timestamp};
use holdfast_model::{
    condition::Assessment,
    report::{CERTIFICATE_SET, ItemKind},
    rollout::SILENT_MS,
    service::{Service, ServiceName},
};
use serde::Serialize;

use crate::{App, AppError, AppName, Loaded};

/// An app on one node.
#[derive(Serialize)]
pub struct Node {
    /// Its name.
    pub node: String,
    /// As in `kvctl fleet`.
    pub state: &'static str,
    /// Whether it holds the service, which has failover.
    pub runs_service: bool,
    /// What needs attention there.
    pub problems: Vec<String>,
    /// Whether it tries which files work, after a failure.
    #[serde(skip)]
    pub is_searching: bool,
    /// The revision that it has rejected, or that its search examines.
    #[serde(skip)]
    pub(crate) rejected: Option<u64>,
    /// Its name in the fleet.
    #[serde(skip)]
    pub(crate) instance: String,
    /// Whether it is about to install newer files.
    #[serde(skip)]
    pub(crate) is_behind: bool,
    /// Whether it has installed or rejected the stored files.
    #[serde(skip)]
    is_current: bool,
    /// Whether its service has yet to load the files, to pass a check with them, or to have a save published.
    #[serde(skip)]
    pub(crate) is_loading: bool,
    /// `None` if its report does not say.
    #[serde(skip)]
    pub(crate) loaded: Option<Loaded>,
    /// Whether no files are proven there, and only a restart can change that.
    pub lacks_proof: bool,
    #[serde(skip)]
    is_spare: bool,
    /// Whether it has attached another definition than the stored one.
    #[serde(skip)]
    has_other_definition: bool,
    /// Whether its hook or its health check fails.
    #[serde(skip)]
    is_failing: bool,
    /// When the newest conflict arose that is not resolved, by the clock of the node.
    #[serde(skip)]
    pub(crate) conflict_at: Option<Timestamp>,
}

impl Node {
    /// Whether its agent has ended, or cannot report.
    pub fn is_silent(&self) -> bool {
        self.state == Standing::Stale.as_str()
    }

    /// Whether it has rejected the stored files.
    pub fn has_rejected(&self) -> bool {
        self.rejected.is_some() && !self.is_searching
    }

    /// Whether it is known to have attached the definition that the store has now.
    pub fn has_stored_definition(&self) -> bool {
        self.is_current && !self.is_silent() && !self.has_other_definition
    }

    /// Whether the service is meant to run there now.
    pub fn is_active(&self) -> bool {
        !self.is_silent() && !self.is_spare
    }

    /// Whether it has the stored files, and its service has no problem with them.
    pub fn works(&self) -> bool {
        self.state == Standing::Applied.as_str() && self.serves()
    }

    /// Whether its service has no problem with the stored files, or with those that it uses in their place.
    pub fn serves(&self) -> bool {
        self.is_current && !self.is_loading && !self.is_failing
    }

    fn new(
        app: &AppName,
        entry: FleetEntry,
        service: Option<&Service>,
        certificates: &[FleetEntry],
    ) -> Self {
        let node = entry
            .report
            .node
            .clone()
            .unwrap_or_else(|| entry.instance.clone());
        // With failover, the lease of its agent shows the loss of a node within seconds.
        let has_no_lease =
            service.is_some_and(|it| it.nodes.get(&node).is_some_and(Option::is_none));
        let has_stopped = ItemKind::Stopped.is_in(&entry.report.items);
        let is_silent =
            has_no_lease || has_stopped || entry.heard > Duration::from_millis(SILENT_MS);
        let standing = if is_silent {
            Standing::Stale
        } else {
            entry.standing()
        };
        let holder = service.and_then(Service::active);
        let runs_service = holder == Some(&node);

        let report = &entry.report;
        let item = |kind: ItemKind<'_>| kind.find(&report.items);
        let says = |kind: ItemKind<'_>| kind.is_in(&report.items);

        let silence = is_silent.then(|| {
            format!("its agent does not report; start the machine, or run `kvctl app attach {app}` there")
        });
        let failure = service
            .filter(|_| runs_service)
            .and_then(|it| it.state.problem.as_ref());
        let earlier_failure = service
            .filter(|_| !runs_service)
            .and_then(|it| it.state.failed.get(&node));
        let items = report
            .items
            .iter()
            .filter(|it| it.failed || ItemKind::Note.matches(*it) || ItemKind::Search.matches(*it));
        let certificate = certificates.iter().find(|it| it.identity == entry.identity);
        let certificate = certificate.filter(|it| it.report.state == ReportState::Rejected);
        let problems = silence
            .into_iter()
            .chain(failure.map(|why| format!("the service fails: {why}")))
            .chain(earlier_failure.map(|why| format!("the service has failed there: {why}")))
            .chain([report.detail.clone()])
            .chain(items.map(|item| item.result.clone()))
            .chain(certificate.map(|it| format!("its certificate: {}", it.report.detail)));
        let mut problems = Vec::from_iter(problems.filter(|problem| !problem.is_empty()));
        // Another problem is usually its cause.
        let obstacle = service.and_then(|it| it.readiness(&node)?.problem.as_ref());
        if let Some(why) = obstacle.filter(|_| problems.is_empty()) {
            problems.push(format!("it is not ready for the service: {why}"));
        }

        let conflict_ms = item(ItemKind::Conflict).and_then(|it| it.result.parse().ok());
        let is_searching = standing == Standing::Rejected && says(ItemKind::Search);
        let shown = if is_searching {
            Standing::Pending
        } else {
            standing
        };
        Self {
            runs_service,
            is_searching,
            state: shown.as_str(),
            problems,
            rejected: (standing == Standing::Rejected).then_some(report.offered),
            instance: entry.instance.clone(),
            is_behind: standing == Standing::Behind
                || (standing == Standing::Pending && report.state == ReportState::Pending),
            is_current: report.revision.max(report.offered) >= entry.newest,
            is_loading: !is_silent
                && (says(ItemKind::HookNotRun)
                    || says(ItemKind::HealthUnchecked)
                    || says(ItemKind::Saving)),
            loaded: item(ItemKind::Loaded).and_then(|it| Loaded::of(&it.result)),
            lacks_proof: !is_silent && says(ItemKind::Unproven),
            has_other_definition: says(ItemKind::OtherDefinition(app)),
            is_spare: says(ItemKind::HookNotNeeded) || holder.is_some_and(|holder| holder != node),
            is_failing: report.items.iter().any(|item| item.failed),
            conflict_at: conflict_ms.map(Timestamp::from_millis),
            node,
        }
    }
}

impl App {
    /// The nodes that have attached it, by name.
    pub async fn nodes(&self) -> Result<Vec<Node>, AppError> {
        let service = self.service().await?;
        let certificates = self.certificate_reports().await.unwrap_or_default();
        let reports = self.reports().await?.into_iter();
        let node = |entry| Node::new(self.name(), entry, service.as_ref(), &certificates);
        let mut nodes = Vec::from_iter(reports.map(node));
        nodes.sort_by(|one, other| one.node.cmp(&other.node));
        Ok(nodes)
    }

    /// The same for people. The servers notice the loss of a machine before its reports are overdue.
    pub async fn assessed_nodes(&self, assessment: &Assessment) -> Result<Vec<Node>, AppError> {
        let mut nodes = self.nodes().await?;
        for node in &mut nodes {
            if assessment.unheard.contains(&node.node) && !node.is_silent() {
                node.state = Standing::Stale.as_str();
                let problem = "its machine may be down; see `kvctl status`";
                node.problems.insert(0, problem.to_owned());
            }
        }
        Ok(nodes)
    }

    /// Those of its agents about its files.
    pub async fn reports(&self) -> Result<Vec<FleetEntry>, AppError> {
        let name = self.name();
        let mut entries = self.client().fleet().list(name.prefix()).await?.entries;
        entries.retain(|entry| entry.report.subject.set_name() == Some(name.as_str()));
        Ok(entries)
    }

    /// Those of its agents about its certificate. `None` if it has none, or the caller cannot see them.
    pub async fn certificate_reports(&self) -> Option<Vec<FleetEntry>> {
        let name = self
            .definition()
            .await
            .ok()?
            .certificate_name(self.name())?;
        if !self.may(Capability::List, name.range()).await.ok()? {
            return None;
        }
        let mut entries = self
            .client()
            .fleet()
            .list(name.prefix())
            .await
            .ok()?
            .entries;
        let set = format!("{CERTIFICATE_SET}{name}");
        // Several apps can share a certificate.
        let is_own = |identity: &str| {
            AppName::of_agent(identity).is_some_and(|(app, _)| app == *self.name())
        };
        entries.retain(|it| it.report.subject.set_name() == Some(&set) && is_own(&it.identity));
        Some(entries)
    }

    /// `None` if the app has no failover, no agent has joined yet, or the caller may not see it.
    pub async fn service(&self) -> Result<Option<Service>, AppError> {
        let name: ServiceName = self
            .name()
            .as_str()
            .parse()
            .expect("the name of an app is that of a service");
        let lacks_failover = self.definition().await.is_ok_and(|it| !it.failover);
        if lacks_failover || !self.may(Capability::Read, name.range()).await? {
            return Ok(None);
        }
        let (service, _) = self.client().services().get(&name).await?;
        Ok(Some(service).filter(|it| !it.nodes.is_empty() || it.state.serial > 0))
    }

    /// Unlike a denied request, the question leaves no audit record.
    pub(crate) async fn may(
        &self,
        capability: Capability,
        range: KeyRange,
    ) -> Result<bool, AppError> {
        let access = self.client().access();
        Ok(access.can("", capability, Some(range)).await?.allowed)
    }
}
