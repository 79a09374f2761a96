//! Reads what a prefix selects, and warns if the user probably meant other keys.
//!
//! `app` selects the key `app` and the folder `app/`. That is no single range: `app-2` lies between them, and a role
//! with `read:app/` may read only the folder.

use std::time::Duration;

use holdfast_client::{
    Capability, Client, Consistency, Diff, KeyRange, Origin, Page, RangeOptions, ReadError,
    Revision,
};

use crate::{
    convert::{prefix::Prefix, text::count},
    output::Output,
};

/// The keys of a prefix in a cluster.
pub(crate) struct Selection<'a> {
    client: &'a Client,
    output: &'a Output,
    prefix: &'a Prefix,
}

impl<'a> Selection<'a> {
    pub(crate) fn new(client: &'a Client, output: &'a Output, prefix: &'a Prefix) -> Self {
        Self {
            client,
            output,
            prefix,
        }
    }

    /// The key and the folder at one revision. Without a limit, all pages.
    pub(crate) async fn read(&self, mut options: RangeOptions) -> Result<Page, ReadError> {
        let folder = self.prefix.range();
        let mut page = match options.limit {
            0 => self.client.range_all(folder, options.clone()).await?,
            _ => self.read_up_to_limit(folder, options.clone()).await?,
        };
        let Some(key) = self.prefix.key() else {
            return Ok(page);
        };
        // An agent without servers has only its newest state, and perhaps only the folder.
        let is_offline = !matches!(page.origin, Origin::Server(_));
        if !is_offline {
            options.revision = Revision::new(page.revision);
        }
        let hurried = self.client.with_timeout(OFFLINE_TIMEOUT);
        let client = if is_offline { &hurried } else { self.client };
        let own = Selection::new(client, self.output, self.prefix);
        match own.read_if_allowed(KeyRange::single(key), &options).await {
            Ok(Some(own)) => {
                page.count += own.count;
                page.entries.splice(..0, own.entries);
            }
            Ok(None) => {}
            Err(error) if !is_offline => return Err(error),
            Err(_) => self.output.warn(format_args!(
                "without a server, the agent knows only the keys below {key}/, not the key {key} itself"
            )),
        }
        if options.limit > 0 && page.entries.len() as u64 > options.limit {
            page.next = page.entries.pop().map(|entry| entry.key);
            page.more = true;
        }
        if page.count == 0 && !is_offline {
            self.suggest_asterisk(options).await;
        }
        Ok(page)
    }

    /// Like [`Selection::read`] for the keys of a list. Without a prefix, those that the caller may list.
    pub(crate) async fn read_allowed(&self, options: RangeOptions) -> Result<Page, ReadError> {
        let allowed = if self.prefix.is_empty() {
            // An agent does not answer this question for everyone.
            self.client
                .access()
                .allowed(Capability::List, KeyRange::all())
                .await
                .unwrap_or_default()
        } else {
            Vec::new()
        };
        let Some((first, others)) = allowed.split_first() else {
            return self.read(options).await;
        };
        let mut page = self
            .client
            .range_all(first.clone(), options.clone())
            .await?;
        for range in others {
            let options = RangeOptions {
                revision: Revision::new(page.revision),
                ..options.clone()
            };
            page.entries
                .extend(self.client.range_all(range.clone(), options).await?.entries);
        }
        Ok(page)
    }

