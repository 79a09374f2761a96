//! The replica of an embedded service. It is a learner, so the cluster keeps its majority while the service is stopped.

use std::{fs, path::PathBuf};

use holdfast_client::Client;
use holdfast_server::{Embedded, node::Node};
use tokio::runtime::Runtime;

use super::server::{Server, launch};

pub(super) struct Replica {
    folder: PathBuf,
    address: String,
    lost_folders: usize,
    running: Option<(Node, Runtime)>,
}

impl Replica {
    pub(super) fn new(folder: PathBuf, port: u16) -> Self {
        Self {
            folder,
            address: format!("127.0.0.1:{port}"),
            lost_folders: 0,
            running: None,
        }
    }

    pub(super) fn is_member(&self) -> bool {
        self.folder.exists()
    }

    pub(super) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Each member has a new one, so that no earlier report passes for this member's.
    pub(super) fn name(&self) -> String {
        let service = self.folder.file_name().unwrap().display();
        format!("{service}-{:02}", self.lost_folders)
    }

    pub(super) fn join(&mut self, server: &Server) {
        let replica = self.settings().name(self.name());
        self.running = Some(launch(replica.join(server.learner_token()), true));
    }

    /// Starts the replica if it is stopped, and does not wait until that has caught up.
    pub(super) fn client(&mut self) -> Client {
        let settings = self.settings();
        let (node, runtime) = self.running.get_or_insert_with(|| launch(settings, false));
        let _context = runtime.enter();
        node.client()
    }

    /// Like a loss of power.
    pub(super) fn stop(&mut self) {
        self.running = None;
    }

    pub(super) fn lose_folder(&mut self) {
        self.stop();
        if self.is_member() {
            fs::remove_dir_all(&self.folder).unwrap();
            self.lost_folders += 1;
        }
    }

    fn settings(&self) -> Embedded {
        Embedded::new(&self.folder).listen(&self.address)
    }
}
