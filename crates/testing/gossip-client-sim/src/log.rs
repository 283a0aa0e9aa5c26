//! Records what the cluster really did, by wrapping the real state machine.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use gossip_core::consensus::{RestoreError, StateMachine, Token, Turn};
use gossip_core::coordination::limits::Quotas;
use gossip_core::coordination::{Answer, Command, Rejection, Stamp, State, TenantQuery, View, WaitKey};
use gossip_core::level::Level;
use gossip_core::mutants::Planted;

use crate::environment::Millis;

pub(crate) type Outcome = Result<Answer, Rejection>;

/// An applied log entry.
#[derive(Debug)]
pub(crate) struct Entry {
    /// When the first node applied it.
    pub(crate) at: Millis,
    pub(crate) stamp: Stamp,
    pub(crate) command: Command,
    pub(crate) outcome: Outcome,
    /// Whether it changed the state. A rejection or a retry does not.
    pub(crate) took_effect: bool,
}

/// A request that reached a node.
#[derive(Debug)]
pub(crate) struct Attempt {
    pub(crate) op_id: u128,
    pub(crate) at: Millis,
    /// When the node sent a definite error, if it did.
    pub(crate) rejected_at: Option<Millis>,
}

#[derive(Debug, Default)]
pub(crate) struct Log {
    pub(crate) now: Millis,
    pub(crate) entries: BTreeMap<u64, Entry>,
    /// The first request with each op id that reached a node, and its time.
    pub(crate) received: BTreeMap<u128, (Millis, Command)>,
    pub(crate) attempts: BTreeMap<Token, Attempt>,
}

/// One node's state machine, which adds its entries to the shared log.
#[derive(Debug)]
pub(crate) struct Logging {
    state: State,
    log: Rc<RefCell<Log>>,
}

impl Logging {
    pub(crate) fn new(log: &Rc<RefCell<Log>>) -> Self {
        Logging { state: State::new(Quotas::default(), Planted::NONE), log: Rc::clone(log) }
    }
}

impl StateMachine for Logging {
    type Command = Command;
    type Answer = Outcome;
    type Query = TenantQuery;
    type View = Result<View, Rejection>;
    type WaitKey = WaitKey;

    fn apply(&mut self, index: u64, stamp: Stamp, command: &Command) -> Outcome {
        let outcome = self.state.apply(index, stamp, command);
        let mut log = self.log.borrow_mut();
        let (at, took_effect) = (log.now, self.state.effect(index) == index);
        let entry = || Entry { at, stamp, command: command.clone(), outcome: outcome.clone(), took_effect };
        log.entries.entry(index).or_insert_with(entry);
        outcome
    }

    fn effect(&self, index: u64) -> u64 {
        self.state.effect(index)
    }

    fn required_level(&self, command: &Command) -> Level {
        self.state.required_level(command)
    }

    fn read(&self, query: &TenantQuery) -> Self::View {
        self.state.read(query)
    }

    fn blocked_on(&self, command: &Command, outcome: &Outcome) -> Option<(WaitKey, Stamp)> {
        self.state.blocked_on(command, outcome)
    }

    fn turn(&self, command: &Command) -> Option<Turn<WaitKey>> {
        self.state.turn(command)
    }

    fn will_release(&self, command: &Command) -> Option<WaitKey> {
        self.state.will_release(command)
    }

    fn released_by(
        &self,
        command: &Command,
        outcome: &Outcome,
        waiting: &mut dyn Iterator<Item = &WaitKey>,
    ) -> Vec<WaitKey> {
        self.state.released_by(command, outcome, waiting)
    }

    fn set_level(&mut self, level: Level) {
        self.state.set_level(level);
    }

    fn snapshot(&self) -> Vec<u8> {
        self.state.snapshot()
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), RestoreError> {
        self.state.restore(snapshot)
    }
}
