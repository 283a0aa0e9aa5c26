//! Checks that all nodes apply the same entries. The first node to apply an index records it in the ledger.
//! Every other node must apply the same command with the same timestamp and get the same result, even after restarts.
//!
//! [`CheckedStateMachine`] wraps the real state machine, and reports each node's entries to the ledger.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::hash::{BuildHasher, Hasher};
use std::rc::Rc;

use foldhash::quality::FixedState;
use gossip_check::model::Quotas;
use gossip_core::consensus::{Encoder, RestoreError, StateMachine};
use gossip_core::coordination::{
    Answer, Command, Fence, LeaseRef, OpId, Rejection, RunId, ShardId, Stamp, State, TenantId, TenantQuery, View,
    WaitKey, WorkerId,
};
use gossip_core::level::Level as Known;

use super::model::Model;
use super::{Checked, Rule, Violation, ensure};

/// The result of a command.
type Outcome = Result<Answer, Rejection>;

#[derive(Debug)]
struct Record {
    /// The log index of the previous command.
    previous: u64,
    stamp: Stamp,
    command: Command,
    answer: Outcome,
}

/// A mutation that took effect, whether or not its caller got the response.
#[derive(Debug)]
pub struct Effect {
    /// The mutation's run.
    pub run: RunId,
    /// The mutation's op id.
    pub op_id: OpId,
    /// The lease clock's value at the mutation's log entry.
    pub stamp: Stamp,
    /// The shard that the mutation granted, if any.
    pub granted: Option<ShardId>,
}

/// Every entry that any node has applied.
#[derive(Debug)]
pub struct Ledger {
    /// The entries, by log index. `None` for entries without a command.
    records: Vec<Option<Record>>,
    /// The newest log index in the ledger.
    newest: u64,
    /// The mutations that took effect, by log index.
    effects: BTreeMap<u64, Effect>,
    model: Model,
    violation: Option<Violation>,
    /// The number of applied entries checked, over all nodes.
    applies: u64,
    /// How often a restored or final state was compared.
    compared: u64,
    /// Fingerprints of whole states, by their applied index and the cluster level (format version)
    /// at which they were written.
    digests: BTreeMap<(u64, Known), u64>,
    /// Whether the ledger's checks are disabled, to test the history checker alone.
    blind: bool,
}

/// A node's whole state is compared with the other nodes' state once per this many log entries, and at each snapshot.
const DIGEST_EVERY: u64 = 16;

impl Ledger {
    /// A ledger for a cluster with these quotas. A `blind` ledger checks nothing.
    pub fn new(quotas: Quotas, blind: bool) -> Self {
        Ledger {
            records: Vec::new(),
            newest: 0,
            effects: BTreeMap::new(),
            model: Model::new(quotas),
            violation: None,
            applies: 0,
            compared: 0,
            digests: BTreeMap::new(),
            blind,
        }
    }

    /// Takes the first violation that was found.
    pub fn take_violation(&mut self) -> Option<Violation> {
        self.violation.take()
    }

    /// Each shard's grant with the highest fence.
    pub fn highest_grants(&self) -> Vec<(TenantId, RunId, LeaseRef)> {
        let mut highest: BTreeMap<_, (Fence, WorkerId)> = BTreeMap::new();
        for Record { command, answer, .. } in self.records.iter().flatten() {
            let Ok(Answer::Granted(grant)) = answer else { continue };
            let lease = (grant.fence, grant.worker.clone());
            let key = (command.tenant.clone(), command.run.clone(), grant.shard.clone());
            match highest.get_mut(&key) {
                Some(known) if *known >= lease => {}
                Some(known) => *known = lease,
                None => drop(highest.insert(key, lease)),
            }
        }
        let lease = |((tenant, run, shard), (fence, worker))| (tenant, run, LeaseRef { shard, worker, fence });
        highest.into_iter().map(lease).collect()
    }

    /// The numbers of applied entries and whole states checked so far.
    pub fn counts(&self) -> (u64, u64) {
        (self.applies, self.compared)
    }

    /// Every mutation that took effect, by log index. The history needs these, so even a `blind` ledger records them.
    pub fn effects(&self) -> &BTreeMap<u64, Effect> {
        &self.effects
    }

    /// The model, with the expected records.
    pub fn model(&self) -> &Model {
        &self.model
    }

    fn applied(&mut self, previous: u64, index: u64, stamp: Stamp, command: &Command, answer: &Outcome, state: &State) {
        self.applies += 1;
        if let Ok(success) = answer
            && state.effect(index) == index
        {
            let granted = if let Answer::Granted(grant) = success { Some(grant.shard.clone()) } else { None };
            let Command { run, op_id, .. } = command;
            self.effects.entry(index).or_insert_with(|| Effect { run: run.clone(), op_id: *op_id, stamp, granted });
        }
        if self.blind {
            return;
        }
        let checked = match self.records.get(index as usize).and_then(Option::as_ref) {
            Some(record) => record.compare(previous, index, stamp, command, answer),
            None => self.first(previous, index, stamp, command, answer, state),
        };
        self.note(checked);
        if index / DIGEST_EVERY != previous / DIGEST_EVERY {
            self.check_digest(index, state);
        }
    }

    /// Compares the whole state at this index, as its snapshot encodes it,
    /// with every other node's state at the same index.
    fn check_digest(&mut self, index: u64, state: &State) {
        if self.blind {
            return;
        }
        self.compared += 1;
        // Equal states are written in equal pieces.
        let mut hasher = FixedState::default().build_hasher();
        state.write_snapshot(&mut |piece| hasher.write(piece));
        // Include the op log's size, because a snapshot that omits data looks the same on every node.
        hasher.write_u64(state.totals().op_log_entries);
        let digest = hasher.finish();
        let first = *self.digests.entry((index, state.level())).or_insert(digest);
        let checked = ensure(first == digest, Rule::AppliedPrefix, || {
            format!("after index {index} the whole state differs from another node's: {:?}", state.totals())
        });
        self.note(checked);
    }

