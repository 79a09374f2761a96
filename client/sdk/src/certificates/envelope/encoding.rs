//! The encodings in which programs write envelopes: DER, BER, PEM and S/MIME.

use std::borrow::Cow;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use cms::{
    authenveloped_data::AuthEnvelopedData,
    content_info::{CmsVersion, ContentInfo},
    enveloped_data::{EncryptedContentInfo, EnvelopedData, RecipientInfo, RecipientInfos},
};
use der::{
    Decode as _, Encode as _, Sequence,
    asn1::{ObjectIdentifier, OctetString},
};

use super::EnvelopeError;

/// `ContentInfo` (RFC 5652, 3) with enveloped data. Decoded in one step, which copies the data once.
#[derive(Sequence)]
struct Envelope {
    content_type: ObjectIdentifier,
    #[asn1(context_specific = "0", tag_mode = "EXPLICIT")]
    content: EnvelopedData,
}

/// The same with authenticated content (RFC 5083).
#[derive(Sequence)]
struct AuthenticatedEnvelope {
    content_type: ObjectIdentifier,
    #[asn1(context_specific = "0", tag_mode = "EXPLICIT")]
    content: AuthEnvelopedData,
}

/// What both kinds of envelopes contain.
pub(super) struct Message {
    pub(super) recipients: RecipientInfos,
    pub(super) content: EncryptedContentInfo,
    pub(super) mac: Option<Mac>,
}

/// What authenticates the content.
pub(super) struct Mac {
    pub(super) tag: Vec<u8>,
    /// The attributes that it also covers, DER.
    pub(super) attributes: Vec<u8>,
}

/// Writes DER.
pub(super) fn write(message: Message) -> Result<Vec<u8>, der::Error> {
    let Some(mac) = message.mac else {
        // RFC 5652, 6.1.
        let is_transport = |one: &RecipientInfo| matches!(one, RecipientInfo::Ktri(_));
        let content = EnvelopedData {
            version: if message.recipients.0.iter().all(is_transport) {
                CmsVersion::V0
            } else {
                CmsVersion::V2
            },
            originator_info: None,
            recip_infos: message.recipients,
            encrypted_content: message.content,
            unprotected_attrs: None,
        };
        return Envelope {
            content_type: ENVELOPED_DATA,
            content,
        }
        .to_der();
    };
    let content = AuthEnvelopedData {
        version: CmsVersion::V0,
        originator_info: None,
        recip_infos: message.recipients,
        auth_encrypted_content_info: message.content,
        auth_attrs: None,
        mac: OctetString::new(mac.tag)?,
        unauth_attrs: None,
    };
    AuthenticatedEnvelope {
        content_type: AUTH_ENVELOPED_DATA,
        content,
    }
    .to_der()
}

/// Reads every encoding.
pub(super) fn read(envelope: &[u8]) -> Result<Message, EnvelopeError> {
    let Some(envelope) = to_binary(envelope) else {
        return Err(EnvelopeError::Format("it has another format".to_owned()));
    };
    let malformed = |error: der::Error| EnvelopeError::Format(error.to_string());
    match Envelope::from_ber(&envelope) {
        Ok(Envelope {
            content_type: ENVELOPED_DATA,
            content,
        }) => Ok(Message {
            recipients: content.recip_infos,
            content: content.encrypted_content,
            mac: None,
        }),
        Ok(read) => Err(another_type(read.content_type)),
        Err(error) => match ContentInfo::from_ber(&envelope).map(|read| read.content_type) {
            Ok(AUTH_ENVELOPED_DATA) => {
                let content = AuthenticatedEnvelope::from_ber(&envelope)
                    .map_err(malformed)?
                    .content;
                let attributes = content
                    .auth_attrs
                    .map(|attributes| attributes.to_der())
                    .transpose();
                let mac = Mac {
                    tag: content.mac.as_bytes().to_vec(),
                    attributes: attributes.map_err(malformed)?.unwrap_or_default(),
                };
                Ok(Message {
                    recipients: content.recip_infos,
                    content: content.auth_encrypted_content_info,
                    mac: Some(mac),
                })
            }
            Ok(other) if other != ENVELOPED_DATA => Err(another_type(other)),
            _ => Err(malformed(error)),
        },
    }
}

fn another_type(content_type: ObjectIdentifier) -> EnvelopeError {
    match content_type {
        SIGNED_DATA => EnvelopeError::Format("it is signed, not encrypted".to_owned()),
        other => EnvelopeError::Format(format!("it has the CMS content type {other}")),
    }
}

fn to_binary(envelope: &[u8]) -> Option<Cow<'_, [u8]>> {
    if envelope.first() == Some(&SEQUENCE) {
        return Some(Cow::Borrowed(envelope));
    }
    let text = std::str::from_utf8(envelope).ok()?;
    let encoded = match text.split_once("-----BEGIN ") {
        Some((_, section)) => section.split_once("-----")?.1.split_once("-----END ")?.0,
        // S/MIME: headers, an empty line, and base64.
        None => text
            .split_once("\r\n\r\n")
            .or_else(|| text.split_once("\n\n"))
            .map(|(_headers, body)| body)?,
    };
    let encoded: String = encoded.split_ascii_whitespace().collect();
    BASE64_STANDARD.decode(encoded).ok().map(Cow::Owned)
}

/// The first byte of every ASN.1 sequence.
const SEQUENCE: u8 = 0x30;
const SIGNED_DATA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.7.2");
const ENVELOPED_DATA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.7.3");
const AUTH_ENVELOPED_DATA: ObjectIdentifier =
    ObjectIdentifier::new_unwrap("1.2.840.113549.1.9.16.1.23");
