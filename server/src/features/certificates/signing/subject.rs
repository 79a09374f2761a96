//! The names and usages in a certificate or a signing request.

use std::net::IpAddr;

use holdfast_model::certificate::{
    CertificateName, CertificatePurpose as Purpose, CertificateSettings, KeyAlgorithm,
};
use rcgen::{
    BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose as Extended, IsCa,
    KeyUsagePurpose as Usage, SanType, string::Ia5String,
};
use rustls_pki_types::DnsName;
use x509_cert::{
    attr::AttributeTypeAndValue,
    der::{Any, Encode as _, Tag, Tagged as _, asn1::ObjectIdentifier},
};

use super::{AuthorityError, unusable};

/// What a certificate is issued for.
pub(crate) struct Subject<'a> {
    pub(crate) name: &'a CertificateName,
    pub(crate) template: &'a CertificateSettings,
}

impl Subject<'_> {
    pub(super) fn describe(
        &self,
        parameters: &mut CertificateParams,
    ) -> Result<(), AuthorityError> {
        let settings = self.template;
        parameters.subject_alt_names = settings
            .names
            .iter()
            .map(|name| alternative_name(name))
            .collect::<Result<_, _>>()?;
        let is_rsa = !matches!(
            settings.algorithm,
            KeyAlgorithm::EcdsaP256 | KeyAlgorithm::EcdsaP384
        );
        // RFC 5480, section 3, and RFC 3279, section 2.3.1. PowerShell expects dataEncipherment.
        parameters.key_usages = match (settings.purpose, is_rsa) {
            (Purpose::Encryption, true) => vec![Usage::KeyEncipherment, Usage::DataEncipherment],
            (Purpose::Encryption, false) => vec![Usage::KeyAgreement],
            (Purpose::Signing, _) => vec![Usage::DigitalSignature, Usage::ContentCommitment],
            (Purpose::Ca, _) => vec![Usage::DigitalSignature, Usage::KeyCertSign, Usage::CrlSign],
            (_, true) => vec![Usage::DigitalSignature, Usage::KeyEncipherment],
            (_, false) => vec![Usage::DigitalSignature],
        };
        parameters.extended_key_usages = match &settings.profile.usages[..] {
            [] if settings.purpose == Purpose::Tls => {
                vec![Extended::ServerAuth, Extended::ClientAuth]
            }
            usages => usages
                .iter()
                .map(|usage| extended_usage(usage))
                .collect::<Result<_, _>>()?,
        };
        if settings.purpose == Purpose::Ca {
            parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        }
        Ok(())
    }

    /// The subject of a certificate of the service CA, DER.
    pub(super) fn of_certificate(&self, cluster: &str) -> Result<Vec<u8>, AuthorityError> {
        self.distinguished_name(Some(cluster), |_| true)
    }

    /// The subject of a signing request, DER, which may be [`EMPTY_NAME`]. Let's Encrypt refuses an address as a common name.
    pub(super) fn of_request(&self) -> Result<Vec<u8>, AuthorityError> {
        self.distinguished_name(None, |name| name.parse::<IpAddr>().is_err())
    }

    /// `organisation` is used if no subject was given.
    fn distinguished_name(
        &self,
        organisation: Option<&str>,
        may_be_common_name: fn(&str) -> bool,
    ) -> Result<Vec<u8>, AuthorityError> {
        let mut fields = fields(&self.template.profile.subject)?;
        let text = |oid, value: &str| {
            Any::new(Tag::Utf8String, value.as_bytes())
                .map(|value| AttributeTypeAndValue { oid, value })
                .map_err(unusable)
        };
        if let Some(organisation) = organisation.filter(|_| fields.is_empty()) {
            fields.push(text(ORGANISATION, organisation)?);
        }
        // At most 64 characters, as X.520 allows; clients compare the alternative names only.
        let names = &self.template.names;
        let common = match &names[..] {
            [] => Some(self.name.as_str()),
            names => names
                .iter()
                .map(String::as_str)
                .find(|name| name.len() <= 64 && may_be_common_name(name)),
        };
        if let Some(common) = common.filter(|_| fields.iter().all(|field| field.oid != COMMON_NAME))
        {
            fields.push(text(COMMON_NAME, common)?);
        }
        let sets: Result<Vec<Any>, _> = fields
            .iter()
            .map(|field| Any::new(Tag::Set, field.to_der()?))
            .collect();
        sets.and_then(|sets| sets.to_der()).map_err(unusable)
    }
}

