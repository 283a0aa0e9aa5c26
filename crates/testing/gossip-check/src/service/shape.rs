//! Stateless request validation. The limits are documented in `docs/reference.md`.

use super::request::{Cursor, Mutation, Refusal, Root, Write};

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

const INVALID: Refusal = "invalid-argument";
const TOO_LARGE: Refusal = "limit-exceeded";

impl Mutation {
    /// All reasons why the request is malformed. The service may report any of them. The syntax of names is not checked.
    pub fn malformed(&self) -> Vec<Refusal> {
        let mut faults = Faults::default();
        match self {
            Mutation::CreateRun { metadata } => faults.size(metadata.len(), METADATA),
            Mutation::Register { shards, .. } => {
                faults.bad(shards.is_empty());
                faults.size(shards.len(), ROOTS);
                shards.iter().for_each(|root| faults.root(root));
            }
            Mutation::FailRun { reason }
            | Mutation::CancelRun { reason }
            | Mutation::Write(_, Write::Park { reason }) => {
                faults.size(reason.len(), REASON);
            }
            Mutation::Acquire { lease_ms, .. }
            | Mutation::Claim { lease_ms, .. }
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

    fn root(&mut self, Root { shard, range, metadata }: &Root) {
        // The tilde is reserved for the children of splits.
        self.bad(shard.contains('~'));
        self.size(range.start.len(), KEY);
        self.size(range.end.len(), KEY);
        self.bad(!range.end.is_empty() && range.end <= range.start);
        self.size(metadata.len(), METADATA);
    }
}
