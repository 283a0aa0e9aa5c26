//! The model of a run's op log: the responses that it remembers for retries, and when it evicts them.

use std::collections::VecDeque;

use super::HashMap;
use super::request::{Answer, Cursor, Expected, Id, Mutation, Request, Write};

/// Limits of a shard's op log: the number of responses, and their bytes of ranges and cursors.
pub(crate) const ANSWERS: usize = 64;
pub(crate) const ANSWER_BYTES: usize = 256 * 1024;
/// The number of responses that an item remembers.
pub(super) const ITEM_ANSWERS: usize = 8;
/// The number of op ids that are retained of a tenant's deletions, of a pool's additions and removals,
/// and of quota changes.
const RECENT_CHANGES: usize = 1_024;

/// The latest requests of one kind, oldest first, each with the entry in which it took effect.
#[derive(Clone, Debug, Default)]
pub(super) struct RecentChanges(VecDeque<(Request, u64)>);

impl RecentChanges {
    /// The outcome of a request whose op id is remembered. All of these requests have the same response.
    pub(super) fn expected(&self, request: &Request, answer: &Answer) -> Option<Expected> {
        let (first, index) = self.0.iter().find(|(first, _)| first.op_id == request.op_id)?;
        Some(retry(first == request, answer, *index))
    }

    pub(super) fn remember(&mut self, request: &Request, index: u64) {
        self.0.push_back((request.clone(), index));
        if self.0.len() > RECENT_CHANGES {
            self.0.pop_front();
        }
    }
}

/// The outcome of a request whose op id was used at entry `index`, by the same request or by another.
fn retry(is_same: bool, answer: &Answer, index: u64) -> Expected {
    if is_same { Expected::Repeated(answer.clone(), index) } else { Expected::Refused(vec!["op-id-conflict"]) }
}

#[derive(Clone, Debug)]
pub(super) struct OpLogEntry {
    request: Request,
    answer: Answer,
    index: u64,
}

/// A shard's evictable responses, oldest first, each with its size.
#[derive(Clone, Debug, Default)]
struct EvictableResponses {
    answers: VecDeque<(Id, usize)>,
    bytes: usize,
}

#[derive(Clone, Debug)]
pub(super) struct OpLog {
    known: HashMap<Id, OpLogEntry>,
    rings: HashMap<Id, EvictableResponses>,
    /// The requests for the grants whose responses were dropped.
    dropped_grants: HashMap<Id, Request>,
    /// The number of remembered operations on the run itself.
    pub(super) run_operations: usize,
    item_changes: RecentChanges,
    per_shard: usize,
    /// The responses that the last operation evicted, oldest first.
    pub(super) evicted: Vec<OpLogEntry>,
}

impl OpLog {
    pub(super) fn new(per_shard: usize) -> Self {
        OpLog {
            known: HashMap::default(),
            rings: HashMap::default(),
            dropped_grants: HashMap::default(),
            run_operations: 0,
            item_changes: RecentChanges::default(),
            per_shard,
            evicted: Vec::new(),
        }
    }

    /// The outcome of a request whose op id is remembered.
    pub(super) fn expected(&self, request: &Request) -> Option<Expected> {
        if let Some(first) = self.dropped_grants.get(&request.op_id) {
            return Some(Expected::Refused(vec![if first == request { "shard-terminal" } else { "op-id-conflict" }]));
        }
        match (self.known.get(&request.op_id), &request.mutation) {
            (Some(first), _) => Some(retry(first.request == *request, &first.answer, first.index)),
            (None, Mutation::AddItems { .. } | Mutation::RemoveItems { .. }) => {
                self.item_changes.expected(request, &Answer::Done)
            }
            (None, _) => None,
        }
    }

    pub(super) fn remember(&mut self, request: &Request, answer: &Answer, index: u64) {
        self.evicted.clear();
        match request.mutation {
            Mutation::JoinPool { .. } | Mutation::LeavePool { .. } => return,
            Mutation::AddItems { .. } | Mutation::RemoveItems { .. } => {
                return self.item_changes.remember(request, index);
            }
            _ => {}
        }
        let known = OpLogEntry { request: request.clone(), answer: answer.clone(), index };
        self.known.insert(request.op_id.clone(), known);
        let owner = owner(request, answer);
        self.run_operations += usize::from(owner.is_none() && request.mutation.shard().is_none());
        let Some(owner) = owner else { return };
        let ring = self.rings.entry(owner.clone()).or_default();
        ring.answers.push_back((request.op_id.clone(), weight(answer)));
        ring.bytes += weight(answer);
        while ring.answers.len() > self.per_shard || ring.bytes > ANSWER_BYTES {
            let Some((oldest, bytes)) = ring.answers.pop_front() else { break };
            ring.bytes -= bytes;
            self.evicted.extend(self.known.remove(&oldest));
        }
    }

