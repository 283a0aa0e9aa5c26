//! Tracks the levels that members support, and raises the cluster's level. See [`crate::level`].

use std::collections::BTreeMap;

use super::api::NodeId;
use super::codec::encode_raise;
use super::group::Group;
use super::machine::StateMachine;
use super::rules;
use crate::level::Level;

/// What this node knows of levels.
#[derive(Debug, Default)]
pub(super) struct Levels {
    /// Of the cluster, as far as this node has applied.
    pub(super) current: Level,
    /// The highest level that each other node has announced.
    told: BTreeMap<NodeId, Level>,
    /// The entry by which this leader raises the level; 0: none since it leads.
    raising: u64,
}

impl<M: StateMachine> Group<M> {
    /// The cluster's level as this node has applied it.
    pub fn level(&self) -> Level {
        self.levels.current
    }

    /// The highest level that each member has announced to this node.
    pub fn levels(&self) -> BTreeMap<NodeId, Level> {
        let members = self.members.nodes.iter().map(|member| member.id);
        members.filter_map(|id| Some((id, self.told_by(id)?))).collect()
    }

    fn told_by(&self, id: NodeId) -> Option<Level> {
        if id == self.id { Some(self.config.raise_to) } else { self.levels.told.get(&id).copied() }
    }

    /// Another node has announced the highest level that it supports.
    pub(super) fn hear_level(&mut self, node: NodeId, level: Level) {
        self.levels.told.insert(node, level);
    }

    pub(super) fn forget_level(&mut self, node: NodeId) {
        self.levels.told.remove(&node);
    }

    pub(super) fn levels_step_down(&mut self) {
        self.levels.raising = 0;
    }

    /// On the leader, raises the level once all members, including learners, are reachable and support a higher one.
    pub(super) fn tend_level(&mut self) {
        let done = self.levels.current >= self.config.raise_to;
        if done || self.clock.is_none() || self.levels.raising > self.applied {
            return;
        }
        let agreed = |id| self.told_by(id).filter(|_| self.answers(id)).unwrap_or_default();
        let agreed = self.members.nodes.iter().map(|member| agreed(member.id)).min().unwrap_or_default();
        let next = rules::next_level(agreed, self.config.raise_to, self.planted);
        if next <= self.levels.current {
            return;
        }
        // This fails during a transfer, or with too many uncommitted entries. It is retried.
        if self.raft.propose(Vec::new(), encode_raise(next)).is_ok() {
            self.levels.raising = self.raft.raft.raft_log.last_index();
        }
        self.jitter();
    }

    pub(super) fn set_level(&mut self, level: Level) {
        self.levels.current = level;
        self.machine.set_level(level);
    }
}
