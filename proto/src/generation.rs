//! Generations: each recovery starts one, and whoever knows it uses no earlier one.

use bytes::Bytes;
use prost::Message as _;

use crate::v1;

/// Metadata of each response of a recovered cluster: the revision of its generation.
pub const REVISION: &str = "holdfast-generation";
/// Metadata with a [`SignedGeneration`], for a node that may belong to an earlier one.
pub const PROOF: &str = "holdfast-generation-bin";

/// A generation with the signature of the node that started it. The default is that of a cluster that was never
/// recovered.
#[derive(Clone, Debug, Default)]
pub struct SignedGeneration {
    /// The record that was signed.
    pub content: v1::Generation,
    /// The signature, which is not verified.
    pub signed: v1::SignedGeneration,
}

impl SignedGeneration {
    /// `None` if the bytes are no generation.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let signed = v1::SignedGeneration::decode(bytes).ok()?;
        let content = v1::Generation::decode(signed.generation.clone()).ok()?;
        Some(Self { content, signed })
    }

    /// Empty for the default.
    pub fn encode(&self) -> Bytes {
        self.signed.encode_to_vec().into()
    }

    /// Identifies and orders generations.
    pub fn revision(&self) -> u64 {
        self.content.revision
    }
}
