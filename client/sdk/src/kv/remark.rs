//! What a write does beyond what it names.

use std::sync::Arc;

use holdfast_proto::{
    Key, limits,
    v1::{self, remark::Kind},
};
use prost::Message as _;

use crate::{Client, Operation, ReadError, Transaction, transport::attempt::Attempt};

/// Something that a write has done, or that a preview says it would do. See [`Client::with_remarks`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Remark {
    /// A rollout is changing a key, so the write reverts the whole rollout.
    #[non_exhaustive]
    RevertsRollout {
        /// The key.
        key: Key,
        /// The prefix of the rollout.
        prefix: String,
        /// The revision at which the rollout has started.
        started: u64,
    },
    /// A plain override is encrypted together with the secret that it overrides.
    #[non_exhaustive]
    EncryptsOverride {
        /// The override.
        key: Key,
    },
    /// A proposal still shows plaintext for a secret, or for one of its overrides.
    #[non_exhaustive]
    PlainInProposal {
        /// The secret.
        key: Key,
        /// The name of the proposal; `None`: the client may not list it.
        proposal: Option<String>,
    },
}

pub(crate) type RemarkListener = Arc<dyn Fn(Remark) + Send + Sync>;

impl Client {
    /// Returns a clone of this client that passes the remarks on its writes and previews to
    /// `listener`, before the call returns.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use holdfast_client::kv::Remark;
    ///
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let client = client.with_remarks(|remark| {
    ///     if let Remark::RevertsRollout { prefix, .. } = remark {
    ///         println!("this has reverted the rollout for {prefix}");
    ///     }
    /// });
    /// client.put("shop/mode", "closed").await?;
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn with_remarks(&self, listener: impl Fn(Remark) + Send + Sync + 'static) -> Self {
        let mut client = self.clone();
        client.on_remark = Some(Arc::new(listener));
        client
    }

    /// Returns the remarks on any change of these keys, without calling the listener. For `kvctl`.
    #[doc(hidden)]
    pub async fn remarks_on(&self, keys: &[&Key]) -> Result<Vec<Remark>, ReadError> {
        let (client, mut remarks) = (self.with_remarks(drop), Vec::new());
        for keys in keys.chunks(limits::LARGE_TRANSACTION_OPERATIONS) {
            let puts = keys.iter().map(|key| Operation::put(key, ""));
            let request = v1::CheckRequest {
                transaction: Some(puts.fold(Transaction::new(), Transaction::then).into_wire()),
                only_remarks: true,
                ..v1::CheckRequest::default()
            };
            let call = client.read_call().carrying(request.encoded_len());
            let rpc = async |attempt: Attempt, request| attempt.kv().check(request).await;
            let header = client.send(call, &request, rpc).await?.message.header;
            remarks.extend(header.iter().flat_map(Remark::all_of));
        }
        Ok(remarks)
    }

    pub(crate) fn pass_on_remarks(&self, header: &v1::Header) {
        if let Some(listener) = &self.on_remark {
            Remark::all_of(header).for_each(|remark| listener(remark));
        }
    }
}

impl Remark {
    /// Without those of later releases.
    fn all_of(header: &v1::Header) -> impl Iterator<Item = Self> {
        header.remarks.iter().filter_map(|remark| {
            let key = Key::new(&remark.key).ok()?;
            Some(match remark.kind.clone()? {
                Kind::RevertsRollout(v1::RevertedRollout { prefix, started }) => {
                    Self::RevertsRollout {
                        key,
                        prefix,
                        started,
                    }
                }
                Kind::EncryptsOverride(_) => Self::EncryptsOverride { key },
                Kind::PlainInProposal(name) => Self::PlainInProposal {
                    key,
                    proposal: Some(name).filter(|name| !name.is_empty()),
                },
            })
        })
    }
}
