//! The checks of a client (RFC 5280, 6.1), as far as a chain shows them without its root.
//!
//! rustls-webpki is too strict for this: it refuses version 1, self-signed services and constraints on directory
//! names, all of which OpenSSL accepts.

use std::{collections::BTreeSet, fmt};

use x509_parser::prelude::{
    GeneralName, GeneralSubtree, ParsedExtension, X509Certificate, X509Name, X509Version,
};

use super::{
    CertificateChain, CertificateError,
    chain::{parse, subject},
    path::is_root,
    signature::is_same_name,
};

/// What clients accept a certificate for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Usage {
    /// A TLS server.
    Server,
    /// A TLS client.
    Client,
    /// Encryption of data.
    Encryption,
    /// Signatures.
    Signing,
}

impl CertificateChain {
    /// Refuses a chain that clients refuse whatever they trust: an issuer is no CA, or may not sign these names or so
    /// many CAs, or a certificate has an unknown critical extension. [`check`](Self::check) does the times.
    /// The chain of a CA must allow it to issue certificates.
    pub fn verify(&self) -> Result<(), CertificateError> {
        let all: Vec<_> = self
            .certificates()
            .iter()
            .map(|one| parse(one))
            .collect::<Result<_, _>>()?;
        let is_ca = self.info().is_ca && !self.is_self_signed();
        for (place, one) in all.iter().enumerate() {
            let why = unknown_extension(one).or_else(|| issuer_problem(one, &all[..place], is_ca));
            if let Some(why) = why {
                return Err(CertificateError::Invalid {
                    subject: self.info().subject.clone(),
                    why: format!("{} {why}", subject(one)),
                });
            }
        }
        Ok(())
    }
}

impl Usage {
    /// What the first certificate of a chain and its issuers allow.
    pub fn of(chain: &CertificateChain) -> BTreeSet<Self> {
        let all: Vec<_> = chain
            .certificates()
            .iter()
            .flat_map(|one| parse(one))
            .collect();
        let key = all
            .first()
            .and_then(|leaf| leaf.key_usage().ok()?)
            .map(|usage| usage.value);
        let signs = key.is_none_or(|key| key.digital_signature() || key.non_repudiation());
        let authenticates = key.is_none_or(|key| key.digital_signature());
        let encrypts = key.is_none_or(|key| key.key_encipherment() || key.key_agreement());
        let extended = || {
            all.iter()
                .filter_map(|one| Some(one.extended_key_usage().ok()??.value))
        };
        [
            (
                Self::Server,
                (authenticates || encrypts) && extended().all(|one| one.any || one.server_auth),
            ),
            (
                Self::Client,
                authenticates && extended().all(|one| one.any || one.client_auth),
            ),
            (
                Self::Encryption,
                encrypts || key.is_some_and(|key| key.data_encipherment()),
            ),
            (Self::Signing, signs),
        ]
        .into_iter()
        .filter_map(|(usage, is_allowed)| is_allowed.then_some(usage))
        .collect()
    }
}

impl fmt::Display for Usage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Server => "TLS servers",
            Self::Client => "TLS clients",
            Self::Encryption => "encryption",
            Self::Signing => "signatures",
        })
    }
}

fn unknown_extension(certificate: &X509Certificate<'_>) -> Option<String> {
    let unknown = certificate.iter_extensions().find(|one| {
        one.critical
            && matches!(
                one.parsed_extension(),
                ParsedExtension::UnsupportedExtension { .. }
            )
    });
    Some(format!(
        "has the unknown critical extension {}",
        unknown?.oid
    ))
}

