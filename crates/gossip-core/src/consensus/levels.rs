//! Tracks the cluster level (format version) that each member supports, and raises the level when all support a higher
//! one. See [`crate::level`].

use std::collections::BTreeMap;

use super::codec::encode_raise;
use super::group::Group;
use super::ids::NodeId;
use super::machine::StateMachine;
use super::rules;
use crate::ids::OpId;
use crate::level::Level;

/// The current cluster level, and the cluster levels that the members support.
#[derive(Default)]
pub(super) struct Levels {
    /// The cluster level, as of the last applied entry.
    pub(super) current: Level,
    /// The highest cluster level that each other node has announced.
    announced: BTreeMap<NodeId, Level>,
    /// The index of the entry that this leader proposed to raise the cluster level, or 0 if there is none.
    raising: u64,
    /// See [`Group::recognize_replacements`].
    replacement_op: Option<Box<dyn Fn(NodeId) -> OpId + Send>>,
}

impl<M: StateMachine> Group<M> {
    /// The cluster level (format version), as of the last entry that this node applied.
    pub fn level(&self) -> Level {
        self.levels.current
    }

    /// The highest cluster level that each member has announced to this node.
    pub fn levels(&self) -> BTreeMap<NodeId, Level> {
        let members = self.members.nodes.iter().map(|member| member.id);
        members.filter_map(|id| Some((id, self.announced_level(id)?))).collect()
    }

    /// `op_id` returns the op id with which a node is removed if it is about to be added again. The level does not rise
    /// between the two changes, because that node may be the one that holds it.
    pub fn recognize_replacements(&mut self, op_id: impl Fn(NodeId) -> OpId + Send + 'static) {
        self.levels.replacement_op = Some(Box::new(op_id));
    }

    fn is_replacing(&self) -> bool {
        let Some(replacement_op) = &self.levels.replacement_op else { return false };
        self.history.last().is_some_and(|(op_id, node)| op_id == replacement_op(node))
    }

    fn announced_level(&self, id: NodeId) -> Option<Level> {
        if id == self.id { Some(self.config.raise_to) } else { self.levels.announced.get(&id).copied() }
    }

    /// Records the highest cluster level that another node supports.
    pub(super) fn record_level(&mut self, node: NodeId, level: Level) {
        self.levels.announced.insert(node, level);
    }

    pub(super) fn forget_level(&mut self, node: NodeId) {
        self.levels.announced.remove(&node);
    }

    pub(super) fn levels_step_down(&mut self) {
        self.levels.raising = 0;
    }

    /// On the leader, raises the cluster level once all members, including learners,
    /// are reachable and support a higher one.
    pub(super) fn raise_level(&mut self) {
        let done = self.levels.current >= self.config.raise_to;
        if done || self.clock.is_none() || self.levels.raising > self.applied {
            return;
        }
        let agreed = |id| self.announced_level(id).filter(|_| self.is_responsive(id)).unwrap_or_default();
        let agreed = self.members.nodes.iter().map(|member| agreed(member.id)).min().unwrap_or_default();
        let next = rules::next_level(agreed, self.config.raise_to, self.planted);
        if next <= self.levels.current || self.is_replacing() {
            return;
        }
        // The proposal fails during a leadership transfer, or with too many uncommitted entries. It is retried later.
        if self.raft.propose(Vec::new(), encode_raise(next)).is_ok() {
            self.levels.raising = self.raft.log().last_index();
        }
        self.reset_election_timeout();
    }

    pub(super) fn set_level(&mut self, level: Level) {
        self.levels.current = level;
        self.machine.set_level(level);
    }
}
