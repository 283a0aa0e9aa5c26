//! The only module that holds a raft-rs node, and so the only one that can change its internal state.
//!
//! raft-rs makes no promises about that state. Its version is therefore pinned, and the tests check each assumption.

#[cfg(test)]
mod tests;

use raft::eraftpb::{ConfChange, ConfState, Message, MessageType};
use raft::{Progress, ProgressState, RaftLog, RawNode, Ready, SnapshotStatus, StateRole};

use super::ids::NodeId;
use super::log::Log;

pub(super) struct Raft(RawNode<Log>);

/// Changes of the internal state.
impl Raft {
    /// Replaces the random timeout, in ticks. Raft draws a new one whenever its term or role changes.
    pub(super) fn set_election_timeout(&mut self, ticks: usize) {
        self.0.raft.set_randomized_election_timeout(ticks);
    }

    /// Sets the election timer back to `ticks`, if it is beyond that.
    pub(super) fn limit_election_timer(&mut self, ticks: usize) {
        self.0.raft.election_elapsed = self.0.raft.election_elapsed.min(ticks);
    }

    /// A leader's tick that counts for its heartbeats, but not for its quorum check or a transfer.
    pub(super) fn tick_heartbeat_timer(&mut self) {
        let elapsed = std::mem::take(&mut self.0.raft.election_elapsed);
        self.0.tick();
        self.0.raft.election_elapsed = elapsed;
    }

    /// Starts an election as the target of a transfer does: without a pre-vote, and regardless of the current leader.
    pub(super) fn force_election(&mut self) {
        let request = Message { msg_type: MessageType::MsgTimeoutNow, to: self.0.raft.id, ..Message::default() };
        self.0.step(request).expect("raft accepts this message in every role");
    }

    /// Becomes a follower without a leader. The term and the vote are kept.
    pub(super) fn become_follower(&mut self) {
        self.0.raft.become_follower(self.term(), raft::INVALID_ID);
    }

    /// Leads the current term again. This process must have led it before.
    pub(super) fn resume_leadership(&mut self) {
        self.0.raft.state = StateRole::Candidate;
        self.0.raft.become_leader();
        self.0.raft.bcast_append();
    }

    /// Handles a vote request even while this node hears from a leader.
    pub(super) fn step_without_lease(&mut self, request: Message) -> raft::Result<()> {
        let check_quorum = std::mem::take(&mut self.0.raft.check_quorum);
        let result = self.0.step(request);
        self.0.raft.check_quorum = check_quorum;
        result
    }

    /// Handles a heartbeat response of the current term, but sends its follower no entries.
    pub(super) fn step_without_append(&mut self, response: Message) -> raft::Result<()> {
        let from = response.from;
        let Some(progress) = self.0.raft.mut_prs().get_mut(from) else { return self.0.step(response) };
        // In this state, raft neither sends to the follower nor widens its window.
        let state = std::mem::replace(&mut progress.state, ProgressState::Snapshot);
        let result = self.0.step(response);
        self.0.raft.mut_prs().get_mut(from).expect("a response does not change the members").state = state;
        result
    }

    /// Handles an append response of the current term. Raft alone would ignore the success of a probe without entries.
    pub(super) fn step_append_response(&mut self, response: Message) -> raft::Result<()> {
        let from = response.from;
        if let Some(progress) = self.0.raft.mut_prs().get_mut(from)
            && progress.state == ProgressState::Probe
            && !response.reject
            && response.index == progress.matched
            && response.index + 1 == progress.next_idx
        {
            progress.become_replicate();
            self.0.raft.send_append(from);
        }
        self.0.step(response)
    }
}

/// Reads of the internal state.
impl Raft {
    pub(super) fn term(&self) -> u64 {
        self.0.raft.term
    }

    pub(super) fn role(&self) -> StateRole {
        self.0.raft.state
    }

    pub(super) fn leader(&self) -> Option<NodeId> {
        Some(self.0.raft.leader_id).filter(|id| *id != raft::INVALID_ID)
    }

    /// Unlike [`Self::store`], this includes the entries that no `Ready` has returned yet.
    pub(super) fn log(&self) -> &RaftLog<Log> {
        &self.0.raft.raft_log
    }

    pub(super) fn progress(&self, id: NodeId) -> Option<&Progress> {
        self.0.raft.prs().get(id)
    }

    pub(super) fn is_transferring(&self) -> bool {
        self.0.raft.lead_transferee.is_some()
    }

    pub(super) fn transferee(&self) -> Option<NodeId> {
        self.0.raft.lead_transferee
    }

    /// The ticks since a leader's last heartbeat.
    pub(super) fn heartbeat_elapsed(&self) -> usize {
        self.0.raft.heartbeat_elapsed()
    }

    pub(super) fn has_pending_conf(&self) -> bool {
        self.0.raft.has_pending_conf()
    }

    /// Whether this rejection predates the follower's last acknowledgement. While probing, raft would rewind past the
    /// acknowledged entries, and might send a snapshot that the follower does not need (tikv/raft-rs#555).
    pub(super) fn is_stale_rejection(&self, message: &Message) -> bool {
        let rejects =
            message.get_msg_type() == MessageType::MsgAppendResponse && message.reject && message.term == self.term();
        let progress = self.progress(message.from).filter(|progress| progress.state == ProgressState::Probe);
        rejects && progress.is_some_and(|progress| message.reject_hint < progress.matched)
    }
}

/// The documented interface of [`RawNode`].
impl Raft {
    pub(super) fn new(config: &raft::Config, log: Log) -> raft::Result<Self> {
        RawNode::new(config, log, &slog::Logger::root(slog::Discard, slog::o!())).map(Raft)
    }

    pub(super) fn propose_conf_change(&mut self, change: ConfChange) -> raft::Result<()> {
        self.0.propose_conf_change(Vec::new(), change)
    }

    pub(super) fn step(&mut self, message: Message) -> raft::Result<()> {
        self.0.step(message)
    }

    pub(super) fn tick(&mut self) -> bool {
        self.0.tick()
    }

    pub(super) fn propose(&mut self, context: Vec<u8>, data: Vec<u8>) -> raft::Result<()> {
        self.0.propose(context, data)
    }

    pub(super) fn apply_conf_change(&mut self, change: &ConfChange) -> raft::Result<ConfState> {
        self.0.apply_conf_change(change)
    }

    pub(super) fn read_index(&mut self, context: Vec<u8>) {
        self.0.read_index(context);
    }

    pub(super) fn transfer_leader(&mut self, to: NodeId) {
        self.0.transfer_leader(to);
    }

    pub(super) fn report_unreachable(&mut self, id: NodeId) {
        self.0.report_unreachable(id);
    }

    pub(super) fn report_snapshot(&mut self, id: NodeId, status: SnapshotStatus) {
        self.0.report_snapshot(id, status);
    }

    pub(super) fn has_ready(&self) -> bool {
        self.0.has_ready()
    }

    pub(super) fn ready(&mut self) -> Ready {
        self.0.ready()
    }

    pub(super) fn advance_append_async(&mut self, ready: Ready) {
        self.0.advance_append_async(ready);
    }

    pub(super) fn on_persist_ready(&mut self, number: u64) {
        self.0.on_persist_ready(number);
    }

    pub(super) fn advance_apply_to(&mut self, applied: u64) {
        self.0.advance_apply_to(applied);
    }

    pub(super) fn store(&self) -> &Log {
        self.0.store()
    }

    pub(super) fn mut_store(&mut self) -> &mut Log {
        self.0.mut_store()
    }
}
