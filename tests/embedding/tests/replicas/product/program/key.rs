//! The named key that encrypts the rows of the product's database.

use holdfast_server::client::{
    Client, Reason, WriteError,
    transit::{TransitClient, TransitError, TransitKey, TransitName},
};

use super::{fault, read_error, write_error};
use crate::product::protocol::{KeyRequest, Reply};

pub(super) struct RowKey {
    transit: TransitClient,
    name: TransitName,
    key: TransitKey,
}

impl RowKey {
    pub(super) async fn open(client: &Client) -> Result<Self, TransitError> {
        let (transit, name): (_, TransitName) = (client.transit(), NAME.parse().unwrap());
        transit.create_if_absent(&name).await?;
        let key = transit.key(name.clone(), "the rows").open().await?;
        Ok(Self { transit, name, key })
    }

    pub(super) async fn answer(&self, request: KeyRequest) -> Reply {
        self.try_answer(request).await.unwrap_or_else(key_error)
    }

    async fn try_answer(&self, request: KeyRequest) -> Result<Reply, TransitError> {
        Ok(match request {
            KeyRequest::Encrypt(text) => Reply::Text(self.key.encrypt(text.as_bytes(), b"").await?),
            KeyRequest::Decrypt(text) => {
                let plaintext = self.key.decrypt(&text, b"").await?;
                Reply::Text(String::from_utf8_lossy(plaintext.expose()).into_owned())
            }
            KeyRequest::Rewrap(text) => Reply::Text(self.key.rewrap(&text, b"").await?),
            KeyRequest::Rotate => Reply::Rotated(self.transit.rotate(&self.name, "").await?),
            KeyRequest::RetireBefore(kept) => Reply::Retired(self.retire_before(kept).await?),
        })
    }

    async fn retire_before(&self, kept: u32) -> Result<Vec<u32>, TransitError> {
        let versions = self.transit.get(&self.name).await?.versions;
        let older = Vec::from_iter(versions.into_keys().filter(|version| *version < kept));
        for version in &older {
            self.transit.retire(&self.name, *version, "").await?;
        }
        Ok(older)
    }
}

fn key_error(error: TransitError) -> Reply {
    match error {
        TransitError::NotPossible(_)
        | TransitError::Write(WriteError::Refused {
            reason: Reason::Invalid,
            ..
        }) => Reply::Refused(error.to_string()),
        TransitError::Unavailable { .. } => Reply::Unavailable(error.to_string()),
        TransitError::Read(error) => read_error(error),
        TransitError::Write(error) => write_error(error),
        other => fault(other),
    }
}

const NAME: &str = "rows";
