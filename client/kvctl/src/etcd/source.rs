//! Requests to the etcd cluster, with failover between its members.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use holdfast_client::KeyRange;
use holdfast_proto::{
    etcd::etcdserverpb::{
        RangeRequest, RangeResponse, WatchCreateRequest, WatchRequest, WatchResponse,
        kv_client::KvClient, watch_client::WatchClient, watch_request::RequestUnion,
    },
    v1,
};
use tonic::{Status, Streaming};

use super::{
    connector::{Connection, Connector},
    error::MigrationError,
};

/// A key range of an etcd cluster. Never writes to it.
pub(super) struct Source {
    pub(super) range: KeyRange,
    connector: Connector,
    connection: Option<Connection>,
    timeout: Duration,
    /// The id in the first response. All members must report it.
    cluster_id: Option<u64>,
    /// The highest revision of any response.
    revision: i64,
}

impl Source {
    pub(super) fn new(connector: Connector, range: KeyRange, timeout: Duration) -> Self {
        Self {
            range,
            connector,
            connection: None,
            timeout,
            cluster_id: None,
            revision: 0,
        }
    }

    pub(super) async fn cluster_id(&mut self) -> Result<u64, MigrationError> {
        self.latest_revision().await?;
        Ok(self.cluster_id.unwrap_or_default())
    }

    pub(super) async fn latest_revision(&mut self) -> Result<i64, MigrationError> {
        let request = self.header_request();
        let response = self
            .call(async |connection| read(connection, &request).await)
            .await?;
        self.check_header(&response)?;
        Ok(self.revision)
    }

    /// Reads the first `limit` keys of a range.
    pub(super) async fn page(
        &mut self,
        range: &KeyRange,
        revision: i64,
        limit: i64,
    ) -> Result<RangeResponse, MigrationError> {
        let (key, range_end) = bounds(range);
        let request = RangeRequest {
            key,
            range_end,
            limit,
            revision,
            ..RangeRequest::default()
        };
        self.call(async |connection| read(connection, &request).await)
            .await
    }

    /// Watches the changes after a revision.
    pub(super) async fn watch(
        &mut self,
        after: i64,
    ) -> Result<Streaming<WatchResponse>, MigrationError> {
        self.revision = self.revision.max(after);
        let (key, range_end) = bounds(&self.range);
        let request = WatchRequest {
            request_union: Some(RequestUnion::CreateRequest(WatchCreateRequest {
                key,
                range_end,
                start_revision: after + 1,
                fragment: true,
                ..WatchCreateRequest::default()
            })),
        };
        self.call(async |connection| {
            let requests = stream::iter([request.clone()]).chain(stream::pending());
            let mut client = WatchClient::new(connection.channel.clone())
                .max_decoding_message_size(MAX_RESPONSE_BYTES);
            Ok(client
                .watch(connection.request(requests))
                .await?
                .into_inner())
        })
        .await
    }

    /// Lets the next request connect to another member and log in again.
    pub(super) async fn fail_over(&mut self) {
        self.connection = None;
        self.connector.select_next();
        tokio::time::sleep(RETRY_INTERVAL).await;
    }

    /// Retries until the timeout has passed and a new connection to each member has failed.
    async fn call<T>(
        &mut self,
        send: impl AsyncFn(&Connection) -> Result<T, Status>,
    ) -> Result<T, MigrationError> {
        let (started, timeout) = (Instant::now(), self.timeout);
        let mut attempts_left = self.connector.members() + usize::from(self.connection.is_some());
        let mut failures = BTreeMap::new();
        while attempts_left > 0 || started.elapsed() < timeout {
            let attempt = async { Ok(send(&self.connect().await?).await?) };
            let cause = match tokio::time::timeout(timeout, attempt).await {
                Ok(Err(MigrationError::Unavailable(cause))) => cause,
                Ok(result) => return result,
                Err(_) => "no response within --timeout".to_owned(),
            };
            let address = self.connector.address();
            failures.insert(address.to_string(), format!("{address}: {cause}"));
            attempts_left = attempts_left.saturating_sub(1);
            self.fail_over().await;
        }
        let failures: Vec<String> = failures.into_values().collect();
        Err(MigrationError::Unavailable(failures.join(", ")))
    }

    async fn connect(&mut self) -> Result<Connection, MigrationError> {
        if let Some(connection) = &self.connection {
            return Ok(connection.clone());
        }
        let connection = self.connector.connect().await?;
        self.check_header(&read(&connection, &self.header_request()).await?)?;
        Ok(self.connection.insert(connection).clone())
    }

    /// The cheapest linearizable read that a user with access to the range may send.
    fn header_request(&self) -> RangeRequest {
        RangeRequest {
            key: bounds(&self.range).0,
            count_only: true,
            ..RangeRequest::default()
        }
    }

    /// A comparison with another cluster, or with one that lost its data, would delete the copied keys.
    fn check_header(&mut self, response: &RangeResponse) -> Result<(), MigrationError> {
        let header = response.header.unwrap_or_default();
        let address = self.connector.address();
        if *self.cluster_id.get_or_insert(header.cluster_id) != header.cluster_id {
            return Err(MigrationError::fatal(format!(
                "{address} belongs to another etcd cluster; run the import again with the members of one cluster"
            )));
        }
        if header.revision < self.revision {
            return Err(MigrationError::fatal(format!(
                "etcd at {address} went back from revision {} to {}; check its data, then run the import again",
                self.revision, header.revision
            )));
        }
        self.revision = header.revision;
        Ok(())
    }
}

async fn read(connection: &Connection, request: &RangeRequest) -> Result<RangeResponse, Status> {
    let mut client =
        KvClient::new(connection.channel.clone()).max_decoding_message_size(MAX_RESPONSE_BYTES);
    let response = client.range(connection.request(request.clone())).await?;
    Ok(response.into_inner())
}

/// The key and range end of a request. etcd refuses an empty key.
fn bounds(range: &KeyRange) -> (Bytes, Bytes) {
    let v1::KeyRange { key, end } = range.clone().into();
    if key.is_empty() {
        (Bytes::from_static(&[0]), end)
    } else {
        (key, end)
    }
}

const MAX_RESPONSE_BYTES: usize = 16 * 1024 * 1024;
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
