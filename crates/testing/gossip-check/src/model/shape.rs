//! Stateless request validation. The limits are documented in `docs/reference/limits.md`.

use super::request::{Cursor, Item, Mutation, Refusal, Request, Root, Write};

const KEY: usize = 4_096;
const TOKEN: usize = 65_536;
const METADATA: usize = 16_384;
const REASON: usize = 1_024;
/// The maximum number of root shards in a run.
pub(super) const ROOTS: usize = 10_000;
/// A split has 256 children at most.
const CUTS: usize = 255;
/// Valid lease lengths in milliseconds, up to one day.
const LEASE: std::ops::RangeInclusive<u64> = 100..=86_400_000;

/// The maximum number of items in a request.
const ITEMS: usize = 10_000;
const MIN_RETENTION_MS: u64 = 1_000;
/// The run whose shards are a tenant's locks.
const LOCKS: &str = "@locks";

const INVALID: Refusal = "invalid-argument";
const TOO_LARGE: Refusal = "limit-exceeded";

impl Request {
    /// All reasons why the request is malformed. The service may report any of them.
    /// The syntax of names is not checked.
    pub fn malformed(&self) -> Vec<Refusal> {
        let mut faults = Faults::default();
        let is_on_locks = *self.run == *LOCKS;
        faults.bad(match self.mutation {
            Mutation::Lock { .. } => !is_on_locks,
            Mutation::Write(_, Write::Renew { .. } | Write::Release) => false,
            _ => is_on_locks,
        });

        match &self.mutation {
            Mutation::CreateRun { metadata } => faults.size(metadata.len(), METADATA),
            Mutation::Register { shards, .. } => {
                faults.bad(shards.is_empty());
                faults.size(shards.len(), ROOTS);
                shards.iter().for_each(|root| faults.root(root));
            }
            Mutation::FailRun { reason }
            | Mutation::CancelRun { reason }
            | Mutation::Write(_, Write::Park { reason } | Write::ReportItem { reason }) => {
                faults.size(reason.len(), REASON);
            }
            Mutation::Acquire { lease_ms, .. }
            | Mutation::Claim { lease_ms, .. }
            | Mutation::JoinPool { lease_ms, .. }
            | Mutation::Write(_, Write::Renew { lease_ms }) => {
                faults.bad(!LEASE.contains(lease_ms));
            }
            Mutation::Write(_, Write::Checkpoint(cursor) | Write::Complete(Some(cursor))) => faults.cursor(cursor),
            Mutation::Write(_, Write::SplitReplace { cuts }) => {
                faults.bad(cuts.is_empty());
                faults.size(cuts.len(), CUTS);
                cuts.iter().for_each(|cut| faults.key(cut));
            }
            Mutation::Write(_, Write::SplitResidual { at }) => faults.key(at),
            Mutation::SetRunRetention { retention_ms } => {
                faults.bad(retention_ms.is_some_and(|ms| ms < MIN_RETENTION_MS))
            }
            Mutation::CreatePool { metadata, items } => {
                faults.size(metadata.len(), METADATA);
                faults.items(items);
            }
            Mutation::AddItems { items } | Mutation::RemoveItems { items } => {
                faults.bad(items.is_empty());
                faults.items(items);
            }
            Mutation::Lock { name, lease_ms, .. } => {
                faults.items(std::slice::from_ref(name));
                faults.bad(!LEASE.contains(lease_ms));
            }
            Mutation::SetQuotas(_) | Mutation::Tick { .. } | Mutation::LeavePool { .. } => {}
            Mutation::StartRun | Mutation::CompleteRun | Mutation::DeleteRun | Mutation::Unpark { .. } => {}
            Mutation::SetRunLimit { .. } | Mutation::Skip { .. } => {}
            Mutation::Write(_, Write::Release | Write::Complete(None)) => {}
        }
        faults.0
    }
}

#[derive(Default)]
struct Faults(Vec<Refusal>);

impl Faults {
    fn bad(&mut self, is_bad: bool) {
        self.0.extend(is_bad.then_some(INVALID));
    }

    fn size(&mut self, size: usize, most: usize) {
        self.0.extend((size > most).then_some(TOO_LARGE));
    }

    fn key(&mut self, key: &[u8]) {
        self.bad(key.is_empty());
        self.size(key.len(), KEY);
    }

    fn cursor(&mut self, Cursor { key, token }: &Cursor) {
        self.key(key);
        self.size(token.len(), TOKEN);
    }

    fn items(&mut self, items: &[Item]) {
        self.size(items.len(), ITEMS);
        for item in items {
            self.bad(item.bytes.is_empty());
            self.size(item.bytes.len(), METADATA);
        }
    }

    fn root(&mut self, Root { shard, range, metadata }: &Root) {
        // The tilde is reserved for the children of splits.
        self.bad(shard.contains('~'));
        self.size(range.start.len(), KEY);
        self.size(range.end.len(), KEY);
        self.bad(!range.end.is_empty() && range.end <= range.start);
        self.size(metadata.len(), METADATA);
    }
}
