//! A job that runs on one node at a time.

use std::{convert::Infallible, sync::atomic::Ordering, time::Duration};

use tokio::time;

use crate::{Shop, say};

/// All nodes wait for the lock, and its holder writes the reports.
pub(crate) async fn run(shop: &Shop) {
    loop {
        let Err(error) = write_reports(shop).await;
        shop.runs_job.store(false, Ordering::Relaxed);
        tracing::warn!("this node writes no reports for now: {error:#}");
        time::sleep(Duration::from_secs(1)).await;
    }
}

async fn write_reports(shop: &Shop) -> anyhow::Result<Infallible> {
    let config = shop.settings.until_open().await?;
    let lock = shop.client.lock(JOB_LOCK, Default::default()).await?;
    shop.runs_job.store(true, Ordering::Relaxed);
    loop {
        let settings = config.load_full();
        let report = format!("{} has no orders", settings.name);
        let report = shop.key.encrypt(report.as_bytes(), b"").await?;
        say(format!(
            "report for {} webhooks: {report}",
            settings.webhooks.len()
        ));
        tokio::select! {
            () = time::sleep(Duration::from_mins(settings.report_minutes)) => {}
            () = lock.lost() => anyhow::bail!("it has lost the lock"),
        }
    }
}

const JOB_LOCK: &str = "shop/job";
