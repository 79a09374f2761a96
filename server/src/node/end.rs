//! Tells a program that its node has stopped serving for good.

use holdfast_kernel::tasks::membership;

use super::{IfRemoved, Node, Stopped};

impl Node {
    /// Waits until the node stops unexpectedly, and returns the reason. For an embedded replica, that includes being removed or
    /// fenced.
    pub async fn wait(&self) -> Stopped {
        let ended = |what: &str| Stopped {
            why: format!("its {what} stopped; see the log"),
        };
        tokio::select! {
            why = self.replica_failed() => Stopped { why },
            why = self.fenced(), if self.if_removed == IfRemoved::Fail => Stopped { why },
            () = self.serving.ended() => ended("services"),
            () = self.etcd_ended() => ended("etcd API"),
        }
    }

    /// Waits until the replica fails, and returns the reason. Never returns on a fenced node, which stops its replica on
    /// purpose, unless it is a clone.
    async fn replica_failed(&self) -> String {
        let mut failure = self.context.replica.failure();
        let failed = failure.wait_for(Option::is_some).await;
        let why = failed.ok().and_then(|why| why.clone());
        if let Some(why) = self.context.fence.reason() {
            self.context.instance.refused.cancelled().await;
            return why.to_string();
        }
        why.unwrap_or_else(|| "its replica has stopped".to_owned())
    }

    /// Waits until the node is fenced, and its peers need it no more. Returns the reason.
    async fn fenced(&self) -> String {
        let fence = &self.context.fence;
        let released = membership::until_released(&self.context);
        fence.settled.run_until_cancelled(released).await;
        fence.raised().await.to_string()
    }

    async fn etcd_ended(&self) {
        match &self.etcd {
            Some(etcd) => etcd.serving.ended().await,
            None => std::future::pending().await,
        }
    }
}
