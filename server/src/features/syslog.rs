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
            // A refusal does not say which datagram it means, so all are sent again.
            let batch_size = match receiver {
                SyslogReceiver::Udp(_) => records.len(),
                _ => 1,
            };
            for batch in records.chunks(batch_size) {
                // The receiver may have restarted since the last record.
                let mut was_open = connection.is_some();
                while let Err(error) = send(&context, &receiver, &mut connection, batch).await {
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
    records: &[AuditRecord],
) -> io::Result<()> {
    let node = (context.id, context.name.as_str());
    let (mut open, refusal_time) = match connection.take() {
        Some(open) => (open, REFUSAL_TIME),
        None => {
            let opening = tokio::time::timeout(TIMEOUT, Connection::open(receiver));
            (opening.await??, FIRST_REFUSAL_TIME)
        }
    };
    let sending = async {
        for record in records {
            open.send(node, record).await?;
        }
        open.check_refusal(refusal_time).await
    };
    // Another connection to a receiver that does not read would only swallow more records.
    let stalled = async {
        tokio::time::sleep(TIMEOUT).await;
        context.audit.risks.lock().syslog = "syslog does not read its audit records".to_owned();
        std::future::pending().await
    };
    tokio::select! {
        sent = sending => sent?,
        never = stalled => never,
    }
    *connection = Some(open);
    Ok(())
}

const TIMEOUT: Duration = Duration::from_secs(10);
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// How long the refusal of a datagram may take at the start and after an error, even from a distant host.
const FIRST_REFUSAL_TIME: Duration = Duration::from_secs(1);
/// The same later on. More records would gather in a longer time, and overflow the receiver's buffer.
const REFUSAL_TIME: Duration = Duration::from_millis(100);
