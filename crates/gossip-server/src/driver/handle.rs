//! The interface through which tasks talk to consensus.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use gossip_common::memory::Reserved;
use gossip_core::consensus::{
    Change, ComparedState, Consistency, Decided, DigestInput, Member, Members, NodeId, Refusal, Status, Token,
    Unhealthy,
};
use gossip_core::coordination::answer::View;
use gossip_core::coordination::{Answer, Command, OpId, Rejection, RunId, State, TenantId, TenantQuery, Totals};
use gossip_core::level::Level;
use raft::eraftpb::Message;
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::{oneshot, watch};

use super::budget::{Budget, Permit};
use super::event_loop::{Event, Inspector};
use super::lane::Lane;
use super::turns::Turns;
use super::watchers::{Subscription, Watchers};
use crate::backup::Draft;
use crate::store::thread::Report;
use crate::store::{Snapshots, StoreError};

/// Why a request failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Failure {
    /// The state machine rejected the request, at this log position.
    #[error("{0}")]
    Rejected(Rejection, Decided),
    /// Consensus could not process the request. Includes the current leader, if known.
    #[error("{0}")]
    Refused(Refusal, Option<Member>),
}

/// A node's status.
#[derive(Clone, Debug)]
pub struct StatusPage {
    /// The Raft status.
    pub status: Status,
    /// The cluster's members.
    pub members: Members,
    /// Whether this node was removed.
    pub removed: bool,
    /// Whether this node's state differs from the majority's.
    pub quarantined: bool,
    /// The totals of the local state.
    pub totals: Totals,
    /// The highest cluster level that each member has announced.
    pub levels: BTreeMap<NodeId, Level>,
}

/// A peer's rejection, after which this node must stop.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerRejection {
    /// This node was removed while it was down.
    Removed(String),
    /// This node has lost its data, or its build does not support the cluster's level.
    Incompatible(String),
    /// This node's data folder was rolled back to an older copy.
    SetBack(String),
}

pub(super) type Reply<T> = oneshot::Sender<Result<T, Failure>>;

/// The result of a read.
#[derive(Debug)]
pub struct ReadAnswer {
    /// The data.
    pub view: View,
    /// The applied index at the time of the read.
    pub applied: u64,
    /// The lease clock at that index.
    pub lease_clock_ms: u64,
    /// The latest rise of the fence offset.
    pub offset_rise: u64,
    /// The memory reserved for the response.
    pub(crate) room: Reserved,
}

/// The retry delay for a request that exceeded the budget.
pub(crate) const RETRY_AFTER: Duration = Duration::from_millis(50);

/// A cloneable handle to the consensus task.
#[derive(Clone, Debug)]
pub struct Handle {
    /// Unbounded, because requests are limited by the budget and other events are few.
    events: UnboundedSender<Event>,
    budget: Budget,
    turns: Turns,
    tokens: Arc<AtomicU64>,
    published: Published,
    verdict: Arc<watch::Sender<Option<PeerRejection>>>,
}

/// The values that consensus publishes.
#[derive(Clone, Debug)]
pub(super) struct Published {
    pub(super) applied: watch::Receiver<u64>,
    pub(super) readiness: watch::Receiver<Result<(), Unhealthy>>,
    pub(super) members: watch::Receiver<Members>,
    pub(super) other_leader: watch::Receiver<Option<NodeId>>,
    pub(super) level: watch::Receiver<Level>,
    pub(super) watchers: Watchers,
}

/// Cancels a request if its caller stops waiting before the response.
struct CancelOnDrop<'a> {
    handle: &'a Handle,
    token: Token,
    answered: bool,
}

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        if !self.answered {
            self.handle.send(Event::Cancel(self.token));
        }
    }
}

impl Handle {
    pub(super) fn new(events: UnboundedSender<Event>, budget: Budget, published: Published) -> Self {
        let verdict = Arc::new(watch::channel(None).0);
        Handle { events, budget, turns: Turns::default(), tokens: Arc::new(AtomicU64::new(1)), published, verdict }
    }

    pub(super) fn send(&self, event: Event) {
        // If the consensus task has stopped, the process is exiting. Callers then see their response channel closed.
        let _ = self.events.send(event);
    }

