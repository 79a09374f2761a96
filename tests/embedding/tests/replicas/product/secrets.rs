//! The operator changes the two secrets, as the guide says for a leak.

use std::{mem, time::Duration};

use rand::RngExt as _;

use super::{
    protocol::{Reply, Request},
    world::{MACHINES, World},
};
use crate::{
    folders::{opens_with_cluster_secret, opens_with_recovery_secret},
    site::until,
};

impl World {
    /// The start that changes the folder may be killed.
    pub(super) async fn change_cluster_secret(&mut self) {
        let new = self.new_secret();
        for index in MACHINES {
            self.stop(index).await;
            let arguments = &mut self.machines[index].arguments;
            let old = mem::replace(&mut arguments.cluster_secret, new.clone());
            if self.random.random() {
                self.launch(index);
                let delay = Duration::from_millis(self.random.random_range(0..300));
                tokio::time::sleep(delay).await;
                self.kill(index).await;
            }
            self.run(index).await;
            let folder = self.site.dir(index);
            assert!(!opens_with_cluster_secret(&folder, &old));
            assert_eq!(
                opens_with_cluster_secret(&folder, &new),
                self.takes_secrets(index)
            );
        }
    }

    pub(super) async fn change_recovery_secret(&mut self) {
        let new = self.new_secret();
        let old = self.machines[0].arguments.recovery_secret.clone();
        for index in MACHINES {
            self.stop(index).await;
            self.machines[index]
                .arguments
                .recovery_secret
                .clone_from(&new);
            self.launch(index);
        }
        let index = self.any_machine();
        let replaced = self.ask(index, Request::ReplaceRecoveryKey).await;
        assert!(matches!(replaced.reply().await, Reply::Running(_)));
        for index in MACHINES.into_iter().filter(|it| self.takes_secrets(*it)) {
            let folder = self.site.dir(index);
            let has_followed = async || opens_with_recovery_secret(&folder, &new);
            until("the new recovery key", has_followed).await;
            assert!(!opens_with_recovery_secret(&folder, &old));
        }
    }

    fn takes_secrets(&self, index: usize) -> bool {
        !self.machines[index].arguments.has_passphrase
    }

    fn new_secret(&mut self) -> String {
        format!("a new secret {:032x}", self.random.random::<u128>())
    }
}
