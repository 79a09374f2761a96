//! Verifies the MAC of a PKCS#12 file that uses PBMAC1 (RFC 9579), which the library for such files lacks.

use std::num::NonZeroU32;

use aws_lc_rs::{hmac, pbkdf2};
use zeroize::Zeroizing;

use super::{
    ber::{Element, INTEGER},
    protected::MAX_ITERATIONS,
};

/// The MAC of a file, with its parameters.
pub(crate) struct Pbmac1<'a> {
    parameters: Element<'a>,
    tag: Element<'a>,
}

impl<'a> Pbmac1<'a> {
    /// `None` if the `MacData` has another algorithm.
    pub(crate) fn of(mac_data: Element<'a>) -> Option<Self> {
        let [algorithm, tag] = mac_data.children()?.first()?.children()?[..] else {
            return None;
        };
        let parameters = parameters_of(algorithm, PBMAC1)?;
        Some(Self { parameters, tag })
    }

    /// `None` if the parameters are not supported.
    pub(crate) fn matches(&self, content: &[u8], password: &str) -> Option<bool> {
        let [derivation, scheme] = self.parameters.children()?[..] else {
            return None;
        };
        let [salt, iterations, length, function] =
            parameters_of(derivation, PBKDF2)?.children()?[..]
        else {
            return None;
        };
        let iterations = number(iterations).filter(|it| *it <= MAX_ITERATIONS);
        let length = number(length).filter(|it| KEY_BYTES.contains(it))?;
        let mut key = Zeroizing::new(vec![0; length as usize]);
        pbkdf2::derive(
            hash(function)?.0,
            NonZeroU32::new(iterations?)?,
            &salt.octets()?,
            password.as_bytes(),
            &mut key,
        );
        let key = hmac::Key::new(hash(scheme)?.1, &key);
        Some(hmac::verify(&key, content, &self.tag.octets()?).is_ok())
    }
}

/// Those of an `AlgorithmIdentifier`, if it names this algorithm.
fn parameters_of<'a>(identifier: Element<'a>, algorithm: [u8; 3]) -> Option<Element<'a>> {
    let [id, parameters] = identifier.children()?[..] else {
        return None;
    };
    (id.content.strip_prefix(RSADSI)? == algorithm).then_some(parameters)
}

/// The algorithms for the identifier of an HMAC.
fn hash(identifier: Element<'_>) -> Option<(pbkdf2::Algorithm, hmac::Algorithm)> {
    match identifier
        .children()?
        .first()?
        .content
        .strip_prefix(RSADSI)?
    {
        [2, 9] => Some((pbkdf2::PBKDF2_HMAC_SHA256, hmac::HMAC_SHA256)),
        [2, 10] => Some((pbkdf2::PBKDF2_HMAC_SHA384, hmac::HMAC_SHA384)),
        [2, 11] => Some((pbkdf2::PBKDF2_HMAC_SHA512, hmac::HMAC_SHA512)),
        _ => None,
    }
}

fn number(integer: Element<'_>) -> Option<u32> {
    let digits = (integer.tag == INTEGER).then_some(integer.content)?;
    let add = |number: u32, digit: &u8| Some(number.checked_mul(256)? + u32::from(*digit));
    digits.iter().try_fold(0, add)
}

/// 1.2.840.113549, with which the following identifiers begin.
const RSADSI: &[u8] = &[0x2A, 0x86, 0x48, 0x86, 0xF7, 0x0D];
const PBMAC1: [u8; 3] = [1, 5, 14];
const PBKDF2: [u8; 3] = [1, 5, 12];
/// A shorter key could be guessed without the password.
const KEY_BYTES: std::ops::RangeInclusive<u32> = 20..=128;
