//! Finds the kinds of call that never succeed in a sweep. A service could otherwise pass by failing its calls.

use std::collections::{BTreeMap, BTreeSet};

use gossip_check::history::{Op, OpType};

/// A kind of call must succeed once if this many seeds have sent it.
const MANY_SEEDS: u64 = 20;

/// The kinds of call in the histories of a sweep.
#[derive(Clone, Debug, Default)]
pub struct CallKinds {
    /// The number of seeds that sent each kind.
    sent: BTreeMap<String, u64>,
    successful: BTreeSet<String>,
}

impl CallKinds {
    /// Adds the history of one seed.
    pub fn add(&mut self, history: &[Op]) {
        for kind in kinds(history, OpType::Invoke) {
            *self.sent.entry(kind.to_owned()).or_default() += 1;
        }
        self.successful.extend(kinds(history, OpType::Ok).into_iter().map(str::to_owned));
    }

    /// The kinds that many seeds have sent, always without success.
    pub fn never_successful(&self) -> Vec<&str> {
        let frequent = self.sent.iter().filter(|(_, seeds)| **seeds >= MANY_SEEDS);
        frequent.map(|(kind, _)| kind.as_str()).filter(|kind| !self.successful.contains(*kind)).collect()
    }
}

fn kinds(history: &[Op], of_type: OpType) -> BTreeSet<&str> {
    history.iter().filter(|op| op.typ == of_type).map(|op| op.f.as_str()).collect()
}
