//! A job that may only encrypt with the certificate. It sends no reports, so the cluster never waits for it.

use std::path::PathBuf;

use anyhow::Result;
use holdfast_client::Context;

use super::{NAME, new_runtime, server::Server, service, version::Ciphertext};

pub(super) struct Sealer {
    context: Context,
    cache: PathBuf,
}

impl Sealer {
    pub(super) fn new(server: &Server) -> Self {
        let context = server.issue_identity(SEALER);
        let rule = format!("allow read:certificates/{NAME}/").parse().unwrap();
        server
            .call(async |client| client.access().set_role(SEALER, [rule]).await)
            .unwrap();
        server.deny(SEALER);
        server.change_grant(SEALER, &[SEALER], &[]);
        let cache = server.folder.join(SEALER);
        Self { context, cache }
    }

    /// Starts, encrypts, and ends at once.
    pub(super) fn run(&self, plaintext: String) -> Result<Ciphertext> {
        new_runtime().block_on(async {
            let certificates = service::client(&self.context)?.certificates();
            let loader = certificates.live_encryptor(NAME.parse()?).without_reports();
            let encryptor = loader.cache(&self.cache).open().await?;
            let bytes = encryptor.seal_authenticated(plaintext.as_bytes()).await?;
            Ok(Ciphertext { bytes, plaintext })
        })
    }
}

const SEALER: &str = "sealer";
