//! Searches the audit logs of all members.

use std::collections::BTreeMap;

use holdfast_proto::{NodeId, Timestamp, v1};
use tonic::Streaming;

use crate::{
    AuditClient, AuditRecord, ReadError,
    client::call::Call,
    error::Failure,
    reason::describe,
    transport::{attempt::Attempt, header::HasHeader, node::Needs},
};

/// Selects audit records. The default selects all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct AuditFilter {
    /// Select only the records from this time on.
    pub since: Option<Timestamp>,
    /// Select only the records before this time.
    pub until: Option<Timestamp>,
    /// Select only the records of this identity: `client/NAME` or `node/NAME`.
    pub identity: String,
    /// Select only the records whose target begins with these bytes.
    pub prefix: Vec<u8>,
    /// Select only the records whose action contains this text, such as `reveal`. Case does not
    /// matter.
    pub action: String,
}

/// The results of a search in the audit logs, oldest first. Created by [`AuditClient::search`].
///
/// ```no_run
/// use holdfast_client::{Client, admin::AuditFilter};
///
/// # async fn example(client: Client) -> Result<(), Box<dyn std::error::Error>> {
/// let mut filter = AuditFilter::default();
/// filter.action = "reveal".into();
/// let mut search = client.audit().search(filter).await?;
/// while let Some(records) = search.next().await? {
///     println!("{records:?}");
/// }
/// assert!(search.gaps().is_empty());
/// # Ok(()) }
/// ```
#[derive(Debug)]
pub struct AuditSearch {
    stream: Streaming<v1::AuditSearchResponse>,
    names: BTreeMap<NodeId, String>,
    gaps: Vec<String>,
    reach: Option<Timestamp>,
}

impl HasHeader for Streaming<v1::AuditSearchResponse> {
    fn header(&self) -> Option<&v1::Header> {
        None
    }
}

impl AuditClient {
    /// Searches the records of all current and removed members. One node is enough: it has copies of the others' logs.
    pub async fn search(&self, filter: AuditFilter) -> Result<AuditSearch, ReadError> {
        let request = v1::AuditSearchRequest {
            since_ms: filter.since.map_or(0, Timestamp::as_millis),
            until_ms: filter.until.map_or(0, |until| until.as_millis().max(1)),
            identity: filter.identity,
            prefix: filter.prefix.into(),
            action: filter.action,
        };
        let call = Call {
            needs: Needs::Node,
            hedge: false,
            ..self.client.read_call()
        };
        let opened = self.client.call(call, |attempt| {
            // Without a time limit, which would end the stream.
            let (mut audit, request) = (
                Attempt::isolated(attempt.node(), call.timeout).audit(),
                request.clone(),
            );
            async move { audit.search(request).await }
        });
        Ok(AuditSearch {
            stream: opened.await?.message,
            names: BTreeMap::new(),
            gaps: Vec::new(),
            reach: None,
        })
    }
}

impl AuditSearch {
    /// Waits for the next records, and returns `None` at the end. After an error, the results are
    /// incomplete.
    pub async fn next(&mut self) -> Result<Option<Vec<AuditRecord>>, ReadError> {
        let failed = |status: tonic::Status| {
            let why = format!(
                "the search was interrupted ({}); repeat it",
                describe(&status)
            );
            Failure::Refused(tonic::Status::aborted(why))
        };
        while let Some(response) = self.stream.message().await.map_err(failed)? {
            self.names.extend(
                response
                    .names
                    .into_iter()
                    .map(|(id, name)| (NodeId(id), name)),
            );
            self.gaps.extend(response.gaps);
            if response.reach_ms != 0 {
                self.reach = Some(Timestamp::from_millis(response.reach_ms));
            }
            if !response.records.is_empty() {
                let records = response.members.into_iter().zip(response.records);
                return Ok(Some(
                    records
                        .map(|(id, one)| AuditRecord::from_wire(NodeId(id), one))
                        .collect(),
                ));
            }
        }
        Ok(None)
    }

    /// The names of the members whose records were returned.
    pub fn names(&self) -> &BTreeMap<NodeId, String> {
        &self.names
    }

    /// The time from which on the logs of all members are kept. Call this method after the search has ended. `None`: the node
    /// does not tell.
    pub fn reach(&self) -> Option<Timestamp> {
        self.reach
    }

    /// Describes the records that are or may be missing or damaged. Call this method after the
    /// search has ended.
    pub fn gaps(&self) -> &[String] {
        &self.gaps
    }
}