/// The fields of a subject, the most general first. RFC 4514 and Windows write that one last, OpenSSL's `-subj` first.
fn fields(subject: &str) -> Result<Vec<AttributeTypeAndValue>, AuthorityError> {
    let (separator, mut is_escaped) = (if subject.starts_with('/') { '/' } else { ',' }, false);
    let parts = subject.split(|character| {
        let is_separator = character == separator && !is_escaped;
        is_escaped = character == '\\' && !is_escaped;
        is_separator
    });
    let mut fields = parts
        .filter(|part| !part.trim().is_empty())
        .map(field)
        .collect::<Result<Vec<_>, _>>()?;
    if separator == ',' {
        fields.reverse();
    }
    Ok(fields)
}

fn field(text: &str) -> Result<AttributeTypeAndValue, AuthorityError> {
    let (name, value) = text.split_once('=').unwrap_or_default();
    let name = match &name.trim().to_ascii_uppercase()[..] {
        "E" | "EMAILADDRESS" => "1.2.840.113549.1.9.1",
        "S" => "ST",
        _ => name.trim(),
    };
    let parsed = format!("{name}={}", value.trim().replace("\\/", "/"))
        .parse::<AttributeTypeAndValue>()
        .ok();
    let valid = parsed.filter(|field| {
        let value = field.value.value();
        (1..=MAX_FIELD_BYTES).contains(&value.len())
            && (field.value.tag() == Tag::Utf8String || value.is_ascii())
            && (field.oid != COUNTRY || value.len() == 2)
    });
    valid.ok_or_else(|| {
        unusable(format!(
            "{:?} is not a field of a subject; write it as \"OU=IT, O=Example Corp, C=DE\", with \\, for a comma in a value",
            text.trim()
        ))
    })
}

fn extended_usage(name: &str) -> Result<Extended, AuthorityError> {
    let oid = match name {
        "server" => return Ok(Extended::ServerAuth),
        "client" => return Ok(Extended::ClientAuth),
        "email" => return Ok(Extended::EmailProtection),
        "code-signing" => return Ok(Extended::CodeSigning),
        "document-encryption" => "1.3.6.1.4.1.311.80.1",
        oid => oid,
    };
    let oid = ObjectIdentifier::new(oid).map_err(|_| {
        unusable(format!("{name:?} is not a usage; use server, client, document-encryption, email, code-signing or an object identifier"))
    })?;
    Ok(Extended::Other(oid.arcs().map(u64::from).collect()))
}

/// A DNS name, which may begin with `*.`, or an IP address.
fn alternative_name(name: &str) -> Result<SanType, AuthorityError> {
    if let Ok(address) = name.parse() {
        return Ok(SanType::IpAddress(address));
    }
    let unusable = || AuthorityError::HostName(name.to_owned());
    DnsName::try_from(name.strip_prefix("*.").unwrap_or(name)).map_err(|_| unusable())?;
    Ia5String::try_from(name)
        .map(SanType::DnsName)
        .map_err(|_| unusable())
}

/// A distinguished name without fields, DER.
pub(super) const EMPTY_NAME: [u8; 2] = [0x30, 0];
const COMMON_NAME: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.4.3");
const COUNTRY: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.4.6");
const ORGANISATION: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.4.10");
const MAX_FIELD_BYTES: usize = 256;