    /// Sends an admitted request to the consensus task, and waits for the response and the lane's turn to send it.
    async fn request<T>(
        &self,
        lane: Lane,
        room: Option<Permit>,
        make_event: impl FnOnce(Token, Reply<T>, Permit) -> Event,
    ) -> Result<T, Failure> {
        lane.make_current();
        let Some(room) = room else {
            self.error_turn(lane).await;
            return Err(Failure::Refused(Refusal::Overloaded { retry_after: RETRY_AFTER }, None));
        };

        let token = Token(self.tokens.fetch_add(1, Ordering::Relaxed));
        let (reply, answer) = oneshot::channel();
        let mut cancel = CancelOnDrop { handle: self, token, answered: false };
        self.send(make_event(token, reply, room));
        let answer = answer.await;
        cancel.answered = true;

        // A closed channel means that the node is stopping, and the outcome is unknown.
        let answer = answer.unwrap_or(Err(Failure::Refused(Refusal::LeadershipLost, None)));
        self.turns.wait(lane, answer.is_err()).await;
        answer
    }

    /// Waits until the error of a request that did not reach consensus may be sent.
    pub(crate) async fn error_turn(&self, lane: Lane) {
        self.turns.wait(lane, true).await;
    }

    /// Applies a mutation. A request for a leased shard queues for up to `wait`.
    ///
    /// # Errors
    /// [`Failure`].
    pub async fn submit(&self, command: Command, wait: Duration) -> Result<(Answer, Decided), Failure> {
        let lane = Lane::of_command(&command);
        let room = self.budget.admit(lane, command.size(), !wait.is_zero());
        self.request(lane, room, |token, reply, room| Event::Submit { token, command, wait, reply, room }).await
    }

    /// Performs a read.
    ///
    /// # Errors
    /// [`Failure`].
    pub async fn query(&self, query: TenantQuery, consistency: Consistency) -> Result<ReadAnswer, Failure> {
        let lane = Lane::of_read(&query.tenant);
        let room = self.budget.admit_read(lane, query.query.page_bytes(), consistency);
        self.request(lane, room, |token, reply, room| Event::Query { token, query, consistency, reply, room }).await
    }

    /// Changes the membership or transfers leadership. Returns the affected node's id.
    ///
    /// # Errors
    /// [`Failure`].
    pub async fn change(&self, change: Change) -> Result<NodeId, Failure> {
        self.change_under(None, change).await
    }

    /// Like [`Handle::change`], with the caller's op id.
    ///
    /// # Errors
    /// [`Failure`].
    pub async fn change_under(&self, op_id: Option<OpId>, change: Change) -> Result<NodeId, Failure> {
        let room = self.budget.admit(Lane::CLUSTER, 0, false);
        self.request(Lane::CLUSTER, room, |token, reply, room| Event::Change { token, change, op_id, reply, room })
            .await
    }

    /// Takes a backup of the local state. `None` if consensus has stopped.
    pub async fn backup(&self) -> Option<Result<Draft, String>> {
        let (reply, answer) = oneshot::channel();
        self.send(Event::Backup(reply));
        answer.await.ok()
    }

    /// Copies the state once this node has applied entry `index`.
    /// `None` if consensus has stopped, or a later call replaced this one.
    pub async fn digest_input(&self, index: u64) -> Option<DigestInput> {
        let (reply, answer) = oneshot::channel();
        self.send(Event::Digest(index, reply));
        answer.await.ok()
    }

    /// Starts a comparison of all members' states, if this node leads.
    pub(crate) fn compare(&self) {
        self.send(Event::Compare);
    }

    /// This node's state for the newest comparison, if one has started since the last call.
    pub(crate) async fn compared_state(&self) -> Option<ComparedState> {
        let (reply, answer) = oneshot::channel();
        self.send(Event::ComparedState(reply));
        answer.await.ok().flatten()
    }

    /// Reports all nodes whose state differs from the majority's.
    pub(crate) fn quarantine(&self, nodes: BTreeSet<NodeId>) {
        self.send(Event::Quarantine(nodes));
    }

    /// Reports all members that cannot serve clients.
    pub(crate) fn report_unready(&self, nodes: BTreeSet<NodeId>) {
        self.send(Event::Unready(nodes));
    }

    /// Reserves memory for a response, even beyond the budget.
    pub(crate) fn answer(&self, bytes: usize) -> Reserved {
        self.budget.answer(Lane::current(), bytes)
    }

    /// The memory used by mutations and by reads in flight, including responses.
    pub fn held(&self) -> (u64, u64) {
        self.budget.used()
    }

