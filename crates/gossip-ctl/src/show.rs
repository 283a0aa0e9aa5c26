//! Formats results as text and as JSON.

use std::time::Duration;

use gossip_client::{
    Child, ClusterView, Cursor, Grant, NodeReport, Range, Read, Renewal, Role, ShardInfo, ShardProgress, Tenant,
};
use gossip_common::condition;
use serde_json::{Map, Value, json};

use super::parse::{readable_key, show_key, show_range};

mod majority;
mod members;
mod runs;

pub(super) use majority::{informant, reaches, view_at};
pub(super) use members::views;
pub(super) use runs::change;
pub use runs::{progress, run, run_fields, run_json};

/// A result in both formats.
#[derive(Clone, Debug, PartialEq)]
pub struct Report {
    pub json: Value,
    /// The text form, without a final line break.
    pub text: String,
}

/// Aligns the columns, two spaces apart.
pub fn table(head: &[&str], rows: &[Vec<String>]) -> String {
    let width = |column: usize| {
        let cells = rows.iter().map(|row| row[column].chars().count());
        cells.chain([head[column].len()]).max().unwrap_or(0)
    };
    let widths: Vec<usize> = (0..head.len()).map(width).collect();
    let line = |cells: &[String]| {
        let padded = cells.iter().zip(&widths).map(|(cell, width)| format!("{cell:<width$}"));
        padded.collect::<Vec<_>>().join("  ").trim_end().to_string()
    };
    let head: Vec<String> = head.iter().map(ToString::to_string).collect();
    let lines: Vec<String> = std::iter::once(&head).chain(rows).map(|row| line(row)).collect();
    lines.join("\n")
}

/// One line for each field that is not empty.
pub fn fields(pairs: &[(&str, String)]) -> String {
    let pairs: Vec<_> = pairs.iter().filter(|(_, value)| !value.is_empty()).collect();
    let width = pairs.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
    let lines: Vec<String> = pairs.iter().map(|(name, value)| format!("{name:<width$}  {value}")).collect();
    lines.join("\n")
}

/// Escapes control characters, so that users' text cannot inject line breaks or terminal escape sequences.
pub fn printable(text: &str) -> String {
    text.chars().map(|c| if c.is_control() { c.escape_default().to_string() } else { c.to_string() }).collect()
}

pub fn done(text: String, json: Value) -> Report {
    Report { json, text }
}

/// `view` is the informant's view of the members, or another node's if there is none.
pub(super) fn statuses(
    nodes: &[(String, Result<NodeReport, gossip_client::Error>)],
    view: Option<&ClusterView>,
) -> Report {
    const HEAD: [&str; 13] = [
        "ENDPOINT",
        "NODE",
        "ROLE",
        "READY",
        "TERM",
        "LEADER",
        "APPLIED",
        "COMMIT",
        "STORE",
        "UP",
        "LEVEL",
        "CERTIFICATE",
        "VERSION",
    ];

    let row = |(endpoint, status): &(String, Result<NodeReport, gossip_client::Error>)| match status {
        Ok(status) => vec![
            endpoint.clone(),
            status.node.clone(),
            match (status.loading, status.node_id) {
                (true, 0) => "no data",
                (true, _) => "loading",
                _ => role(status.role()),
            }
            .into(),
            if status.ready { "yes" } else { "no" }.into(),
            status.term.to_string(),
            or_dash(&status.leader),
            status.applied_index.to_string(),
            status.commit_index.to_string(),
            bytes(status.store_bytes),
            time(status.uptime_ms),
            level(status),
            status.certificate_expires_s.map_or_else(|| "-".into(), |left| format!("{} days", left / 86_400)),
            or_dash(status.build.trim_start_matches("gossip-worker ")),
        ],
        Err(error) => {
            let mut row = vec!["-".to_string(); HEAD.len()];
            row[0].clone_from(endpoint);
            row[2] = error.reason.clone();
            row
        }
    };

    let json = nodes.iter().map(|(endpoint, status)| match status {
        Ok(status) => status_json(endpoint, status, view),
        Err(error) => no_response_json(endpoint, error),
    });
    let rows: Vec<_> = nodes.iter().map(row).collect();
    let majority = majority::majority(nodes, view.filter(|_| informant(nodes).is_some()));
    let waiting = nodes.iter().filter_map(|(_, status)| status.as_ref().ok()).filter(|status| status.awaits_init);
    let mut warnings: Vec<String> =
        waiting.map(|status| format!("{} {}", status.node, condition::NEEDS_INIT)).collect();
    warnings.extend(mixed_clusters(nodes));
    warnings.extend(view.map(members::warnings).unwrap_or_default());

    let mut lines = vec![table(&HEAD, &rows)];
    lines.extend(warnings.iter().map(|warning| format!("warning: {warning}")));
    lines.push(majority.text);
    Report {
        json: json!({ "nodes": json.collect::<Vec<_>>(), "majority": majority.json, "warnings": warnings }),
        text: lines.join("\n"),
    }
}

