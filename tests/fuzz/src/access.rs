//! Join tokens and policy rules.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use holdfast_proto::{access::Rule, v1};
use holdfast_server::internal::identity::JoinToken;
use prost::Message as _;

/// A join token.
pub(crate) fn token(data: &[u8]) -> bool {
    let Ok(text) = std::str::from_utf8(data) else {
        return false;
    };
    let Ok(token) = text.parse::<JoinToken>() else {
        return false;
    };
    // Accepted input has one canonical form.
    assert_eq!(token.reveal().as_str(), text.trim());
    true
}

/// The content of a token, with a correct checksum.
pub(crate) fn token_content(data: &[u8]) -> bool {
    let checked = [data, &crc32fast::hash(data).to_be_bytes()].concat();
    token(format!("hf1-{}", URL_SAFE_NO_PAD.encode(checked)).as_bytes())
}

/// A policy rule as text.
pub(crate) fn rule(data: &[u8]) -> bool {
    let Ok(text) = std::str::from_utf8(data) else {
        return false;
    };
    let Ok(rule) = text.parse::<Rule>() else {
        return false;
    };
    // Accepted input has one canonical form with the same meaning.
    assert_eq!(rule.to_string().parse::<Rule>(), Ok(rule));
    true
}

/// A policy rule as a protobuf message.
pub(crate) fn rule_message(data: &[u8]) -> bool {
    let Ok(wire) = v1::AccessRule::decode(data) else {
        return false;
    };
    let Ok(rule) = Rule::try_from(wire) else {
        return false;
    };
    assert_eq!(Rule::try_from(rule.to_wire()), Ok(rule));
    true
}
