//! Verifies an ID token, as OpenID Connect Core 1.0 demands in 3.1.3.7.

use jiff::Timestamp;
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

/// Checks that the person has authenticated since the console asked for it with `max_age`.
///
/// A provider may omit `auth_time` only if it `has_logout`, to which the sign-out has sent the browser.
pub(super) fn check_authentication(
    claims: &Claims,
    asked_at: Timestamp,
    has_logout: bool,
) -> Result<(), Problem> {
    let seconds = |name| claims.get(name).and_then(Json::as_f64);
    let Some(authenticated) = seconds("auth_time") else {
        return if has_logout {
            Ok(())
        } else {
            Err(Problem::misconfigured(
                "Somebody has signed out in this browser, and the provider does not say whether it has asked for a \
                 password since. Let it send the claim auth_time. Until then, sign out at the provider, and delete \
                 the console's cookies.",
            ))
        };
    };
    // Both durations are by one clock each, so the clocks may differ.
    let now = Timestamp::now();
    let age = seconds("iat").unwrap_or(now.as_second() as f64) - authenticated;
    if age <= now.duration_since(asked_at).as_secs_f64() + AUTHENTICATION_LEEWAY_SECONDS {
        Ok(())
    } else {
        Err(Problem::refused(
            "The provider has not asked for a password",
            "Somebody has signed out in this browser, but the provider still uses an earlier sign-in. Sign out at the \
             provider, and sign in again.",
        ))
    }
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

/// Covers the largest `max_age` that the console sends, and times in whole seconds.
const AUTHENTICATION_LEEWAY_SECONDS: f64 = 10.0;
const OTHER_AUDIENCE: &str = "It is for another audience. Check `client_id`.";