/// Names two endpoints that lead to different clusters. Each new client may choose either.
fn mixed_clusters(nodes: &[(String, Result<NodeReport, gossip_client::Error>)]) -> Option<String> {
    let responses = nodes.iter().filter_map(|(endpoint, status)| Some((endpoint, status.as_ref().ok()?)));
    let mut with_data = responses.filter(|(_, status)| status.node_id != 0);
    let (first, own) = with_data.next()?;
    let (other, _) = with_data.find(|(_, status)| !majority::is_same_cluster(own, status))?;
    Some(format!("{first} and {other} belong to different clusters, which can grant the same lock. Stop one of them"))
}

/// The cluster level, and the highest level that the node accepts if that differs.
fn level(status: &NodeReport) -> String {
    match status.levels.get(&status.node) {
        Some(own) if *own != status.level => format!("{} (ready for {own})", status.level),
        _ => status.level.to_string(),
    }
}

fn no_response_json(endpoint: &str, error: &gossip_client::Error) -> Value {
    let details = json!({ "reason": error.reason, "definite": error.definite, "message": error.message });
    json!({ "endpoint": endpoint, "error": details })
}

fn status_json(endpoint: &str, status: &NodeReport, view: Option<&ClusterView>) -> Value {
    let member = view.and_then(|view| view.members.iter().find(|member| member.node_id == status.node_id));
    let fact = |key: &str| member?.facts.get(key);
    json!({
        "endpoint": endpoint, "node": status.node, "node_id": status.node_id, "cluster_id": status.cluster_id,
        "identity": status.identity, "awaits_init": status.awaits_init,
        "role": role(status.role()), "ready": status.ready, "loading": status.loading, "term": status.term, "leader": status.leader,
        "leader_address": status.leader_address, "last_index": status.last_index, "commit_index": status.commit_index,
        "applied_index": status.applied_index, "snapshot_index": status.snapshot_index,
        "lease_clock_ms": status.lease_clock_ms, "in_flight": status.in_flight, "waiters": status.waiters,
        "build": status.build, "uptime_ms": status.uptime_ms, "store_bytes": status.store_bytes,
        "level": status.level, "levels": status.levels, "certificate_expires_s": status.certificate_expires_s,
        "disk_free_bytes": fact(condition::DISK_FREE).and_then(|bytes| bytes.parse::<u64>().ok()),
        "disk_low": fact(condition::DISK_LOW).map(|is_low| is_low == "true"),
        "state": fact(condition::STATE),
    })
}

/// `clock` is the current lease clock.
pub(super) fn shards(read: &Read<Vec<ShardProgress>>, clock: u64) -> Report {
    let row = |progress: &ShardProgress| {
        let shard = &progress.shard;
        vec![
            shard.shard.clone(),
            shard.status.to_string(),
            show_range(&shard.range),
            shard.fence.to_string(),
            lease(shard, clock),
            shard.cursor.as_ref().map_or_else(|| "-".into(), |cursor| readable_key(&cursor.key)),
            moved(progress, clock),
            printable(&shard.reason),
        ]
    };
    let rows: Vec<_> = read.value.iter().map(row).collect();
    let head = ["SHARD", "STATUS", "RANGE", "FENCE", "LEASE", "CURSOR", "MOVED", "REASON"];
    let shards: Vec<_> = read.value.iter().map(|shard| shard_json(shard, clock)).collect();
    Report { json: with_read(json!({ "shards": shards }), read), text: table(&head, &rows) }
}