    fn first(
        &mut self,
        previous: u64,
        index: u64,
        stamp: Stamp,
        command: &Command,
        answer: &Outcome,
        state: &State,
    ) -> Checked {
        let known = index <= self.newest || previous != self.newest;
        ensure(!known, Rule::AppliedPrefix, || {
            format!("index {index} is applied after {previous}, but the newest index in the ledger is {}", self.newest)
        })?;
        self.records.resize_with(index as usize + 1, || None);
        let record = Record { previous, stamp, command: command.clone(), answer: answer.clone() };
        self.records[index as usize] = Some(record);
        self.newest = index;
        self.model.set_level(state.level().0);
        self.model.applied(index, stamp, command, answer, state.effect(index))?;
        answer.as_ref().map_or(Ok(()), |success| self.model.compare_touched(command, success, state))
    }

    fn note(&mut self, checked: Checked) {
        if let (Err(violation), None) = (checked, &self.violation) {
            self.violation = Some(violation);
        }
    }

    /// Checks a node's whole state, which has applied everything up to `index`.
    pub fn check_state(&mut self, index: u64, state: &State) {
        if self.blind {
            return;
        }
        self.check_digest(index, state);
        let own = state.check_invariants().map_err(|violation| Violation::new(Rule::State, violation.to_string()));
        self.note(own);
        if index == self.newest {
            // Sizes depend on the cluster level, which may have risen since the last command.
            self.model.set_level(state.level().0);
            let compared = self.model.compare_all(state);
            self.note(compared);
        }
    }
}

impl Record {
    fn compare(&self, previous: u64, index: u64, stamp: Stamp, command: &Command, answer: &Outcome) -> Checked {
        ensure(self.previous == previous, Rule::AppliedPrefix, || {
            format!("before index {index} one node applied {}, but another node applied {previous}", self.previous)
        })?;
        let same = self.stamp == stamp && self.command == *command;
        ensure(same, Rule::AppliedPrefix, || {
            format!("at index {index} one node applied {:?}, but another node applied {command:?}", self.command)
        })?;
        ensure(self.answer == *answer, Rule::AppliedPrefix, || {
            format!("at index {index}, {command:?} returned {:?}, but {answer:?} on another node", self.answer)
        })
    }
}

/// Wraps the real state machine, and reports to the ledger.
#[derive(Debug)]
pub struct CheckedStateMachine {
    state: State,
    /// The log index of the last applied command.
    applied: u64,
    ledger: Rc<RefCell<Ledger>>,
}

impl CheckedStateMachine {
    /// A new node's state.
    pub fn new(state: State, ledger: Rc<RefCell<Ledger>>) -> Self {
        CheckedStateMachine { state, applied: 0, ledger }
    }

    /// The wrapped state machine.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// Checks the state as a whole.
    pub fn check(&self) {
        self.ledger.borrow_mut().check_state(self.applied, &self.state);
    }
}

impl StateMachine for CheckedStateMachine {
    type Command = Command;
    type Answer = Outcome;
    type Query = TenantQuery;
    type View = Result<View, Rejection>;
    type WaitKey = WaitKey;

    fn apply(&mut self, index: u64, stamp: Stamp, command: &Command) -> Outcome {
        let answer = self.state.apply(index, stamp, command);
        let previous = std::mem::replace(&mut self.applied, index);
        self.ledger.borrow_mut().applied(previous, index, stamp, command, &answer, &self.state);
        answer
    }

    fn effect(&self, index: u64) -> u64 {
        self.state.effect(index)
    }

    fn required_level(&self, command: &Command) -> Known {
        self.state.required_level(command)
    }

    fn read(&self, query: &TenantQuery) -> Self::View {
        self.state.read(query)
    }

    fn blocked_on(&self, command: &Command, answer: &Outcome) -> Option<(WaitKey, Stamp)> {
        self.state.blocked_on(command, answer)
    }

    fn op_id(command: &Command) -> Option<OpId> {
        State::op_id(command)
    }

    fn has_taken_effect(&self, command: &Command) -> bool {
        self.state.has_taken_effect(command)
    }

    fn released_by<Q>(&self, command: &Command, answer: &Outcome, waiting: &BTreeMap<WaitKey, Q>) -> Vec<WaitKey> {
        self.state.released_by(command, answer, waiting)
    }

    fn set_level(&mut self, level: Known) {
        self.state.set_level(level);
    }

    fn take_over(&mut self, floor: u64) {
        self.state.take_over(floor);
    }

    fn snapshot(&self) -> Vec<u8> {
        if self.applied > 0 {
            self.ledger.borrow_mut().check_digest(self.applied, &self.state);
        }
        let mut bytes = self.applied.to_le_bytes().to_vec();
        self.state.write_snapshot(&mut |piece| bytes.extend_from_slice(piece));
        bytes
    }

    fn freeze(&self) -> Encoder {
        let bytes = self.snapshot();
        let later = self.state.freeze();
        Box::new(move |sink| {
            let mut state = Vec::with_capacity(bytes.len());
            later(&mut |piece| state.extend_from_slice(piece));
            assert!(state == bytes[size_of::<u64>()..], "a later entry modified the snapshot's copy of the state");
            sink(&bytes);
        })
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), RestoreError> {
        let (index, state) = snapshot.split_first_chunk().ok_or_else(|| RestoreError("it is truncated".into()))?;
        self.state.restore(state)?;
        self.applied = u64::from_le_bytes(*index);
        self.check();
        Ok(())
    }
}
