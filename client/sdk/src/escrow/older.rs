//! Nodes of earlier releases do not decide the state of a secret. For them, the client applies the same rule to a listing.

use std::time::{Duration, SystemTime};

use holdfast_model::escrow::{self, FOLDER, Facts, Heard, Listed, Machine, MachineRecord};
use holdfast_proto::{KeyRange, Timestamp, access::Capability, v1};

use super::{Deposit, EscrowClient, EscrowProblem};
use crate::{Entry, RangeOptions, ReadError, Reason, WriteError, transport::attempt::Attempt};

/// Whether a node has refused a method that it does not have.
pub(super) fn is_unknown(reason: &Reason) -> bool {
    matches!(reason, Reason::Other(code) if code == "unimplemented")
}

impl EscrowClient {
    pub(super) async fn find_in_listing(
        &self,
        request: &v1::EscrowFindRequest,
    ) -> Result<(Vec<Deposit>, u64), ReadError> {
        let mut ranges = if request.exact {
            vec![KeyRange::prefix(escrow::folder_of(&request.text))]
        } else {
            let access = self.client.access();
            access.allowed(Capability::List, FOLDER).await?
        };
        if ranges.is_empty() {
            // For the server's explanation.
            ranges.push(FOLDER.into());
        }
        let (machines, revision) = self.list(ranges).await?;
        let all = machines.iter().flat_map(Machine::deposits);
        Ok((Machine::find(all, &request.text), revision))
    }

    pub(super) async fn report_from_listing(
        &self,
        max_age: Duration,
    ) -> Result<Vec<EscrowProblem>, ReadError> {
        let rpc = async |attempt: Attempt, request| attempt.access().depositors(request).await;
        let depositors = self
            .client
            .send_read(&v1::DepositorsRequest {}, rpc)
            .await?
            .message;
        let (machines, _) = self.list(vec![FOLDER.into()]).await?;
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let oldest = Timestamp::from_millis(now.saturating_sub(max_age).as_millis() as u64);
        Ok(escrow::report(machines, depositors, oldest))
    }

    pub(super) async fn check_in_with_markers(
        &self,
        machine: &str,
        request: &v1::EscrowCheckInRequest,
    ) -> Result<v1::EscrowCheckInResponse, WriteError> {
        let refused = |message: String| WriteError::Refused {
            reason: Reason::NotPossible,
            message,
        };
        let listed = self.list(vec![KeyRange::prefix(escrow::folder_of(machine))]);
        let (mut machines, revision) = listed.await.map_err(|it| refused(it.to_string()))?;
        let own = machines.pop();
        let own = own.unwrap_or_else(|| without_record(machine, &[], revision));
        let checked = own.check_in(request).map_err(|it| refused(it.0))?;
        if let Some(marker) = &checked.marker {
            self.mark(String::from_utf8_lossy(marker.as_bytes()).into_owned(), "")
                .await?;
        }
        Ok(v1::EscrowCheckInResponse {
            header: Some(v1::Header {
                revision,
                ..v1::Header::default()
            }),
            ..checked.without_record().response
        })
    }

    async fn list(&self, ranges: Vec<KeyRange>) -> Result<(Vec<Machine>, u64), ReadError> {
        let (mut entries, mut revision) = (Vec::new(), 0);
        for range in ranges {
            let options = RangeOptions {
                keys_only: true,
                consistency: self.consistency,
                ..RangeOptions::default()
            };
            let page = self.client.range_all(range, options).await?;
            revision = page.revision;
            entries.extend(page.entries);
        }
        fn name(entry: &Entry) -> Option<&str> {
            Some(escrow::parts(entry.key.as_bytes())?[0])
        }
        let folders = entries.chunk_by(|one, other| name(one) == name(other));
        let machines =
            folders.filter_map(|keys| Some(without_record(name(&keys[0])?, keys, revision)));
        Ok((machines.collect(), revision))
    }
}

fn without_record(name: &str, entries: &[Entry], revision: u64) -> Machine {
    let keys = entries.iter().map(|entry| Listed {
        key: &entry.key,
        is_secret: entry.is_secret(),
        revision: entry.modified.get(),
        at: entry.at,
        author: &entry.author,
        note: &entry.note,
    });
    let facts = Facts {
        now: Heard { revision, at_ms: 0 },
        ..Facts::default()
    };
    Machine::new(name, &Vec::from_iter(keys), MachineRecord::default(), facts)
}
