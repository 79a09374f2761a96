//! What clients ask before they begin. The agent is never sealed and never a standby, since it also answers without servers.

use http::StatusCode;
use serde_json::{Value as Json, json};

use super::{
    Api, Engine,
    reply::{Failure, Reply},
    request::{Operation, Request},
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

pub(super) fn describe_mount(api: &Api, request: &Request) -> Result<Reply, Failure> {
    let path = request.path.strip_prefix("sys/internal/ui/mounts/");
    let path = path.filter(|_| request.operation == Operation::Read);
    match path.and_then(|path| api.mount(&format!("{path}/"))) {
        Some((path, Engine::Kv(_))) => {
            Ok(Reply::data(mount(path, "kv", json!({ "version": "2" }))))
        }
        Some((path, Engine::Transit)) => Ok(Reply::data(mount(path, "transit", Json::Null))),
        None => Err(Failure::unsupported()),
    }
}

fn mount(path: &str, kind: &str, options: Json) -> Json {
    json!({ "path": path, "type": kind, "options": options, "accessor": "", "description": "", "local": false, "seal_wrap": false })
}

/// The version of Vault whose behaviour this follows. Clients choose features by it.
const VERSION: &str = "2.0.0+holdfast";
