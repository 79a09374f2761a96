//! Finds the way from a certificate to its root among others.

use x509_parser::prelude::X509Certificate;

use super::signature::{has_signed, is_same_name};

/// Positions in a list of certificates.
pub(crate) struct Path {
    /// The first certificate, then each issuer.
    pub(crate) chain: Vec<usize>,
    /// One that is on no way from the first one to a root.
    pub(crate) unrelated: Option<usize>,
}

/// A CA can have several certificates. One that another CA has signed comes first unless it has expired, because it also
/// serves clients that trust only the other CA.
pub(crate) fn from(first: usize, all: &[X509Certificate<'_>]) -> Path {
    let issuers = |of: usize| (0..all.len()).filter(move |&one| has_signed(&all[one], &all[of]));
    let mut chain = vec![first];
    while let Some(&last) = chain.last().filter(|&&last| !is_root(&all[last])) {
        let is_new = |&one: &usize| {
            let is_same_ca = |&known: &usize| {
                all[known].public_key().raw == all[one].public_key().raw
                    && is_same_name(all[known].subject(), all[one].subject())
            };
            !chain.iter().any(is_same_ca)
        };
        let preference = |&one: &usize| {
            let validity = all[one].validity();
            (
                validity.is_valid(),
                !is_root(&all[one]),
                validity.not_after.timestamp(),
                all[one].raw_serial(),
            )
        };
        match issuers(last).filter(is_new).max_by_key(preference) {
            Some(issuer) => chain.push(issuer),
            None => break,
        }
    }
    let (mut related, mut done) = (chain.clone(), 0);
    while done < related.len() && related.len() < all.len() {
        let more: Vec<usize> = issuers(related[done])
            .filter(|one| !related.contains(one))
            .collect();
        related.extend(more);
        done += 1;
    }
    Path {
        chain,
        unrelated: (0..all.len()).find(|one| !related.contains(one)),
    }
}

/// The position of a certificate that has signed no other.
pub(crate) fn leaf(all: &[X509Certificate<'_>]) -> Option<usize> {
    (0..all.len()).find(|&one| {
        let is_signed_by_it =
            |other: usize| other != one && is_same_name(all[other].issuer(), all[one].subject());
        !(0..all.len()).any(is_signed_by_it)
    })
}

pub(crate) fn is_root(certificate: &X509Certificate<'_>) -> bool {
    has_signed(certificate, certificate)
}
