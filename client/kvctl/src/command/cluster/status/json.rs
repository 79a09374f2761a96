//! The output of `status` as JSON.

use holdfast_client::{Limit, MemberStatus};
use holdfast_model::condition::Assessment;
use serde_json::{Value as Json, json};

use super::Observed;
use crate::{
    command::{cluster::member::MemberView, condition},
    convert::view::join,
};

pub(super) fn status_json(cluster: &str, observed: &Observed) -> Json {
    let status = &observed.status;
    let member = |member| member_status_json(member, observed.lag_seconds(member));
    json!({
        "cluster": cluster,
        "cluster_id": status.cluster,
        "answered_by": status.node.0,
        "leader": status.leader.map(|leader| leader.0),
        "term": status.term,
        "revision": status.revision,
        "keys": status.keys,
        "leases": status.leases,
        "compacted": status.compacted,
        "state_bytes": status.state_bytes,
        "past": { "state": status.past, "rows": status.past_rows },
        "log": { "first": status.log_first, "last": status.log_last, "archive": status.snapshot },
        "cluster_time": status.cluster_time,
        "members": status.members.iter().map(member).collect::<Vec<_>>(),
        "limits": status.limits.iter().map(limit_json).collect::<Vec<_>>(),
        "problems": observed.problems,
        "name": observed.name,
        "cluster_version": observed.version,
        "recovered_at": observed.recovered_at,
        "notices": observed.notices,
        "findings": observed.findings,
        "apps": observed.assessments.iter().map(app_json).collect::<Vec<_>>(),
    })
}

fn app_json(assessment: &Assessment) -> Json {
    json!({ "name": assessment.name, "is_app": assessment.is_app, "condition": condition::json(assessment) })
}

fn member_status_json(status: &MemberStatus, lag_seconds: Option<f64>) -> Json {
    let state = json!({
        "leader": status.leader,
        "reachable": status.reachable,
        "applied": status.applied,
        "lag": status.lag,
        "revision": status.revision,
        "state_hash": hex::encode(&status.state_hash),
        "version": status.version,
        "problem": status.problem,
        "backup_at": status.backup_at,
        "lag_seconds": lag_seconds,
    });
    join(MemberView::new(&status.member), state)
}

fn limit_json(limit: &Limit) -> Json {
    json!({ "name": limit.name, "used": limit.used, "most": limit.most, "unit": limit.unit })
}
