//! The messages that reads must return, built from the model.
//! Fields that the model cannot predict are copied from the actual response.

use gossip_check::model::{Cursor, Kind, Moment, Range, Run, Shard, Status};
use gossip_proto::v1;

pub(super) fn wire_range(range: &Range) -> v1::Range {
    v1::Range { start: range.start.to_vec(), end: range.end.to_vec() }
}

pub(super) fn wire_cursor(cursor: &Cursor) -> v1::Cursor {
    v1::Cursor { key: cursor.key.to_vec(), token: cursor.token.to_vec() }
}

pub(super) fn run_status(status: Status) -> i32 {
    let name = format!("RUN_STATUS_{}", status.name().to_ascii_uppercase());
    v1::RunStatus::from_str_name(&name).map_or(-1, i32::from)
}

pub(super) fn shard_status(status: Status) -> i32 {
    let name = format!("SHARD_STATUS_{}", status.name().to_ascii_uppercase());
    v1::ShardStatus::from_str_name(&name).map_or(-1, i32::from)
}

pub(super) fn counts<'a>(shards: impl Iterator<Item = &'a Shard> + Clone) -> Option<v1::ShardCounts> {
    let count = |status| shards.clone().filter(|shard| shard.status == status).count() as u64;
    let [active, parked, done, split, cancelled] = Status::OF_SHARDS.map(count);
    let skipped = shards.filter(|shard| shard.skipped).count() as u64;
    Some(v1::ShardCounts { active, parked, done, split, cancelled, skipped })
}

/// A run's texts, which the model does not keep.
#[derive(Clone, Debug, Default)]
pub(super) struct Texts {
    pub(super) metadata: Vec<u8>,
    pub(super) reason: String,
}

pub(super) fn run(name: &str, run: &Run, texts: Texts, at: Moment, seen: Option<&v1::Run>) -> v1::Run {
    v1::Run {
        run: name.into(),
        status: run_status(run.status),
        metadata: texts.metadata,
        reason: texts.reason,
        roots: run.shards.keys().filter(|name| !name.contains('~')).count() as u64,
        counts: counts(run.shards.values()),
        changed_at: seen.map_or(0, |seen| seen.changed_at),
        leased: Some(run.leased(at)),
        limit: run.limit.and_then(|limit| limit.try_into().ok()),
        pool: run.kind == Kind::Pool,
        retention_ms: run.retention_ms,
        bytes: Some(run.bytes()),
    }
}

pub(super) fn shard(run: &Run, name: &str, shard: &Shard, seen: Option<&v1::Shard>) -> v1::Shard {
    v1::Shard {
        shard: name.into(),
        parent: seen.filter(|_| name.contains('~')).map(|seen| seen.parent.clone()).unwrap_or_default(),
        range: Some(wire_range(&shard.range)),
        status: shard_status(shard.status),
        fence: shard.fence,
        lease: shard.lease.as_ref().map(|lease| v1::LeaseRecord {
            worker: lease.worker.to_string(),
            granted_ms: lease.granted,
            deadline_ms: lease.deadline,
        }),
        cursor: shard.cursor.as_ref().map(wire_cursor),
        metadata: shard.metadata.to_vec(),
        reason: run.reasons.get(name).map(ToString::to_string).unwrap_or_default(),
        acquired_ms: seen.and_then(|seen| seen.acquired_ms),
        fence_offset: shard.lease.as_ref().and(seen).and_then(|seen| seen.fence_offset),
        moved_ms: seen.and_then(|seen| seen.moved_ms),
        skipped: shard.skipped,
    }
}

/// The items that are being removed are sorted by name.
pub(super) fn pool(run: &Run, worker: &str, at: Moment, read: Option<v1::ReadInfo>) -> v1::GetPoolResponse {
    let holds = |worker: &str, shard: &Shard| shard.lease.as_ref().is_some_and(|lease| *lease.worker == *worker);
    let members = run.members.iter().map(|member| v1::PoolMember {
        worker: member.worker.to_string(),
        capacity: member.capacity.and_then(|capacity| capacity.try_into().ok()),
        held: run.shards.values().filter(|shard| holds(&member.worker, shard)).count() as u64,
    });
    let removing = run.removing.iter().filter(|name| run.shards.get(*name).is_some_and(|shard| holds(worker, shard)));
    v1::GetPoolResponse {
        status: run_status(run.status),
        items: (run.shards.len() - run.removing.len()) as u64,
        unowned: run.unowned(at),
        members: members.collect(),
        removing: removing.map(ToString::to_string).collect(),
        read,
    }
}
