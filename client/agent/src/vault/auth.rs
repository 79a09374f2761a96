//! AppRole logins, and what a token does with itself.

use http::StatusCode;
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value as Json, json};

use super::{
    Api,
    logins::LoginId,
    reply::{Failure, Reply},
    request::{Operation, Request},
    token::{self, Token},
};

/// Of any method, at any mount.
pub(super) fn is_login(request: &Request) -> bool {
    request.operation == Operation::Write
        && request.path.starts_with("auth/")
        && request.path.split('/').any(|part| part == "login")
}

pub(super) async fn login(api: &Api, request: &mut Request) -> Result<Reply, Failure> {
    let body = request.small_json().await?;
    let text = |name| body.get(name).and_then(Json::as_str);
    let Some(role_id) = text("role_id") else {
        let why = "unsupported login: use AppRole with a role_id and a secret_id, or a token";
        return Err(Failure::new(StatusCode::METHOD_NOT_ALLOWED, why));
    };
    let has_role = |token: &&Token| token.role_id.as_ref().is_none_or(|it| it == role_id.trim());
    let token = text("secret_id").and_then(|secret| api.tokens.get(&token::hash(secret)));
    let token = token.filter(has_role).ok_or_else(|| {
Failure::invalid("invalid role or secret ID: log in with the role_id of a [[vault.allow]] and the content of its token_file")
})?;
    Ok(lease(&token.logins.issue().map_err(Failure::unavailable)?))
}

/// The entry of the request's token, and the login if it comes from one.
pub(super) fn authenticate<'a>(
    api: &'a Api,
    request: &Request,
) -> Result<(&'a Token, Option<LoginId>), Failure> {
    let text = request.token().unwrap_or_default();
    if let Some(token) = api.tokens.get(&token::hash(text)) {
        return Ok((token, None));
    }
    let of_login = |token: &'a Token| Some((token, Some(token.logins.verify(text)?)));
    // Vault's agent logs in again when it sees "invalid token".
    api.tokens.values().find_map(of_login).ok_or_else(|| {
Failure::denied("the token is missing or wrong; replace an invalid token from its file, or log in again")
})
}

pub(super) async fn route(
    token: &Token,
    login: Option<LoginId>,
    request: Request,
) -> Result<Reply, Failure> {
    let text = request.token().unwrap_or_default();
    match (request.operation, request.path.as_str()) {
        (Operation::Read, "auth/token/lookup-self") => Ok(Reply::data(json!({
            "id": text, "accessor": "", "display_name": token.caller, "meta": null, "num_uses": 0, "orphan": true,
            "policies": ["default"], "type": "service", "renewable": true, "explicit_max_ttl": 0,
            "ttl": TTL.as_secs(), "creation_ttl": TTL.as_secs(), "expire_time": (Timestamp::now() + TTL).to_string(),
        }))),
        (Operation::Write, "auth/token/renew-self") => Ok(lease(text)),
        (Operation::Write, "auth/token/revoke-self") => revoke(token, login).await,
        _ => Err(Failure::unsupported()),
    }
}

async fn revoke(token: &Token, login: Option<LoginId>) -> Result<Reply, Failure> {
    // Spring does this when a service stops, and needs the token for its next start.
    let Some(login) = login else {
        return Ok(Reply::empty().warn(
            "the token of a file stays valid; to revoke it, delete the file and restart the agent",
        ));
    };
    token.logins.revoke(login).await.map_err(|error| {
let why = format!("the token is revoked only until the agent restarts: {error}; repair the agent's state folder");
Failure::new(StatusCode::INTERNAL_SERVER_ERROR, why)
})?;
    Ok(Reply::empty())
}

fn lease(token: &str) -> Reply {
    let mut reply = Reply::data(Json::Null);
    reply.1["auth"] = json!({
        "client_token": token, "accessor": "", "policies": ["default"], "token_policies": ["default"],
        "metadata": {}, "lease_duration": TTL.as_secs(), "renewable": true, "token_type": "service", "orphan": true,
    });
    reply
}

/// Tokens do not expire, but clients take 0 for expired. Timers in JavaScript hold no more than 24 days.
const TTL: SignedDuration = SignedDuration::from_hours(7 * 24);