    /// Forgets the last operation, which was on this shard, and restores the responses that it evicted.
    pub(super) fn undo(&mut self, op_id: &str, shard: &str, evicted: Vec<OpLogEntry>) {
        self.evict(op_id, shard);
        let Some(ring) = self.rings.get_mut(shard) else { return };
        for entry in evicted.into_iter().rev() {
            ring.answers.push_front((entry.request.op_id.clone(), weight(&entry.answer)));
            ring.bytes += weight(&entry.answer);
            self.known.insert(entry.request.op_id.clone(), entry);
        }
    }

    /// The shard and the log entry of a response that can be evicted.
    pub(super) fn evictable(&self, op_id: &str) -> Option<(Id, u64)> {
        let entry = self.known.get(op_id)?;
        Some((owner(&entry.request, &entry.answer)?.clone(), entry.index))
    }

    /// Forgets one response about this shard.
    pub(super) fn evict(&mut self, op_id: &str, shard: &str) {
        self.known.remove(op_id);
        let Some(ring) = self.rings.get_mut(shard) else { return };
        let position = ring.answers.iter().rposition(|(id, _)| **id == *op_id);
        if let Some((_, bytes)) = position.and_then(|position| ring.answers.remove(position)) {
            ring.bytes -= bytes;
        }
    }

    /// Forgets the responses of a deleted shard.
    pub(super) fn forget(&mut self, shard: &str) {
        for (op_id, _) in self.rings.remove(shard).unwrap_or_default().answers {
            self.known.remove(&op_id);
        }
    }

    /// Drops the evictable responses of a finished shard.
    pub(super) fn drop_responses(&mut self, shard: &str) {
        let grants: Vec<Request> = self.grants(shard).cloned().collect();
        self.dropped_grants.extend(grants.into_iter().map(|request| (request.op_id.clone(), request)));
        self.forget(shard);
    }

    pub(super) fn dropped_grants(&self) -> usize {
        self.dropped_grants.len()
    }

    /// The requests for the grants that a shard remembers.
    pub(super) fn grants(&self, shard: &str) -> impl Iterator<Item = &Request> {
        let answers = self.rings.get(shard).into_iter().flat_map(|ring| &ring.answers);
        let entries = answers.filter_map(|(op_id, _)| self.known.get(op_id));
        entries.filter(|entry| matches!(entry.answer, Answer::Granted(_))).map(|entry| &entry.request)
    }

    /// The entry of a shard's newest evictable response.
    pub(super) fn newest(&self, shard: &str) -> Option<u64> {
        let (op_id, _) = self.rings.get(shard)?.answers.back()?;
        Some(self.known.get(op_id)?.index)
    }

    /// The number of a shard's evictable responses, and their bytes of ranges and cursors.
    pub(super) fn size_of(&self, shard: &str) -> (usize, usize) {
        self.rings.get(shard).map_or((0, 0), |ring| (ring.answers.len(), ring.bytes))
    }

    /// The number of remembered responses, and their bytes of ranges and cursors.
    pub(super) fn size(&self) -> (usize, usize) {
        (self.known.len(), self.rings.values().map(|ring| ring.bytes).sum())
    }

    /// How many more responses a shard can remember. `None` if it was never granted.
    pub(super) fn room(&self, shard: &str) -> Option<usize> {
        self.rings.get(shard).map(|ring| self.per_shard - ring.answers.len())
    }
}

impl Mutation {
    /// Whether the op log can evict this mutation's response. Completions, skips and splits are never evicted.
    pub(crate) fn can_be_forgotten(&self) -> bool {
        match self {
            Mutation::Write(_, Write::Complete(_) | Write::SplitReplace { .. } | Write::SplitResidual { .. }) => false,
            Mutation::Skip { .. } => false,
            Mutation::Claim { .. } => true,
            mutation => mutation.shard().is_some(),
        }
    }
}

/// The shard among whose evictable responses this one is kept.
fn owner<'a>(request: &'a Request, answer: &'a Answer) -> Option<&'a Id> {
    match (&request.mutation, answer) {
        (_, Answer::Granted(grant)) => Some(&grant.shard),
        (mutation, _) => mutation.shard().filter(|_| mutation.can_be_forgotten()),
    }
}

/// The size of the range and cursor in a stored response.
fn weight(answer: &Answer) -> usize {
    let Answer::Granted(grant) = answer else { return 0 };
    grant.range.bytes() + grant.cursor.as_ref().map_or(0, Cursor::bytes)
}