/// The time since the shard's cursor last advanced.
fn moved(progress: &ShardProgress, clock: u64) -> String {
    progress.moved_ms.map_or_else(|| "-".into(), |at| format!("{} ago", time(clock.saturating_sub(at))))
}

pub(super) fn tenants(read: &Read<Vec<Tenant>>) -> Report {
    let numbers = |tenant: &Tenant| {
        let counts = tenant.counts.unwrap_or_default();
        [tenant.runs, counts.active, counts.parked, counts.done, counts.split, counts.cancelled]
    };
    let row = |tenant: &Tenant| {
        [tenant.tenant.clone()].into_iter().chain(numbers(tenant).map(|number| number.to_string())).collect()
    };
    let rows: Vec<Vec<String>> = read.value.iter().map(row).collect();
    let json = |tenant: &Tenant| {
        let [runs, active, parked, done, split, cancelled] = numbers(tenant);
        let counts =
            json!({ "active": active, "parked": parked, "done": done, "split": split, "cancelled": cancelled });
        json!({ "tenant": tenant.tenant, "runs": runs, "counts": counts })
    };
    let tenants: Vec<_> = read.value.iter().map(json).collect();
    let head = ["TENANT", "RUNS", "ACTIVE", "PARKED", "DONE", "SPLIT", "CANCELLED"];
    Report { json: with_read(json!({ "tenants": tenants }), read), text: table(&head, &rows) }
}

pub(super) fn shard(read: &Read<ShardProgress>, clock: u64) -> Report {
    let shard = &read.value.shard;
    let (key, token) = cursor_texts(shard.cursor.as_ref());
    let text = fields(&[
        ("shard", shard.shard.clone()),
        ("status", shard.status.to_string()),
        ("reason", printable(&shard.reason)),
        ("range", show_range(&shard.range)),
        ("parent", shard.parent.clone().unwrap_or_default()),
        ("fence", shard.fence.to_string()),
        ("lease", lease(shard, clock)),
        ("cursor", key),
        ("moved", moved(&read.value, clock)),
        ("token", token),
        ("metadata", show_key(&shard.metadata)),
    ]);
    Report { json: with_read(shard_json(&read.value, clock), read), text }
}

fn shard_json(progress: &ShardProgress, clock: u64) -> Value {
    let shard = &progress.shard;
    let lease = shard.lease.as_ref().map(|lease| {
        json!({
            "worker": lease.worker, "granted_ms": lease.granted_ms, "deadline_ms": lease.deadline_ms,
            "live": clock < lease.deadline_ms,
        })
    });
    let mut json = json!({
        "shard": shard.shard, "parent": shard.parent, "status": shard.status.name(), "reason": shard.reason,
        "fence": shard.fence, "lease": lease, "cursor": cursor_json(shard.cursor.as_ref()),
        "moved_ms": progress.moved_ms, "metadata": show_key(&shard.metadata),
    });
    add(&mut json, range_json(&shard.range));
    json
}

pub(super) fn grant(grant: &Grant, storage_fence: u64) -> Report {
    let (key, token) = cursor_texts(grant.cursor.as_ref());
    let text = fields(&[
        ("shard", grant.lease.shard.clone()),
        ("worker", grant.lease.worker.clone()),
        ("fence", grant.lease.fence.to_string()),
        ("lease", time(grant.deadline_ms.saturating_sub(grant.granted_ms))),
        ("range", show_range(&grant.range)),
        ("cursor", key),
        ("token", token),
        ("metadata", show_key(&grant.metadata)),
        ("storage_fence", storage_fence.to_string()),
    ]);
    let mut json = json!({
        "shard": grant.lease.shard, "worker": grant.lease.worker, "fence": grant.lease.fence,
        "granted_ms": grant.granted_ms, "deadline_ms": grant.deadline_ms, "storage_fence": storage_fence,
        "cursor": cursor_json(grant.cursor.as_ref()), "metadata": show_key(&grant.metadata),
    });
    add(&mut json, range_json(&grant.range));
    Report { json, text }
}

