//! Range reads at the current or an older revision, in pages that fit one message.

use std::{sync::Arc, time::Instant};

use holdfast_core::{Entry, State, ValueLocation, access::Capability};
use holdfast_kernel::{
    access::{Caller, Permit},
    admission::records,
    api::{convert, history},
    context::{NodeContext, range_counts::Visible},
    status,
};
use holdfast_model::{layer::describes_import, record::Record, schema::ConfigSchema};
use holdfast_proto::{Key, KeyRange, Revision, ValueKind, v1};
use tonic::Status;

use crate::features::changes::schemas;

/// `Kv.Range`.
pub(in crate::api) async fn range(
    context: &Arc<NodeContext>,
    request: v1::RangeRequest,
    caller: &Caller,
    deadline: Instant,
) -> Result<v1::RangeResponse, Status> {
    let mut wanted = Wanted::of(&request);
    let range = convert::range(request.range)?;
    if !request.folder.is_empty() && !range.is_within(&KeyRange::prefix(&request.folder)) {
        return Err(status::invalid("the range must be within the folder"));
    }
    context.freshen(request.consistency, deadline).await?;
    let capability = if wanted.keys_only || wanted.count_only {
        Capability::List
    } else {
        Capability::Read
    };
    let check = |permit: &Permit| match capability {
        Capability::List => permit.list(&range),
        _ => permit.read(&range),
    };
    if range.start().starts_with(ConfigSchema::PREFIX.as_bytes())
        && context.read(|state| {
            let permit = caller.permit(state);
            check(&permit).is_err() && schemas::may_read(state, permit.rights(), capability, &range)
        })
    {
        wanted.shown = Shown::OnlySchemas;
    }
    let check = |permit: &Permit| {
        check(permit).or_else(|denied| {
            (wanted.shown == Shown::OnlySchemas)
                .then_some(())
                .ok_or(denied)
        })
    };
    let mut answer = if let Some(key) = range.as_single()
        && request.revision == 0
        && wanted.shown != Shown::OnlySchemas
    {
        let read =
            context.read(|state| check(&caller.permit(state)).map(|()| one(state, key, wanted)));
        match read {
            Ok(answer) => answer,
            Err(_) => {
                context
                    .permit(caller, deadline, |_, permit| check(permit))
                    .await?;
                context.read(|state| one(state, key, wanted))
            }
        }
    } else {
        context
            .permit(caller, deadline, |_, permit| check(permit))
            .await?;
        let state = context.replica.store().view();
        match Revision::new(request.revision) {
            Some(revision) if revision.get() != state.revision() => {
                let context = Arc::clone(context);
                let state = if request.across_restore {
                    state.across_restore()
                } else {
                    state
                };
                history::on_blocking_thread(move || {
                    then(&context, &state, &range, revision, wanted)
                })
                .await?
            }
            _ => now(context, &state, &range, wanted)?,
        }
    };
    answer.header = context.header_now();
    Ok(answer)
}

/// The same for the local read of one plain key that the caller may read. `None` for any other request.
pub(crate) fn at_once(
    context: &NodeContext,
    request: &v1::RangeRequest,
    caller: &Caller,
) -> Option<v1::RangeResponse> {
    let is_current = request.consistency() == v1::Consistency::Local && request.revision == 0;
    let wants_value = !request.keys_only && !request.count_only && request.folder.is_empty();
    if !is_current || !wants_value {
        return None;
    }
    let range = convert::range(request.range.clone()).ok()?;
    let key = range.as_single()?;
    let mut answer = context.read(|state| {
        caller.permit(state).read(&range).ok()?;
        let is_secret = state
            .get(key)
            .is_some_and(|it| it.value.kind() == ValueKind::Sealed);
        (!is_secret).then(|| one(state, key, Wanted::of(request)))
    })?;
    answer.header = context.header(answer.revision);
    Some(answer)
}

/// The options of a range read.
#[derive(Clone, Copy)]
struct Wanted {
    /// 0 means as many as fit.
    limit: u64,
    keys_only: bool,
    count_only: bool,
    without_count: bool,
    /// The length of the prefix after which keys have no `/`.
    folder: Option<usize>,
    shown: Shown,
}

/// Which keys of a range the response contains.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Shown {
    All,
    /// Without the records that the range does not name.
    WithoutRecords,
    WithoutAnyRecords,
    /// The caller may read only the configuration that they describe.
    OnlySchemas,
}

impl Wanted {
    fn of(request: &v1::RangeRequest) -> Self {
        Self {
            shown: if request.without_any_records {
                Shown::WithoutAnyRecords
            } else if request.without_records {
                Shown::WithoutRecords
            } else {
                Shown::All
            },
            limit: request.limit,
            keys_only: request.keys_only,
            count_only: request.count_only,
            without_count: request.without_count,
            folder: Some(request.folder.len()).filter(|length| *length > 0),
        }
    }

    fn is_in_folder(self, key: &Key) -> bool {
        let name = self.folder.and_then(|length| key.as_bytes().get(length..));
        name.is_none_or(|name| !name.contains(&b'/'))
    }

    /// With `keys_only`, secrets still have their kind, so that clients can tell them.
    fn entry(self, key: &Key, entry: &Entry) -> v1::Entry {
        let is_secret = entry.value.kind() == ValueKind::Sealed;
        entry.to_wire(key, is_secret || !self.keys_only)
    }
}

/// Returns whether a request reads the current value of one key, which is the most frequent case.
fn one(state: &State, key: &[u8], wanted: Wanted) -> v1::RangeResponse {
    let mut answer = v1::RangeResponse {
        revision: state.revision(),
        ..v1::RangeResponse::default()
    };
    if let Some(entry) = state.get(key) {
        answer.count = 1;
        if !wanted.count_only
            && let Ok(key) = Key::new(bytes::Bytes::copy_from_slice(key))
        {
            answer.entries.push(wanted.entry(&key, entry));
        }
    }
    answer
}

