//! What operators do in a round.

use std::fs;

use holdfast_tests::harness::wait;
use rand::RngExt as _;

use super::{Mix, NODES, PATIENCE, ROLE};
use crate::vault::lost_history::{back_up, restore};

#[derive(Clone, Copy, Debug)]
pub(super) enum Action {
    Put,
    ImportSync,
    Rollback,
    RotateSecret,
    /// A command that changes no field.
    Run(&'static str),
    Move,
    Mistype,
    LoseRight,
    RestorePrefix,
    StartOffline,
    ReplaceMember,
    Recover,
    Restore,
}

pub(super) const ACTIONS: [Action; 12] = [
    Action::Put,
    Action::ImportSync,
    Action::Rollback,
    Action::RotateSecret,
    Action::Run("keyring rotate --reason planned"),
    Action::Run("transit rotate data"),
    Action::Run("certificate renew web"),
    Action::Run("certificate revoke web --yes"),
    Action::Move,
    Action::Mistype,
    Action::LoseRight,
    Action::RestorePrefix,
];
/// These need all nodes and agents.
pub(super) const DISASTERS: [Action; 4] = [
    Action::StartOffline,
    Action::ReplaceMember,
    Action::Recover,
    Action::Restore,
];

impl Mix {
    pub(super) async fn perform(&mut self, action: Action) {
        let operator = self.site.operator.clone();
        let (field, value) = (
            format!("field{}", self.random.random_range(0..4)),
            self.word(),
        );
        match action {
            Action::Put => {
                operator.ok(&format!("put app/{field} {value}")).await;
                self.fields.insert(field, value);
            }
            Action::ImportSync => {
                let file = self.site.cluster.folder().join("import.toml");
                fs::write(&file, format!("{field} = '{value}'")).unwrap();
                operator
                    .ok(&format!(
                        "import {} --prefix app --sync --yes",
                        file.display()
                    ))
                    .await;
                self.fields.retain(|name, _| name == "password");
                self.fields.insert(field, value);
            }
            Action::Rollback => {
                operator
                    .ok(&format!("rollback --prefix app/ --to {}", self.verified.0))
                    .await;
                self.fields = self.verified.1.clone();
            }
            Action::RotateSecret => self.rotate_secret().await,
            Action::Run(command) => drop(operator.ok(command).await),
            // The target may be the victim of this round.
            Action::Move => drop(operator.run("service move web").await),
            Action::Mistype => self.mistype().await,
            Action::LoseRight => {
                operator
                    .ok(&ROLE.replace("read,reveal:app/", "read:app/"))
                    .await;
                self.rotate_secret().await;
                wait::until("a finding", PATIENCE, || {
                    operator.finding("client-rejected")
                })
                .await
                .unwrap();
                operator.ok(ROLE).await;
            }
            Action::RestorePrefix => {
                let backup = back_up(&self.site.cluster, &value).await;
                operator.ok("delete --prefix app/").await;
                operator
                    .ok(&format!("backup restore {backup} --prefix app/"))
                    .await;
            }
            Action::StartOffline => self.start_offline().await,
            Action::ReplaceMember => {
                let cluster = &mut self.site.cluster;
                cluster.kill(1);
                operator
                    .ok(&format!("member remove {} --yes", cluster.name(1)))
                    .await;
                // A restore gives out the name again.
                fs::remove_dir_all(cluster.dir(1)).unwrap();
                cluster.forget_node(1);
                self.add_nodes().await;
            }
            Action::Recover => {
                let cluster = &mut self.site.cluster;
                cluster.wait_until_converged().await.unwrap();
                cluster.kill_all();
                cluster.recover(0, &["--yes"]).await.success();
                for node in (1..NODES).rev() {
                    fs::remove_dir_all(cluster.dir(node)).unwrap();
                    cluster.forget_node(node);
                }
                cluster.run(0).unwrap();
                self.add_nodes().await;
            }
            Action::Restore => {
                let (backup, saved) = (
                    back_up(&self.site.cluster, &value).await,
                    self.fields.clone(),
                );
                self.rotate_secret().await;
                self.until_served().await;
                restore(&mut self.site.cluster, &backup).await;
                self.fields = saved;
                self.add_nodes().await;
            }
        }
    }

    pub(super) async fn rotate_secret(&mut self) {
        let (password, file) = (self.word(), self.site.cluster.folder().join("password"));
        fs::write(&file, &password).unwrap();
        self.site
            .operator
            .ok(&format!(
                "secret put app/password --file {}",
                file.display()
            ))
            .await;
        self.fields.insert("password".to_owned(), password);
    }

    /// The service moves despite a bad value, and the advice removes that value.
    async fn mistype(&mut self) {
        self.until_served().await;
        let operator = &self.site.operator;
        operator.ok("put app/typo yes").await;
        let advice = || async {
            let finding = operator.finding("client-rejected").await?;
            finding["description"]
                .as_str()?
                .contains("were restored")
                .then_some(finding)
        };
        let finding = wait::until("advice", PATIENCE, advice).await.unwrap();
        operator.run("service move web").await;
        self.site
            .until("the service", |status| status["state"] == "running")
            .await
            .unwrap();
        operator.follow_advice(&finding).await.success();
        // It also undoes a change with which the service has had no time to pass a check.
        self.fields = self.stored().await.1;
        assert!(!self.fields.contains_key("typo"));
    }

    async fn start_offline(&mut self) {
        self.verify().await;
        let certificate = self.site.operator.ok("certificate export web").await;
        let node = self.random.random_range(0..NODES);
        self.site.cluster.kill_all();
        self.site.agents[node].kill();
        for folder in ["app", "web"] {
            fs::remove_dir_all(self.site.agents[node].join(folder)).unwrap();
        }
        self.site.start(node).unwrap();
        self.until_installed(node, &certificate).await;
        self.decrypt_all(node).await;
    }

    async fn add_nodes(&mut self) {
        self.site
            .operator
            .ok("status --wait healthy --timeout 1m")
            .await;
        while self.site.cluster.len() < NODES {
            self.site.cluster.add_node().await.unwrap();
        }
        self.site.operator.ok("context refresh").await;
    }

    fn word(&mut self) -> String {
        format!("v{:08x}", self.random.random::<u32>())
    }
}
