//! The size of a run, as `quotas.proto` defines it.

use super::request::{Cursor, Mutation, Range, Root, Status, Write};
use super::run::{Entry, Run};

const RUN: usize = 4_096;
const SHARD: usize = 640;
const RESPONSE: usize = 200;
const MEMBER: usize = 512;
const DELETED_SHARD: usize = 256;
/// The largest cursor that is unaffected by the ceiling.
const SMALL_CURSOR: usize = 1_024;

fn of_cursor(cursor: Option<&Cursor>) -> usize {
    cursor.map_or(0, Cursor::bytes)
}

fn of_root(Root { range, metadata, .. }: &Root) -> usize {
    SHARD + range.bytes() + metadata.len()
}

impl Run {
    pub fn bytes(&self) -> u64 {
        let (responses, response_bytes) = self.op_log.size();
        let mut bytes = RUN + self.metadata_bytes + responses * RESPONSE + response_bytes;
        bytes += self.members.len() * MEMBER + self.deleted_shards * DELETED_SHARD;
        bytes += self.reasons.values().map(|reason| reason.len()).sum::<usize>();
        for (name, shard) in &self.shards {
            bytes += SHARD + shard.range.bytes() + of_cursor(shard.cursor.as_ref());
            if !name.contains('~') {
                bytes += shard.metadata.len();
            }
            if self.status == Status::Active && shard.status == Status::Active {
                bytes += self.op_log.room(name).unwrap_or(0) * RESPONSE;
            }
        }
        bytes as u64
    }

    /// The size of the data that an otherwise valid mutation adds. If `is_new`, it also creates this run.
    pub(super) fn added_bytes(&self, mutation: &Mutation, is_new: bool) -> u64 {
        let shards = match mutation {
            Mutation::Register { shards, .. } => shards.iter().map(of_root).sum(),
            Mutation::Write(held, write) => self.shards.get(&held.shard).map_or(0, |parent| {
                let children = parent.children(write);
                let inherited = parent.cursor.as_ref().filter(|_| matches!(write, Write::SplitReplace { .. }));
                children.len() * SHARD + children.iter().map(Range::bytes).sum::<usize>() + of_cursor(inherited)
            }),
            mutation => self.new_items(mutation).map(|item| of_root(&item.root())).sum(),
        };
        (shards + if is_new { RUN + self.metadata_bytes } else { 0 }) as u64
    }

    /// Whether an otherwise valid mutation fails once the cluster has reached its ceiling.
    pub(super) fn is_stopped_by_ceiling(&self, entry: &Entry<'_>, mutation: &Mutation) -> bool {
        let stored = |name: &str| of_cursor(self.shards.get(name).and_then(|shard| shard.cursor.as_ref()));
        let stops_grant = |name: &str| self.op_log.room(name).is_none() || stored(name) > SMALL_CURSOR;
        match mutation {
            Mutation::Acquire { shard, .. } => stops_grant(shard),
            Mutation::Lock { name, .. } => stops_grant(&name.shard),
            Mutation::Claim { .. } => self.claimed(entry).is_some_and(|name| stops_grant(&name)),
            Mutation::Write(held, write) => of_cursor(write.cursor()) > stored(&held.shard).max(SMALL_CURSOR),
            _ => false,
        }
    }
}
