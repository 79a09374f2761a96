//! Forwards this node's audit records to syslog. While the receiver is away, they wait in the log.

use std::{io, sync::Arc, time::Duration};

use holdfast_proto::v1::AuditRecord;

use crate::{
    audit::{
        Follower,
        syslog::{Connection, Receiver},
    },
    context::NodeContext,
};

pub(crate) async fn run(context: Arc<NodeContext>, receiver: Receiver) {
    let forwarding = async {
        let mut follower = Follower::start(context.audit.log(), "syslog").await;
        let mut connection = None;
        loop {
            let records = follower.next().await;
            for record in &records {
                while let Err(error) = send(&context, &receiver, &mut connection, record).await {
                    // A connection that was idle may have ended long ago.
                    if connection.take().is_none() {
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

async fn send(
    context: &NodeContext,
    receiver: &Receiver,
    connection: &mut Option<Connection>,
    record: &AuditRecord,
) -> io::Result<()> {
    let node = (context.id, context.name.as_str());
    let sending = async {
        if let Some(open) = connection {
            return open.send(node, record).await;
        }
        let mut new = receiver.connect().await?;
        new.send(node, record).await?;
        *connection = Some(new);
        Ok(())
    };
    tokio::time::timeout(TIMEOUT, sending).await?
}

const TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_secs(1);
