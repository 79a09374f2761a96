//! Forwards this node's audit records to syslog. While the receiver is away, they wait in the log.

mod connection;

use std::{io, pin::pin, sync::Arc, time::Duration};

use holdfast_kernel::{
    audit::{Follower, Settings, settings::SyslogReceiver},
    context::NodeContext,
    feature::Feature,
};
use holdfast_proto::v1::AuditRecord;
use tokio_util::task::TaskTracker;

use self::connection::Connection;

/// The receiver of the settings, if there is one.
pub(crate) struct Syslog(Option<SyslogReceiver>);

impl Syslog {
    pub(crate) fn new(settings: &Settings) -> Self {
        Self(settings.syslog.clone())
    }
}

impl Feature for Syslog {
    fn start(&self, context: &Arc<NodeContext>, tasks: &TaskTracker) {
        if let Some(receiver) = self.0.clone() {
            tasks.spawn(run(context.clone(), receiver));
        }
    }
}

async fn run(context: Arc<NodeContext>, receiver: SyslogReceiver) {
    let forwarding = async {
        let mut follower = Follower::start(context.audit.log(), "syslog").await;
        let mut connection = None;
        loop {
            let records = next(&mut follower, &mut connection).await;
            for record in &records {
                // The receiver may have restarted since the last record.
                let mut was_open = connection.is_some();
                while let Err(error) = send(&context, &receiver, &mut connection, record).await {
                    if !std::mem::take(&mut was_open) {
                        context.audit.risks.lock().syslog =
                            format!("it cannot send audit records to syslog: {error}");
                    }
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
            context.audit.risks.lock().syslog.clear();
            follower.handled(&records).await;
        }
    };
    context.closing.run_until_cancelled(forwarding).await;
}

/// Waits for records, and closes an idle connection. A firewall would forget it, and the next write would succeed and be lost.
async fn next(follower: &mut Follower, connection: &mut Option<Connection>) -> Vec<AuditRecord> {
    let mut next = pin!(follower.next());
    if let Ok(records) = tokio::time::timeout(IDLE_TIMEOUT, &mut next).await {
        return records;
    }
    connection.take_if(|open| matches!(open, Connection::Tcp(_)));
    next.await
}

async fn send(
    context: &NodeContext,
    receiver: &SyslogReceiver,
    connection: &mut Option<Connection>,
    record: &AuditRecord,
) -> io::Result<()> {
    let node = (context.id, context.name.as_str());
    let mut open = match connection.take() {
        Some(open) => open,
        None => tokio::time::timeout(TIMEOUT, Connection::open(receiver)).await??,
    };
    // Another connection to a receiver that does not read would only swallow more records.
    let stalled = async {
        tokio::time::sleep(TIMEOUT).await;
        context.audit.risks.lock().syslog = "syslog does not read its audit records".to_owned();
        std::future::pending().await
    };
    tokio::select! {
        sent = open.send(node, record) => sent?,
        never = stalled => never,
    }
    *connection = Some(open);
    Ok(())
}

const TIMEOUT: Duration = Duration::from_secs(10);
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_secs(1);