    /// The node's status, or `None` if consensus has stopped.
    pub async fn status(&self) -> Option<StatusPage> {
        let (reply, answer) = oneshot::channel();
        self.send(Event::Status(reply));
        answer.await.ok()
    }

    /// Calls `read` on this node's state machine. Consensus is blocked meanwhile, so `read` must be quick.
    /// Returns `None` if consensus has stopped.
    pub async fn inspect<T: Send + 'static>(&self, read: impl FnOnce(&State) -> T + Send + 'static) -> Option<T> {
        let (reply, result) = oneshot::channel();
        self.send(Event::Inspect(Inspector(Box::new(move |state| drop(reply.send(read(state)))))));
        result.await.ok()
    }

    /// Recently removed nodes, sorted by id. An address may be empty.
    pub async fn removed_nodes(&self) -> Vec<Member> {
        let (reply, response) = oneshot::channel();
        self.send(Event::RemovedNodes(reply));
        response.await.unwrap_or_default()
    }

    /// Delivers a peer's message. Waits while too many are queued.
    pub async fn deliver(&self, message: Message) {
        let entries: usize = message.entries.iter().map(|entry| entry.data.len() + 64).sum();
        let bytes = 256 + entries + message.get_snapshot().data.len();
        if let Some(room) = self.budget.admit_peer(bytes).await {
            self.send(Event::Peer(Box::new(message), room));
        }
    }

    /// Reports that a peer is unreachable.
    pub fn unreachable(&self, node: NodeId) {
        self.send(Event::Unreachable(node));
    }

    /// Reports whether a snapshot for `node` was sent completely.
    pub fn snapshot_sent(&self, node: NodeId, arrived: bool) {
        self.send(Event::SnapshotSent(node, arrived));
    }

    /// Reports that another chunk of the snapshot for `node` was sent.
    pub fn snapshot_progressed(&self, node: NodeId) {
        self.send(Event::SnapshotProgressed(node));
    }

    /// Access to this node's stored snapshots. `None` if consensus has stopped.
    pub async fn snapshots(&self) -> Option<Snapshots> {
        let (reply, answer) = oneshot::channel();
        self.send(Event::Snapshots(reply));
        answer.await.ok()
    }

    /// Stops consensus, because the store cannot be read.
    pub fn store_failed(&self, error: StoreError) {
        self.send(Event::Stored(Report::Failed(error)));
    }

    /// Stops consensus.
    pub fn stop(&self) {
        self.send(Event::Stop);
    }

    /// Subscribes to the applied index.
    pub fn applied(&self) -> watch::Receiver<u64> {
        self.published.applied.clone()
    }

    /// Returns once this node has applied the entry at `index`, or consensus has stopped.
    pub(crate) async fn await_entry(&self, index: u64) {
        if *self.published.applied.borrow() < index {
            self.send(Event::AwaitEntry(index));
            let _ = self.applied().wait_for(|applied| *applied >= index).await;
        }
    }

    /// Subscribes to the changes of one run.
    pub fn changes(&self, tenant: TenantId, run: RunId) -> Subscription {
        self.published.watchers.subscribe((tenant, run))
    }

    /// Subscribes to the node's readiness, as far as consensus knows it.
    pub fn readiness(&self) -> watch::Receiver<Result<(), Unhealthy>> {
        self.published.readiness.clone()
    }

    /// Whether the node takes part in commits, and keeps up.
    pub fn is_ready(&self) -> bool {
        self.published.readiness.borrow().is_ok()
    }

    /// Subscribes to the member list. It is empty on a new node until its first snapshot.
    pub fn members(&self) -> watch::Receiver<Members> {
        self.published.members.clone()
    }

    /// The leader, unless it is unknown or is this node.
    pub fn other_leader(&self) -> watch::Receiver<Option<NodeId>> {
        self.published.other_leader.clone()
    }

    /// Subscribes to the cluster's level.
    pub fn level(&self) -> watch::Receiver<Level> {
        self.published.level.clone()
    }

    /// Reports the highest cluster level that another node accepts.
    pub fn report_level(&self, node: NodeId, level: Level) {
        self.send(Event::Level(node, level));
    }

    /// Reports that a peer has permanently rejected this node.
    pub fn report_rejection(&self, verdict: PeerRejection) {
        self.verdict.send_replace(Some(verdict));
    }

    /// Waits until a peer has permanently rejected this node.
    pub async fn rejected(&self) -> PeerRejection {
        let mut verdict = self.verdict.subscribe();
        // The sender lives as long as this handle.
        match verdict.wait_for(Option::is_some).await.ok().and_then(|verdict| verdict.clone()) {
            Some(verdict) => verdict,
            None => std::future::pending().await,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::Future;
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use gossip_core::coordination::Op;
    use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

    use super::super::budget::Unapplied;
    use super::*;

    const BUDGET: u32 = 1 << 20;

    fn handle() -> (Handle, UnboundedReceiver<Event>) {
        let (events, queue) = unbounded_channel();
        let published = Published {
            applied: watch::channel(0).1,
            readiness: watch::channel(Ok(())).1,
            other_leader: watch::channel(None).1,
            members: watch::channel(Members::default()).1,
            level: watch::channel(Level::default()).1,
            watchers: Watchers::default(),
        };
        (Handle::new(events, Budget::new(BUDGET), published), queue)
    }

    fn command(bytes: usize) -> Command {
        Command {
            tenant: TenantId::parse("tenant", "t").unwrap(),
            run: RunId::parse("run", "r").unwrap(),
            op_id: OpId(1),
            op: Op::CreateRun { metadata: vec![0; bytes] },
        }
    }

    fn poll<F: Future>(future: std::pin::Pin<&mut F>) -> Poll<F::Output> {
        future.poll(&mut Context::from_waker(Waker::noop()))
    }

    #[test]
    fn requests_in_flight_are_limited_in_bytes_and_rejected_definitely() {
        let (handle, mut queue) = handle();
        let half = BUDGET as usize / 2 - 1_000;
        let mut first = pin!(handle.submit(command(half), Duration::ZERO));
        let mut second = pin!(handle.submit(command(half), Duration::ZERO));
        let mut third = pin!(handle.submit(command(half), Duration::ZERO));
        assert!(poll(first.as_mut()).is_pending() && poll(second.as_mut()).is_pending());
        let Poll::Ready(Err(Failure::Refused(refusal, None))) = poll(third.as_mut()) else { panic!("it was admitted") };
        assert!(refusal.is_definite() && matches!(refusal, Refusal::Overloaded { .. }));
        // A small request still fits.
        assert!(poll(pin!(handle.change(Change::TransferLeader { to: None })).as_mut()).is_pending());
        // The memory stays reserved until the response, even after the request has left the queue.
        let Some(Event::Submit { reply, room, .. }) = queue.try_recv().ok() else { panic!("another event") };
        let mut fourth = pin!(handle.submit(command(half), Duration::ZERO));
        assert!(poll(fourth.as_mut()).is_ready());
        drop(room);
        let _ = reply.send(Err(Failure::Refused(Refusal::Stopping, None)));
        let mut fifth = pin!(handle.submit(command(half), Duration::ZERO));
        assert!(poll(fifth.as_mut()).is_pending());
    }

    #[test]
    fn waiters_are_limited_for_each_lane_and_are_not_in_flight() {
        let budget = Budget::new(64 << 20);
        let mut unapplied = Unapplied::default();
        let lane = Lane::of_command(&command(0));
        let wait = || {
            let mut permit = budget.admit(lane, 0, true)?;
            unapplied.submitted(&mut permit);
            unapplied = Unapplied::default();
            Some(permit)
        };
        let waiters: Vec<_> = std::iter::from_fn(wait).collect();
        assert_eq!(waiters.len(), 65_536);
        assert!(budget.admit(lane, 0, false).is_some() && budget.admit(Lane::of_rpc("other", ""), 0, true).is_some());
    }

    #[test]
    fn the_queue_length_is_limited() {
        let (handle, mut queue) = handle();
        let mut asked = Vec::new();
        for _ in 0..20_000 {
            let mut change = Box::pin(handle.change(Change::TransferLeader { to: None }));
            if poll(change.as_mut()).is_ready() {
                break;
            }
            asked.push(change);
        }
        assert!(asked.len() < 10_000, "{} requests are queued", asked.len());
        // Dequeuing one request frees one slot.
        assert!(matches!(queue.try_recv(), Ok(Event::Change { .. })));
        assert!(poll(pin!(handle.change(Change::TransferLeader { to: None })).as_mut()).is_pending());
    }
}