pub(super) fn renewal(renewal: &Renewal) -> Report {
    let json = json!({ "granted_ms": renewal.granted_ms, "deadline_ms": renewal.deadline_ms });
    Report { json, text: format!("renewed for {}", time(renewal.deadline_ms.saturating_sub(renewal.granted_ms))) }
}

pub(super) fn children(children: &[Child]) -> Report {
    let rows: Vec<_> = children.iter().map(|child| vec![child.shard.clone(), show_range(&child.range)]).collect();
    let json = children.iter().map(|child| {
        let mut json = json!({ "shard": child.shard });
        add(&mut json, range_json(&child.range));
        json
    });
    Report { json: json!({ "children": json.collect::<Vec<_>>() }), text: table(&["SHARD", "RANGE"], &rows) }
}

pub fn error(error: &gossip_client::Error, op_id: Option<String>) -> Value {
    json!({
        "error": {
            "reason": error.reason, "definite": error.definite, "message": error.message,
            "retry_after_ms": error.retry_after.map(|delay| delay.as_millis() as u64),
            "metadata": error.metadata, "op_id": op_id,
        }
    })
}

/// Adds the fields of one object to another.
pub fn add(json: &mut Value, more: Value) {
    if let (Value::Object(json), Value::Object(more)) = (json, more) {
        json.extend(more);
    }
}

pub fn with_read<T>(mut json: Value, read: &Read<T>) -> Value {
    add(&mut json, json!({ "applied": read.applied, "stale": read.stale, "lease_clock_ms": read.lease_clock_ms }));
    json
}

/// Converts a range to JSON. An unbounded end is `null`.
fn range_json(range: &Range) -> Value {
    let bound = |key: &[u8]| if key.is_empty() { Value::Null } else { show_key(key).into() };
    let bounds = [("start".to_string(), bound(&range.start)), ("end".to_string(), bound(&range.end))];
    Value::Object(Map::from_iter(bounds))
}

pub(super) fn cursor(cursor: &Cursor) -> Report {
    Report {
        json: json!({ "cursor": cursor_json(Some(cursor)) }),
        text: format!("cursor at {}", readable_key(&cursor.key)),
    }
}

fn cursor_json(cursor: Option<&Cursor>) -> Value {
    cursor.map_or(Value::Null, |c| json!({ "key": show_key(&c.key), "token": show_key(&c.token) }))
}

fn cursor_texts(cursor: Option<&Cursor>) -> (String, String) {
    cursor.map(|c| (readable_key(&c.key), readable_key(&c.token))).unwrap_or_default()
}

fn lease(shard: &ShardInfo, clock: u64) -> String {
    match &shard.lease {
        None => "-".into(),
        Some(lease) if clock < lease.deadline_ms => {
            format!("{} {} left", lease.worker, time(lease.deadline_ms - clock))
        }
        Some(lease) => format!("{} expired", lease.worker),
    }
}

fn or_dash(text: &str) -> String {
    if text.is_empty() { "-".into() } else { text.into() }
}

/// Rounds down to a tenth of a second below a minute, and to a second above.
pub fn time(ms: u64) -> String {
    let unit = if ms < 60_000 { 100 } else { 1_000 };
    humantime::format_duration(Duration::from_millis(ms / unit * unit)).to_string()
}

pub fn bytes(bytes: u64) -> String {
    const UNITS: [&str; 4] = ["KiB", "MiB", "GiB", "TiB"];
    let mut value = bytes as f64;
    let mut name = "B";
    for unit in UNITS {
        if value < 1024.0 {
            break;
        }
        value /= 1024.0;
        name = unit;
    }
    if name == "B" { format!("{bytes} B") } else { format!("{value:.1} {name}") }
}

fn role(role: Role) -> &'static str {
    match role {
        Role::Unspecified => "unknown",
        Role::Follower => "follower",
        Role::Candidate => "candidate",
        Role::Leader => "leader",
        Role::Learner => "learner",
    }
}

#[cfg(test)]
mod tests;
