//! What clients ask before they begin. The agent is never sealed and never a standby, since it also answers without servers.

use http::StatusCode;
use serde_json::{Value as Json, json};

use super::{
    Api,
    reply::{Failure, Reply},
    request::{Operation, Request},
    token::Token,
};

pub(super) fn without_token(api: &Api, request: &Request) -> Option<Reply> {
    let cluster = api.client.cluster_name();
    let body = match (request.operation, request.path.as_str()) {
        (Operation::Read, "sys/health") => json!({
            "initialized": true, "sealed": false, "standby": false, "performance_standby": false,
            "replication_performance_mode": "disabled", "replication_dr_mode": "disabled",
            "server_time_utc": jiff::Timestamp::now().as_second(), "version": VERSION, "cluster_name": cluster,
        }),
        (Operation::Read, "sys/seal-status") => json!({
            "type": "holdfast", "initialized": true, "sealed": false, "t": 1, "n": 1, "progress": 0, "nonce": "",
            "version": VERSION, "migration": false, "recovery_seal": false, "storage_type": "holdfast", "cluster_name": cluster,
        }),
        (Operation::Read, "sys/init") => json!({ "initialized": true }),
        (Operation::Read, "sys/leader") => json!({
            "ha_enabled": false, "is_self": false, "leader_address": "", "leader_cluster_address": "",
            "performance_standby": false,
        }),
        _ => return None,
    };
    Some(Reply(StatusCode::OK, body))
}

pub(super) fn with_token(token: &Token, request: &Request) -> Result<Reply, Failure> {
    let mounted = request
        .path
        .strip_prefix("sys/internal/ui/mounts/")
        .and_then(|path| path.split('/').next());
    Ok(match (request.operation, request.path.as_str(), mounted) {
        (Operation::Read, _, Some("secret")) => {
            Reply::data(mount("secret/", "kv", json!({ "version": "2" })))
        }
        (Operation::Read, _, Some("transit")) => {
            Reply::data(mount("transit/", "transit", Json::Null))
        }
        (Operation::Read, "auth/token/lookup-self", _) => Reply::data(json!({
            "id": request.token(), "accessor": "", "display_name": token.caller, "expire_time": null, "explicit_max_ttl": 0, "creation_ttl": 0,
            "meta": null, "num_uses": 0, "orphan": true, "policies": ["default"], "renewable": false, "ttl": 0, "type": "service",
        })),
        (Operation::Write, "auth/token/renew-self", _) => {
            let mut reply = Reply::data(Json::Null);
            reply.1["auth"] = json!({
                "client_token": request.token(), "accessor": "", "policies": ["default"], "token_policies": ["default"],
                "metadata": null, "lease_duration": 0, "renewable": false, "token_type": "service", "orphan": true,
            });
            reply
        }
        // Spring does this when a service stops. The token stays valid for its next start.
        (Operation::Write, "auth/token/revoke-self", _) => Reply::empty(),
        _ => return Err(Failure::unsupported()),
    })
}

fn mount(path: &str, kind: &str, options: Json) -> Json {
    json!({ "path": path, "type": kind, "options": options, "accessor": "", "description": "", "local": false, "seal_wrap": false })
}

/// The version of Vault whose behaviour this follows. Clients choose features by it.
const VERSION: &str = "2.0.0+holdfast";
