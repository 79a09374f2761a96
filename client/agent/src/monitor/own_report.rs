//! The agent's report about itself: what keeps its services from reading, or the agent from starting again.

use std::{path::PathBuf, sync::Arc, time::Duration};

use holdfast_client::{Context, Report, Reporter, Subject, default_instance};
use holdfast_model::finding::AGENTS;

use crate::{
    agent::Agent,
    settings::{AllowEntry, Settings, TokenSettings},
    values::MirrorPool,
};

/// In the fleet while there is a problem. An agent with a socket or Vault's API always is, so that its end is noticed.
pub(crate) struct OwnReport {
    reporter: Reporter,
    mirrors: Arc<MirrorPool>,
    served: Vec<(String, bool)>,
    is_permanent: bool,
    /// Machines with nothing but escrow may be switched off, so they make no such report.
    is_enabled: bool,
    settings: PathBuf,
}

impl OwnReport {
    pub(crate) fn new(agent: &Agent, settings: &Settings) -> Self {
        let tokens: Vec<_> = settings.tokens().map(TokenSettings::access).collect();
        let of_socket = settings
            .socket
            .iter()
            .flat_map(|socket| AllowEntry::mirrors(&socket.allow));
        Self {
            reporter: agent
                .client
                .reporter(default_instance(Some(&settings.node))),
            mirrors: Arc::clone(&agent.supervisor.mirrors),
            served: of_socket.chain(AllowEntry::mirrors(&tokens)).collect(),
            is_permanent: settings.socket.is_some() || settings.vault.is_some(),
            is_enabled: settings.follows_cluster(),
            settings: settings.file.clone(),
        }
    }

    /// `others` returns the problems that other parts of the agent know.
    pub(crate) async fn run(self, others: impl Fn() -> Vec<String>) -> ! {
        if !self.is_enabled {
            std::future::pending::<!>().await;
        }
        let subject = Subject::config(AGENTS);
        // An earlier run may have left one.
        let mut may_exist = true;
        loop {
            tokio::time::sleep(INTERVAL).await;
            let mut problems = others();
            problems.extend(self.start_problem().await);
            problems.extend(self.mirrors.problems(&self.served));
            if self.is_permanent || !problems.is_empty() {
                let mut report = Report::applied(subject.clone(), 0);
                report.detail = problems.join("; ");
                self.reporter.tell(report);
                may_exist = true;
            } else if may_exist {
                may_exist = !self.reporter.withdraw(&subject).await;
            }
        }
    }

    /// The details stay on this machine, because they quote the settings.
    async fn start_problem(&self) -> Option<String> {
        let file = self.settings.clone();
        let has_context = |settings: Settings| {
            settings
                .context
                .is_none_or(|path| Context::load(path).is_ok())
        };
        let loading =
            tokio::task::spawn_blocking(move || Settings::load(&file).is_ok_and(has_context));
        let why = "would not start again with its settings and context; `kvagent check` says why";
        (!loading.await.ok()?).then(|| why.to_owned())
    }
}

const INTERVAL: Duration = Duration::from_secs(3);