fn now(
    context: &NodeContext,
    state: &State,
    range: &KeyRange,
    wanted: Wanted,
) -> Result<v1::RangeResponse, Status> {
    let mut page = Page::new(state.revision());
    if !wanted.count_only {
        let shown = state.range(range).filter(|(key, _)| match wanted.shown {
            _ if !wanted.is_in_folder(key) => false,
            Shown::All => true,
            Shown::WithoutRecords | Shown::WithoutAnyRecords
                if describes_import(key.as_bytes()) =>
            {
                false
            }
            Shown::WithoutRecords => !records::is_left_out(state, range, key),
            Shown::WithoutAnyRecords => records::kind(state, key).is_none(),
            Shown::OnlySchemas => records::kind(state, key) == Some(Record::Schema),
        });
        for (key, entry) in shown {
            if !page.has_room(wanted.limit) {
                page.continue_at(key);
                break;
            }
            page.push(key, wanted.entry(key, entry));
        }
    }
    page.finish(context, state, range, wanted)
}

fn then(
    context: &NodeContext,
    state: &State,
    range: &KeyRange,
    revision: Revision,
    wanted: Wanted,
) -> Result<v1::RangeResponse, Status> {
    let rows = state
        .versions_at_where(range, revision.get(), |key| wanted.is_in_folder(key))
        .map_err(|error| status::not_readable(state, &error))?;
    let mut page = Page::new(revision.get());
    if !wanted.count_only {
        for row in rows {
            let row = row.map_err(|error| status::not_readable(state, &error))?;
            let store = context.replica.store();
            let is_shown = match wanted.shown {
                Shown::All => true,
                Shown::WithoutRecords | Shown::WithoutAnyRecords
                    if describes_import(row.key.as_bytes()) =>
                {
                    false
                }
                Shown::WithoutRecords => {
                    !records::was_left_out(store, state, range, row.key, revision)
                }
                Shown::WithoutAnyRecords => {
                    records::kind_at(store, state, row.key, revision).is_none()
                }
                Shown::OnlySchemas => {
                    records::kind_at(store, state, row.key, revision) == Some(Record::Schema)
                }
            };
            if !is_shown {
                continue;
            }
            if !page.has_room(wanted.limit) {
                page.continue_at(row.key);
                break;
            }
            let value = match state.value_of(row) {
                _ if wanted.keys_only => None,
                ValueLocation::Memory(entry) => Some(entry.value.clone()),
                ValueLocation::Disk(id) => Some(history::value(context.replica.store(), &id)?),
            };
            page.push(row.key, convert::version(state, row.key, row.meta, value));
        }
    }
    page.finish(context, state, range, wanted)
}

/// A response that is being filled.
struct Page {
    answer: v1::RangeResponse,
    bytes: usize,
    /// The first entry that did not fit. The next page starts with it.
    full: bool,
}

impl Page {
    fn new(revision: u64) -> Self {
        Self {
            answer: v1::RangeResponse {
                revision,
                ..v1::RangeResponse::default()
            },
            bytes: 0,
            full: false,
        }
    }

    /// Adds what is about the whole range.
    fn finish(
        mut self,
        context: &NodeContext,
        state: &State,
        range: &KeyRange,
        wanted: Wanted,
    ) -> Result<v1::RangeResponse, Status> {
        if wanted.folder.is_some() && wanted.shown != Shown::OnlySchemas {
            let deletions = state
                .deletions_at(range, self.answer.revision)
                .filter(|(key, _)| wanted.is_in_folder(key));
            let last = deletions.max_by_key(|(_, meta)| meta.revision);
            self.answer.last_deletion = last.map(|(key, meta)| meta.to_wire(key));
            self.answer.version_skips = state.folder_versions().skips().to_vec();
        }
        self.answer.count = self.answer.entries.len() as u64;
        if (self.answer.more && !wanted.without_count) || wanted.count_only {
            let visible = Visible {
                revision: self.answer.revision,
                secrets: true,
            };
            let count = context.range_counts.count(state, range, visible);
            let count = count.map_err(|error| status::not_readable(state, &error))?;
            // Records are counted in the newest state, also for an older revision.
            self.answer.count = match wanted.shown {
                Shown::All => count,
                Shown::WithoutRecords => {
                    count.saturating_sub(records::count_left_out(state, range, range))
                }
                Shown::WithoutAnyRecords => {
                    count.saturating_sub(records::count_left_out(state, range, &KeyRange::all()))
                }
                Shown::OnlySchemas => state
                    .range(range)
                    .filter(|(key, _)| records::kind(state, key).is_some())
                    .count() as u64,
            };
        }
        Ok(self.answer)
    }

    fn has_room(&self, limit: u64) -> bool {
        let entries = self.answer.entries.len() as u64;
        !self.full && (limit == 0 || entries < limit)
    }

    fn push(&mut self, key: &Key, entry: v1::Entry) {
        let bytes = convert::size(&entry);
        if self.bytes + bytes > PAGE_BYTES && !self.answer.entries.is_empty() {
            self.full = true;
            self.continue_at(key);
            return;
        }
        self.bytes += bytes;
        self.answer.entries.push(entry);
    }

    fn continue_at(&mut self, key: &Key) {
        if !self.answer.more {
            self.answer.more = true;
            self.answer.next_key = key.to_bytes();
        }
    }
}

/// A page fits the 4 MiB that gRPC clients accept by default.
const PAGE_BYTES: usize = 3 * 1024 * 1024 + 512 * 1024;