    /// The differences of the key and the folder.
    pub(crate) async fn diff(
        &self,
        from: Revision,
        to: Option<Revision>,
    ) -> Result<Diff, ReadError> {
        let mut diff = self.client.diff(self.prefix.range(), from, to).await?;
        if let Some(key) = self.prefix.key().map(KeyRange::single)
            && !self.is_denied(Capability::Read, &key).await
        {
            match self.client.diff(key, from, Revision::new(diff.to)).await {
                Ok(own) => drop(diff.differences.splice(..0, own.differences)),
                Err(ReadError::Denied { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        if diff.differences.is_empty() {
            self.warn_if_empty().await;
        }
        Ok(diff)
    }

    /// Those of the key and the folder that the caller may read. Warns if it is only one.
    pub(crate) async fn readable_parts(&self) -> Vec<KeyRange> {
        let Some(key) = self.prefix.key() else {
            return Vec::new();
        };
        let mut parts = Vec::new();
        let mut denied = None;
        for (range, name) in [
            (KeyRange::single(key), format!("the key {key}")),
            (self.prefix.range(), format!("all keys below {key}/")),
        ] {
            // An attempt also gets an answer from an agent, and without a quorum.
            let options = RangeOptions {
                consistency: Consistency::Local,
                count_only: true,
                ..RangeOptions::default()
            };
            match self.client.range(range.clone(), options).await {
                Err(ReadError::Denied { .. }) => denied = Some(name),
                _ => parts.push(range),
            }
        }
        if let Some(denied) = denied.filter(|_| !parts.is_empty()) {
            self.output
                .warn(format_args!("you may not read {denied}; showing the rest"));
        }
        parts
    }

    /// Points to `PREFIX*` if only that matches now.
    pub(crate) async fn warn_if_empty(&self) {
        if self.prefix.key().is_some() {
            // Advice never fails a command.
            drop(self.read(counting()).await);
        }
    }

    /// For commands that use only the folder: names the key that they leave out, or points to `PREFIX*`.
    pub(crate) async fn warn_if_left_out(&self, advice: &str) {
        let Some(key) = self.prefix.key() else {
            return;
        };
        match self
            .read_if_allowed(KeyRange::single(key), &counting())
            .await
        {
            Ok(Some(own)) if own.count > 0 => self.output.warn(format_args!(
                "this selects only the keys below {key}/; for the key {key} itself, {advice}"
            )),
            _ => self.warn_if_empty().await,
        }
    }

    /// A page also ends at the size limit of a response.
    async fn read_up_to_limit(
        &self,
        range: KeyRange,
        mut options: RangeOptions,
    ) -> Result<Page, ReadError> {
        let limit = options.limit;
        let mut page = self.client.range(range.clone(), options.clone()).await?;
        options.revision = Revision::new(page.revision);
        while let Some(next) = &page.next
            && (page.entries.len() as u64) < limit
        {
            options.limit = limit - page.entries.len() as u64;
            let rest = range.continue_from(next.to_bytes());
            let part = self.client.range(rest, options.clone()).await?;
            page.entries.extend(part.entries);
            (page.more, page.next) = (part.more, part.next);
        }
        Ok(page)
    }

    async fn suggest_asterisk(&self, mut options: RangeOptions) {
        let Some(key) = self.prefix.key() else {
            return;
        };
        (options.count_only, options.keys_only) = (true, true);
        let wider = KeyRange::prefix(key.to_bytes());
        if let Ok(Some(page)) = self.read_if_allowed(wider, &options).await
            && page.count > 0
        {
            self.output.warn(format_args!(
                "{key} is neither a key nor a folder; '{key}*' selects {} with this beginning",
                count(page.count, "key")
            ));
        }
    }

    async fn read_if_allowed(
        &self,
        range: KeyRange,
        options: &RangeOptions,
    ) -> Result<Option<Page>, ReadError> {
        let capability = if options.keys_only {
            Capability::List
        } else {
            Capability::Read
        };
        // The question needs a quorum.
        if options.consistency != Consistency::Local && self.is_denied(capability, &range).await {
            return Ok(None);
        }
        match self.client.range(range, options.clone()).await {
            Err(ReadError::Denied { .. }) => Ok(None),
            result => result.map(Some),
        }
    }

    /// Asks instead of trying, because the audit log records each denied attempt.
    async fn is_denied(&self, capability: Capability, range: &KeyRange) -> bool {
        let access = self.client.access();
        let decision = access.can("", capability, Some(range.clone())).await;
        decision.is_ok_and(|decision| !decision.allowed)
    }
}

/// The number of keys in a range.
pub(crate) async fn count_in(client: &Client, range: KeyRange) -> Result<u64, ReadError> {
    let options = RangeOptions {
        count_only: true,
        ..RangeOptions::default()
    };
    Ok(client.range(range, options).await?.count)
}

fn counting() -> RangeOptions {
    RangeOptions {
        count_only: true,
        keys_only: true,
        ..RangeOptions::default()
    }
}

/// An agent answers from its cache at once, and otherwise waits for a server.
const OFFLINE_TIMEOUT: Duration = Duration::from_secs(1);