/// Why `issuer` may not sign the certificates below it.
fn issuer_problem(
    issuer: &X509Certificate<'_>,
    below: &[X509Certificate<'_>],
    is_first_a_ca: bool,
) -> Option<String> {
    let cas = below.get(usize::from(!is_first_a_ca)..)?;
    let may_sign = issuer
        .key_usage()
        .ok()
        .flatten()
        .map(|usage| usage.value.key_cert_sign());
    let constraints = issuer
        .basic_constraints()
        .ok()
        .flatten()
        .map(|found| found.value);
    let is_ca = match constraints {
        Some(constraints) => constraints.ca,
        None => is_root(issuer) && (issuer.version() == X509Version::V1 || may_sign.is_some()),
    };
    if !is_ca || may_sign == Some(false) {
        return Some("is no CA that may sign certificates".to_owned());
    }
    let cas = cas
        .iter()
        .filter(|ca| !is_same_name(ca.subject(), ca.issuer()))
        .count();
    if constraints
        .and_then(|it| it.path_len_constraint)
        .is_some_and(|max| cas > max as usize)
    {
        return Some("may not have so many CAs below it".to_owned());
    }
    let limits = issuer.name_constraints().ok()??.value;
    let mut names = below
        .iter()
        .enumerate()
        .flat_map(|(place, one)| names(one, place == 0));
    let outside = names.find(|name| {
        let matches = |subtrees: &Option<Vec<GeneralSubtree<'_>>>| -> Vec<bool> {
            subtrees
                .iter()
                .flatten()
                .filter_map(|subtree| is_within(name, &subtree.base))
                .collect()
        };
        let permitted = matches(&limits.permitted_subtrees);
        matches(&limits.excluded_subtrees).contains(&true)
            || !(permitted.is_empty() || permitted.contains(&true))
    })?;
    let name = match outside {
        GeneralName::DNSName(name) | GeneralName::RFC822Name(name) | GeneralName::URI(name) => {
            name.to_owned()
        }
        GeneralName::DirectoryName(name) => format!("the subject {name}"),
        _ => "its IP address".to_owned(),
    };
    Some(format!("has name constraints that exclude {name}"))
}

/// Without DNS names, clients take the common name of a service for one.
fn names<'a>(certificate: &'a X509Certificate<'a>, is_leaf: bool) -> Vec<GeneralName<'a>> {
    let alternative = certificate.subject_alternative_name().ok().flatten();
    let mut names = alternative.map_or_else(Vec::new, |found| found.value.general_names.clone());
    if is_leaf
        && !names
            .iter()
            .any(|name| matches!(name, GeneralName::DNSName(_)))
    {
        let common = certificate
            .subject()
            .iter_common_name()
            .flat_map(|name| name.as_str());
        names.extend(
            common
                .filter(|name| name.contains('.') && !name.contains(' '))
                .map(GeneralName::DNSName),
        );
    }
    names.extend(
        certificate
            .subject()
            .iter_email()
            .flat_map(|name| name.as_str())
            .map(GeneralName::RFC822Name),
    );
    if certificate.subject().iter().next().is_some() {
        names.push(GeneralName::DirectoryName(certificate.subject().clone()));
    }
    names
}

/// `None` if the constraint is for another kind of name.
fn is_within(name: &GeneralName<'_>, base: &GeneralName<'_>) -> Option<bool> {
    Some(match (name, base) {
        (GeneralName::DNSName(name), GeneralName::DNSName(base)) => {
            let name = name.to_ascii_lowercase();
            name.strip_suffix(&base.to_ascii_lowercase())
                .is_some_and(|rest| {
                    rest.is_empty()
                        || rest.ends_with('.')
                        || base.is_empty()
                        || base.starts_with('.')
                })
        }
        (GeneralName::RFC822Name(address), GeneralName::RFC822Name(base)) => {
            address.eq_ignore_ascii_case(base)
                || address
                    .rsplit_once('@')
                    .is_some_and(|(_, host)| is_host(host, base))
        }
        (GeneralName::URI(uri), GeneralName::URI(base)) => {
            let host = uri
                .split_once("://")
                .and_then(|(_, rest)| rest.split([':', '/']).next());
            host.is_some_and(|host| is_host(host, base))
        }
        (GeneralName::IPAddress(address), GeneralName::IPAddress(base)) => {
            let (network, mask) = base.split_at(base.len() / 2);
            network.len() == address.len()
                && (0..address.len()).all(|at| (address[at] ^ network[at]) & mask[at] == 0)
        }
        (GeneralName::DirectoryName(name), GeneralName::DirectoryName(base)) => {
            fields(name).starts_with(&fields(base))
        }
        _ => return None,
    })
}

/// A constraint with a leading dot means the hosts in that domain, another one this host.
fn is_host(host: &str, base: &str) -> bool {
    let (host, base) = (host.to_ascii_lowercase(), base.to_ascii_lowercase());
    host == base || (base.starts_with('.') && host.ends_with(&base))
}

fn fields(name: &X509Name<'_>) -> Vec<(String, Vec<u8>)> {
    let attributes = name.iter_attributes();
    attributes
        .map(|one| {
            (
                one.attr_type().to_id_string(),
                one.as_slice().to_ascii_lowercase(),
            )
        })
        .collect()
}
