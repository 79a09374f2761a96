//! Sends records to syslog: RFC 5424 with the facility "log audit", and one JSON object as the message.

use std::{io, time::Duration};

use holdfast_kernel::audit::settings::SyslogReceiver;
use holdfast_model::audit::AuditRecord;
use holdfast_proto::{NodeId, v1};
use tokio::{
    io::AsyncWriteExt as _,
    net::{TcpStream, UdpSocket, UnixDatagram, lookup_host},
};

pub(super) enum Connection {
    Unix(UnixDatagram),
    Udp(UdpSocket),
    Tcp(TcpStream),
}

impl Connection {
    pub(super) async fn open(receiver: &SyslogReceiver) -> io::Result<Self> {
        Ok(match receiver {
            SyslogReceiver::Unix(path) => {
                let socket = UnixDatagram::unbound()?;
                socket.connect(path)?;
                Self::Unix(socket)
            }
            SyslogReceiver::Udp(address) => {
                let found = lookup_host(address).await?.next();
                let address = found.ok_or(io::ErrorKind::AddrNotAvailable)?;
                let socket = UdpSocket::bind(if address.is_ipv4() {
                    "0.0.0.0:0"
                } else {
                    "[::]:0"
                })
                .await?;
                socket.connect(address).await?;
                Self::Udp(socket)
            }
            SyslogReceiver::Tcp(address) => Self::Tcp(TcpStream::connect(address).await?),
        })
    }

    pub(super) async fn send(
        &mut self,
        node: (NodeId, &str),
        record: &v1::AuditRecord,
    ) -> io::Result<()> {
        let whole = AuditRecord::from_wire(node.0, record.clone());
        let mut json = whole.to_json();
        // It could never be sent, and all later records would wait for it.
        if !matches!(self, Self::Tcp(_)) && json.to_string().len() > MAX_DATAGRAM_BYTES {
            json = shortened(whole).to_json();
            json["shortened"] = true.into();
        }
        json["node"] = node.1.into();
        let severity = if record.decision() == v1::AuditDecision::Allowed {
            INFO
        } else {
            WARNING
        };
        let (priority, at) = (LOG_AUDIT * 8 + severity, json["at"].as_str().unwrap_or("-"));
        let line = format!("<{priority}>1 {at} {} holdfast - audit - {json}\n", node.1);
        match self {
            // Local daemons expect the short form of syslog(3).
            Self::Unix(socket) => socket
                .send(format!("<{priority}>holdfast: {json}").as_bytes())
                .await
                .map(drop),
            Self::Udp(socket) => socket.send(line.trim_end().as_bytes()).await.map(drop),
            Self::Tcp(stream) => {
                // A write to a closed connection would succeed once, and be lost.
                match stream.try_read(&mut [0; 256]) {
                    Ok(0) => return Err(io::ErrorKind::ConnectionReset.into()),
                    Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(error),
                    _ => {}
                }
                stream.write_all(line.as_bytes()).await
            }
        }
    }

    /// Fails if the port refuses a datagram that was sent. The kernel learns that only from a later ICMP message.
    pub(super) async fn check_refusal(&self, within: Duration) -> io::Result<()> {
        let Self::Udp(socket) = self else {
            return Ok(());
        };
        tokio::time::sleep(within).await;
        socket.take_error()?.map_or(Ok(()), Err)
    }
}

/// Without the rules of a role, and with only the beginning of each long text.
fn shortened(mut record: AuditRecord) -> AuditRecord {
    record.role = None;
    record.target.truncate(SHORTENED_BYTES);
    for text in [&mut record.rule, &mut record.reason] {
        text.truncate(text.floor_char_boundary(SHORTENED_BYTES));
    }
    record
}

/// Leaves room for the header.
const MAX_DATAGRAM_BYTES: usize = 64_000;
const SHORTENED_BYTES: usize = 1_000;
const LOG_AUDIT: u8 = 13;
const WARNING: u8 = 4;
const INFO: u8 = 6;
