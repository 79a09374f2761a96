//! Partitions without root: a proxy at each listed address. It holds back the data of a cut connection, and delivers it after the
//! healing, as TCP does after an outage.

#[allow(unreachable_pub, reason = "the file is part of a library too")]
#[path = "../../../../src/harness/fabric/owner.rs"]
mod owner;

use std::{io, pin::pin, sync::Arc, time::Instant};

use tokio::{
    net::{TcpListener, TcpStream},
    sync::watch,
    task::JoinSet,
};

use self::owner::Sockets;
use super::program::Place;
use crate::site::until;

#[derive(Default)]
pub(super) struct Network {
    proxies: JoinSet<()>,
    isolated: watch::Sender<Option<Isolated>>,
    sockets: Arc<Sockets>,
}

/// A replica that reaches nobody, and that nobody reaches.
#[derive(Clone)]
struct Isolated {
    listen: String,
    process: u32,
}

#[derive(Clone)]
struct Proxy {
    /// Where its replica listens.
    target: String,
    isolated: watch::Receiver<Option<Isolated>>,
    sockets: Arc<Sockets>,
}

impl Network {
    pub(super) async fn connect(&mut self, place: &Place) {
        let proxy = Proxy {
            target: place.listen.clone(),
            isolated: self.isolated.subscribe(),
            sockets: Arc::clone(&self.sockets),
        };
        let listener = bind(&place.advertise).await;
        self.proxies.spawn(proxy.serve(listener));
    }

    /// Frees all listed addresses.
    pub(super) async fn close(&mut self) {
        self.proxies.shutdown().await;
    }

    pub(super) fn isolate(&self, place: &Place, process: u32) {
        let listen = place.listen.clone();
        self.isolated
            .send_replace(Some(Isolated { listen, process }));
    }

    pub(super) fn heal(&self) {
        self.isolated.send_replace(None);
    }
}

impl Proxy {
    async fn serve(self, listener: TcpListener) {
        let mut connections = JoinSet::new();
        loop {
            let (client, _) = listener.accept().await.unwrap();
            connections.spawn(self.clone().forward(client));
            while connections.try_join_next().is_some() {}
        }
    }

    async fn forward(mut self, client: TcpStream) -> io::Result<()> {
        let accepted = Instant::now();
        let ports = (client.peer_addr()?.port(), client.local_addr()?.port());
        let mut copying = pin!(copy(client, self.target.clone()));
        loop {
            let isolated = self.isolated.borrow_and_update().clone();
            let is_cut = match isolated {
                None => false,
                Some(isolated) if isolated.listen == self.target => true,
                Some(Isolated { process, .. }) => {
                    let sockets = Arc::clone(&self.sockets);
                    let find = move || sockets.owner(ports, accepted, &[process]);
                    tokio::task::spawn_blocking(find).await?.is_some()
                }
            };
            tokio::select! {
                biased;
                changed = self.isolated.changed() => changed.map_err(io::Error::other)?,
                ended = &mut copying, if !is_cut => return ended,
            }
        }
    }
}

async fn copy(mut client: TcpStream, target: String) -> io::Result<()> {
    let mut server = TcpStream::connect(target).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    tokio::io::copy_bidirectional(&mut client, &mut server).await?;
    Ok(())
}

/// A process that another test is just starting can still have a copy of the last listener at this address.
pub(super) async fn bind(address: &str) -> TcpListener {
    let mut listener = None;
    until("a free address", async || {
        listener = TcpListener::bind(address).await.ok();
        listener.is_some()
    })
    .await;
    listener.unwrap()
}
