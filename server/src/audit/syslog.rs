//! Sends records to syslog: RFC 5424 with the facility "log audit", and one JSON object as the message.

use std::{io, path::PathBuf};

use holdfast_proto::{NodeId, v1};
use serde::Deserialize;
use tokio::{
    io::AsyncWriteExt as _,
    net::{TcpStream, UdpSocket, UnixDatagram, lookup_host},
};

use crate::identity::authority::host_of;

/// Where records are sent.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "String")]
pub(crate) enum Receiver {
    Unix(PathBuf),
    Udp(String),
    Tcp(String),
}

pub(crate) enum Connection {
    Unix(UnixDatagram),
    Udp(UdpSocket),
    Tcp(TcpStream),
}

impl TryFrom<String> for Receiver {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        match text.split_once("://") {
            None if text.starts_with('/') => Ok(Self::Unix(text.into())),
            Some(("udp", address)) if host_of(address).is_some() => Ok(Self::Udp(address.into())),
            Some(("tcp", address)) if host_of(address).is_some() => Ok(Self::Tcp(address.into())),
            _ => Err(
                "write the path of a socket such as /dev/log, udp://HOST:PORT or tcp://HOST:PORT",
            ),
        }
    }
}

impl Receiver {
    pub(crate) async fn connect(&self) -> io::Result<Connection> {
        Ok(match self {
            Self::Unix(path) => {
                let socket = UnixDatagram::unbound()?;
                socket.connect(path)?;
                Connection::Unix(socket)
            }
            Self::Udp(address) => {
                let found = lookup_host(address).await?.next();
                let address = found.ok_or(io::ErrorKind::AddrNotAvailable)?;
                let socket = UdpSocket::bind(if address.is_ipv4() {
                    "0.0.0.0:0"
                } else {
                    "[::]:0"
                })
                .await?;
                socket.connect(address).await?;
                Connection::Udp(socket)
            }
            Self::Tcp(address) => Connection::Tcp(TcpStream::connect(address).await?),
        })
    }
}

impl Connection {
    pub(crate) async fn send(
        &mut self,
        node: (NodeId, &str),
        record: &v1::AuditRecord,
    ) -> io::Result<()> {
        let mut json = holdfast_client::AuditRecord::from_wire(node.0, record.clone()).to_json();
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
}

const LOG_AUDIT: u8 = 13;
const WARNING: u8 = 4;
const INFO: u8 = 6;
