//! The structure of an envelope (RFC 5652, 6.1, and RFC 5083, 2.1). Writes DER, and also reads BER, PEM and S/MIME.
//!
//! Fields that a decryption does not need are passed over, so nothing in them can prevent it.

use cms::{content_info::CmsVersion, enveloped_data::EncryptedContentInfo};
use der::{
    Any, Decode as _, Encode as _, Sequence, Tag,
    asn1::{ObjectIdentifier, OctetString},
};
use holdfast_pki::ber::{self, CONTEXT_0, CONTEXT_1, Element, OCTET_STRING, SET};

use super::{EnvelopeError, algorithm_name, recipient_info::RecipientInfo};

/// What both kinds of envelopes contain.
pub(super) struct Message {
    pub(super) recipients: Vec<RecipientInfo>,
    pub(super) content: EncryptedContentInfo,
    pub(super) mac: Option<Mac>,
}

/// What authenticates the content.
pub(super) struct Mac {
    pub(super) tag: Vec<u8>,
    /// The attributes that it also covers, DER.
    pub(super) attributes: Vec<u8>,
}

/// `ContentInfo` (RFC 5652, 3).
#[derive(Sequence)]
struct Envelope {
    content_type: ObjectIdentifier,
    #[asn1(context_specific = "0", tag_mode = "EXPLICIT")]
    content: Fields,
}

/// `EnvelopedData`, or with a MAC `AuthEnvelopedData`.
#[derive(Sequence)]
struct Fields {
    version: CmsVersion,
    recipients: Any,
    content: EncryptedContentInfo,
    mac: Option<OctetString>,
}

/// Writes DER.
pub(super) fn write(message: Message) -> Result<Vec<u8>, der::Error> {
    let is_transport = |one: &RecipientInfo| matches!(one, RecipientInfo::Transport(_));
    let (content_type, version) = match message.mac {
        Some(_) => (AUTH_ENVELOPED_DATA, CmsVersion::V0),
        None if message.recipients.iter().all(is_transport) => (ENVELOPED_DATA, CmsVersion::V0),
        None => (ENVELOPED_DATA, CmsVersion::V2),
    };
    let recipients = message.recipients.iter().map(RecipientInfo::write);
    let recipients = recipients.collect::<Result<Vec<_>, _>>()?.concat();
    let mac = message.mac.map(|mac| OctetString::new(mac.tag));
    let content = Fields {
        version,
        recipients: Any::new(Tag::Set, recipients)?,
        content: message.content,
        mac: mac.transpose()?,
    };
    Envelope {
        content_type,
        content,
    }
    .to_der()
}

/// Reads every encoding. Like OpenSSL, it ignores what follows the envelope.
pub(super) fn read(envelope: &[u8]) -> Result<Message, EnvelopeError> {
    let der = holdfast_pki::message_to_der(envelope).ok_or_else(|| malformed("encoding"))?;
    let (content_type, fields) = typed(&der).ok_or_else(|| malformed("structure"))?;
    if ![ENVELOPED_DATA, AUTH_ENVELOPED_DATA].contains(&content_type) {
        return Err(another_type(content_type));
    }
    let fields = match &fields[..] {
        [_version, originator, rest @ ..] if originator.tag == CONTEXT_0 => rest,
        [_version, rest @ ..] => rest,
        [] => &[],
    };
    let [recipients, content, rest @ ..] = fields else {
        return Err(malformed("structure"));
    };
    let mac = match content_type {
        AUTH_ENVELOPED_DATA => Some(read_mac(rest).ok_or_else(|| malformed("MAC"))?),
        _ => None,
    };
    Ok(Message {
        recipients: read_recipients(*recipients).ok_or_else(|| malformed("list of recipients"))?,
        content: read_content(*content).ok_or_else(|| malformed("content"))?,
        mac,
    })
}

/// The type of a `ContentInfo`, and the fields of its content.
fn typed(der: &[u8]) -> Option<(ObjectIdentifier, Vec<Element<'_>>)> {
    let [content_type, content] = Element::first(der)?.0.children()?[..] else {
        return None;
    };
    let fields = content.children()?.first()?.children()?;
    Some((ObjectIdentifier::from_der(content_type.raw).ok()?, fields))
}

fn read_recipients(set: Element<'_>) -> Option<Vec<RecipientInfo>> {
    let recipients = set.children().filter(|_| set.tag == SET)?;
    recipients.into_iter().map(RecipientInfo::read).collect()
}

fn read_content(content: Element<'_>) -> Option<EncryptedContentInfo> {
    let fields = content.children()?;
    // Its tag does not say that it is a string, so it may still be in parts.
    let encrypted_content = match fields.get(2) {
        Some(ciphertext) => Some(OctetString::new(ciphertext.octets()?).ok()?),
        None => None,
    };
    Some(EncryptedContentInfo {
        content_type: <_>::from_der(fields.first()?.raw).ok()?,
        content_enc_alg: <_>::from_der(fields.get(1)?.raw).ok()?,
        encrypted_content,
    })
}

fn read_mac(fields: &[Element<'_>]) -> Option<Mac> {
    let field = |tag: u8| fields.iter().find(|field| field.tag == tag);
    let attributes = field(CONTEXT_1).map(|attributes| ber::encode(SET, &[attributes.content]));
    Some(Mac {
        tag: field(OCTET_STRING)?.content.to_vec(),
        attributes: attributes.unwrap_or_default(),
    })
}

fn malformed(part: &str) -> EnvelopeError {
    EnvelopeError::Format(format!("its {part} cannot be read"))
}

fn another_type(content_type: ObjectIdentifier) -> EnvelopeError {
    EnvelopeError::Format(match content_type {
        SIGNED_DATA => "it is signed, not encrypted".to_owned(),
        other => format!("it has the CMS content type {}", algorithm_name::of(other)),
    })
}

const SIGNED_DATA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.7.2");
const ENVELOPED_DATA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.7.3");
const AUTH_ENVELOPED_DATA: ObjectIdentifier =
    ObjectIdentifier::new_unwrap("1.2.840.113549.1.9.16.1.23");
