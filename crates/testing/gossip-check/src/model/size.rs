//! The size of a run, as `quotas.proto` defines it.

use super::request::{Cursor, Id, Mutation, Range, Root, Status, Write};
use super::run::Run;

const RUN: usize = 4_096;
const SHARD: usize = 640;
pub(super) const RESPONSE: usize = 200;
const DROPPED_GRANT: usize = 64;
const MEMBER: usize = 512;
const DELETED_SHARD: usize = 256;

pub(super) fn of_cursor(cursor: Option<&Cursor>) -> usize {
    cursor.map_or(0, Cursor::bytes)
}

fn of_root(Root { range, metadata, .. }: &Root) -> usize {
    SHARD + range.bytes() + metadata.len()
}

impl Run {
    /// The size that reads report and quotas limit.
    pub fn bytes(&self) -> u64 {
        self.stored_bytes() - self.spare_bytes()
    }

    /// The shards whose evictable responses are spare.
    pub(super) fn finished_shards(&self) -> impl Iterator<Item = &Id> {
        let finished = self.shards.iter().filter(|(_, shard)| matches!(shard.status, Status::Done | Status::Split));
        finished.filter(|_| self.has_level_4).map(|(name, _)| name)
    }

    /// The bytes that dropping all spare responses would free.
    pub(super) fn spare_bytes(&self) -> u64 {
        let spare = |name: &Id| {
            let (responses, bytes) = self.op_log.size_of(name);
            responses * RESPONSE + bytes - self.op_log.grants(name).count() * DROPPED_GRANT
        };
        self.finished_shards().map(spare).sum::<usize>() as u64
    }

    /// The size of the run and its shards, without cursors, reasons and responses.
    pub(super) fn base_bytes(&self) -> u64 {
        let mut bytes = RUN + self.metadata_bytes;
        for (name, shard) in &self.shards {
            bytes += SHARD + shard.range.bytes();
            if !name.contains('~') {
                bytes += shard.metadata.len();
            }
        }
        bytes as u64
    }

    /// The size with all spare responses.
    pub fn stored_bytes(&self) -> u64 {
        let (responses, response_bytes) = self.op_log.size();
        let mut bytes = responses * RESPONSE + response_bytes + self.op_log.dropped_grants() * DROPPED_GRANT;
        bytes += self.members.len() * MEMBER + self.deleted_shards * DELETED_SHARD;
        bytes += self.reasons.values().map(|reason| reason.len()).sum::<usize>();
        for (name, shard) in &self.shards {
            bytes += of_cursor(shard.cursor.as_ref());
            if self.status == Status::Active && shard.status == Status::Active {
                bytes += self.op_log.room(name).unwrap_or(0) * RESPONSE;
            }
        }
        self.base_bytes() + bytes as u64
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
            Mutation::CreatePool { .. } | Mutation::AddItems { .. } | Mutation::Lock { .. } => {
                self.new_items(mutation).map(|item| of_root(&item.root())).sum()
            }
            // No byte quota applies to these, apart from a new run.
            Mutation::CreateRun { .. }
            | Mutation::StartRun
            | Mutation::CompleteRun
            | Mutation::FailRun { .. }
            | Mutation::CancelRun { .. }
            | Mutation::DeleteRun
            | Mutation::Unpark { .. }
            | Mutation::Skip { .. }
            | Mutation::SetQuotas(_)
            | Mutation::Tick { .. }
            | Mutation::RemoveItems { .. }
            | Mutation::LeavePool { .. }
            | Mutation::Acquire { .. }
            | Mutation::Claim { .. }
            | Mutation::SetRunLimit { .. }
            | Mutation::SetRunRetention { .. }
            | Mutation::JoinPool { .. } => 0,
        };

        (shards + if is_new { RUN + self.metadata_bytes } else { 0 }) as u64
    }
}
