//! Verifies an ID token, as OpenID Connect Core 1.0 demands in 3.1.3.7.

use jsonwebtoken::{AlgorithmFamily, DecodingKey, Validation, errors::ErrorKind, jwk::Jwk};
use serde::Deserialize;
use serde_json::Value as Json;

use super::{person::Claims, problem::Problem, settings::ProviderSettings};

/// The provider's public keys. They are parsed one by one, since some may be of an unknown kind.
#[derive(Deserialize)]
pub(super) struct Keys {
    /// Some providers omit an empty list.
    keys: Option<Vec<Json>>,
}

pub(super) fn verify(
    token: &str,
    keys: &Keys,
    settings: &ProviderSettings,
    nonce: &str,
) -> Result<Claims, Problem> {
    let keys = keys.keys.as_deref().unwrap_or_default();
    if keys.is_empty() {
        return Err(Problem::misconfigured(
            "The provider publishes no signing key. Give it a signing key for RS256 or ES256.",
        ));
    }
    let header = jsonwebtoken::decode_header(token).ok();
    let header = header.filter(|header| header.alg.family() != AlgorithmFamily::Hmac);
    let header = header.ok_or_else(|| {
        invalid("It is not signed with a public key. Set up the provider to use RS256 or ES256.")
    })?;
    let mut validation = Validation::new(header.alg);
    validation.set_required_spec_claims(&["exp", "iss", "aud", "sub"]);
    validation.set_issuer(&[&settings.issuer]);
    validation.set_audience(&[&settings.client_id]);
    validation.validate_nbf = true;
    let candidates = keys.iter().filter_map(|key| {
        let key = Jwk::deserialize(key).ok()?;
        let is_named = header.kid.is_none() || key.common.key_id == header.kid;
        DecodingKey::from_jwk(&key).ok().filter(|_| is_named)
    });
    for key in candidates {
        let why = match jsonwebtoken::decode::<Claims>(token, &key, &validation) {
            Ok(verified) => return check_recipient(verified.claims, &settings.client_id, nonce),
            Err(error) => match error.kind() {
                ErrorKind::InvalidIssuer => "It is from another issuer. Check `issuer`.",
                ErrorKind::InvalidAudience => OTHER_AUDIENCE,
                ErrorKind::ExpiredSignature | ErrorKind::ImmatureSignature => {
                    "It is not valid at this time. Check the clocks of the console and the provider."
                }
                ErrorKind::MissingRequiredClaim(_) => "It lacks exp, iss, aud or sub.",
                _ => continue,
            },
        };
        return Err(invalid(why));
    }
    Err(invalid(
        "Its signature fits none of the provider's keys. Sign in again.",
    ))
}

pub(super) fn invalid(why: &str) -> Problem {
    Problem::refused(
        "The sign-in is not valid",
        format!("The console does not accept the provider's token. {why}"),
    )
}

fn check_recipient(claims: Claims, client_id: &str, nonce: &str) -> Result<Claims, Problem> {
    let has_others = claims["aud"].as_array().is_some_and(|all| all.len() > 1);
    if claims.get("azp").map_or(has_others, |to| to != client_id) {
        return Err(invalid(OTHER_AUDIENCE));
    }
    if claims.get("nonce").is_some_and(|found| found == nonce) {
        Ok(claims)
    } else {
        Err(invalid(
            "Its nonce belongs to another sign-in. Sign in again.",
        ))
    }
}

const OTHER_AUDIENCE: &str = "It is for another audience. Check `client_id`.";
