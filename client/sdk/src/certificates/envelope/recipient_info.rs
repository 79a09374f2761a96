//! The part of an envelope for one recipient (RFC 5652, 6.2).
//!
//! The name of a certificate stays as it is encoded. The types of `cms` refuse names that certificates really have, such as
//! long serial numbers.

use cms::{
    cert::x509::spki::AlgorithmIdentifierOwned,
    content_info::CmsVersion,
    enveloped_data::{OriginatorIdentifierOrKey, UserKeyingMaterial},
};
use der::{Any, Decode as _, Encode as _, Sequence, asn1::OctetString};
use holdfast_pki::ber::{self, CONTEXT_1, Element, SEQUENCE};

/// How the key for the data reaches a recipient.
pub(super) enum RecipientInfo {
    Transport(KeyTransport),
    Agreement(KeyAgreement),
    /// By a password or a shared key, with its DER.
    Other(Vec<u8>),
}

/// `KeyTransRecipientInfo`.
#[derive(Clone, Sequence)]
pub(super) struct KeyTransport {
    pub(super) version: CmsVersion,
    pub(super) recipient: Any,
    pub(super) algorithm: AlgorithmIdentifierOwned,
    pub(super) encrypted_key: OctetString,
}

/// `KeyAgreeRecipientInfo`.
#[derive(Sequence)]
pub(super) struct KeyAgreement {
    pub(super) version: CmsVersion,
    #[asn1(context_specific = "0", tag_mode = "EXPLICIT")]
    pub(super) originator: OriginatorIdentifierOrKey,
    #[asn1(context_specific = "1", tag_mode = "EXPLICIT", optional = "true")]
    pub(super) user_keying_material: Option<UserKeyingMaterial>,
    pub(super) algorithm: AlgorithmIdentifierOwned,
    pub(super) keys: Vec<WrappedKey>,
}

/// `RecipientEncryptedKey`.
#[derive(Sequence)]
pub(super) struct WrappedKey {
    pub(super) recipient: Any,
    pub(super) encrypted_key: OctetString,
}

impl RecipientInfo {
    /// From DER.
    pub(super) fn read(element: Element<'_>) -> Option<Self> {
        match element.tag {
            SEQUENCE => KeyTransport::from_der(element.raw)
                .ok()
                .map(Self::Transport),
            CONTEXT_1 => KeyAgreement::from_der(&ber::encode(SEQUENCE, &[element.content]))
                .ok()
                .map(Self::Agreement),
            _ => Some(Self::Other(element.raw.to_vec())),
        }
    }

    /// As DER.
    pub(super) fn write(&self) -> Result<Vec<u8>, der::Error> {
        match self {
            Self::Transport(transport) => transport.to_der(),
            Self::Agreement(agreement) => {
                let fields = Any::encode_from(agreement)?;
                Ok(ber::encode(CONTEXT_1, &[fields.value()]))
            }
            Self::Other(der) => Ok(der.clone()),
        }
    }
}
