//! The core's loop: a task beside the connections, on the same thread, so that no request pays for a switch.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_core::consensus::{
    Change, Consistency, Decided, Frozen, Member, Members, NodeId, Output, Persist, Refusal, Role, SnapshotRecord,
    Status, Ticket, Token,
};
use gossip_core::coordination::{Answer, Command, OpId, TenantQuery};
use gossip_core::level::Level;
use gossip_core::mutants::Planted;
use gossip_storage::Outbox;
use raft::eraftpb::Message;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

use super::budget::{Budget, Bytes, QueueSlot};
use super::disk::Disk;
use super::handle::{Failure, Handle, ReadAnswer, Reply, Seen, StatusPage};
use super::notices::Notices;
use super::{ServiceGroup, ServiceInput, ServiceOutput};
use crate::backup::Draft;
use crate::clock::Clock;
use crate::memory::Reserved;
use crate::store::thread::{Report, Writer};
use crate::store::{self, Snapshots, StoreError};

#[derive(Debug)]
pub(super) enum Event {
    Submit {
        token: Token,
        command: Command,
        wait: Duration,
        reply: Reply<(Answer, Decided)>,
        room: (QueueSlot, Reserved),
    },
    Query {
        token: Token,
        query: TenantQuery,
        consistency: Consistency,
        reply: Reply<ReadAnswer>,
        room: (QueueSlot, Reserved),
    },
    Change {
        token: Token,
        change: Change,
        op_id: Option<OpId>,
        reply: Reply<NodeId>,
        room: (QueueSlot, Reserved),
    },
    Cancel(Token),
    Status(oneshot::Sender<StatusPage>),
    Standing(oneshot::Sender<Option<u64>>),
    Backup(String, oneshot::Sender<Result<Draft, String>>),
    Snapshots(oneshot::Sender<Snapshots>),
    Peer(Box<Message>, #[expect(dead_code, reason = "released when dropped")] Bytes),
    Unreachable(NodeId),
    SnapshotSent(NodeId, bool),
    SnapshotProgressed(NodeId),
    Level(NodeId, Level),
    Stored(Report),
    Encoded(Result<Box<SnapshotRecord>, StoreError>),
    Stop,
}

/// Why the core ended.
#[derive(Debug)]
pub enum Stopped {
    /// It was asked to.
    Asked,
    /// The store failed.
    Store(StoreError),
    /// The group cannot go on.
    Group(String),
    /// Likewise, because the store lacks what it had.
    SetBack(String),
}

/// What the driver needs beside the group.
#[derive(Debug)]
pub struct Parts<F> {
    /// The node's store.
    pub storage: store::Disk,
    /// The node's clock.
    pub clock: Clock,
    /// The planted bug.
    pub planted: Planted,
    /// Bytes of mutations, and as many of reads, under way before a new one is refused.
    pub in_flight_bytes: u32,
    /// The limit on events that share one write and one message to each follower.
    pub batch: usize,
    /// Takes messages for other nodes, with the members as they stand. Must not block.
    pub send: F,
}

#[derive(Debug)]
enum Waiting {
    Answer(Reply<(Answer, Decided)>),
    Read(Reply<ReadAnswer>),
    Change(Reply<NodeId>),
}

/// The core.
#[derive(Debug)]
pub struct Driver<F> {
    group: ServiceGroup,
    clock: Clock,
    events: UnboundedReceiver<Event>,
    writer: Writer,
    snapshots: Snapshots,
    encoder: std::sync::mpsc::Sender<Frozen>,
    send: F,
    /// Who waits, with the bytes of the request.
    waiting: BTreeMap<Token, (Waiting, Reserved)>,
    outbox: Outbox<Box<Message>>,
    notices: Notices,
    batch: usize,
    writes: Vec<Persist>,
    disk: Disk,
    applied: watch::Sender<u64>,
    ready: watch::Sender<bool>,
    members: watch::Sender<Members>,
    level: watch::Sender<Level>,
    /// The leader that was logged last.
    logged_leader: Option<NodeId>,
    logged_term: u64,
}

impl<F: FnMut(Message, &[Member])> Driver<F> {
    /// Joins group, store, clock and transport. Nothing runs until [`Driver::run`].
    ///
    /// # Errors
    /// The system gives no thread for the store.
    pub fn new(group: ServiceGroup, parts: Parts<F>) -> std::io::Result<(Self, Handle)> {
        let (sender, events) = unbounded_channel();
        let (reports, encoded) = (sender.clone(), sender.clone());
        let snapshots = parts.storage.snapshots();
        let encoder =
            snapshots.clone().start(move |record| drop(encoded.send(Event::Encoded(record.map(Box::new)))))?;
        let writer = Writer::start(parts.storage, parts.planted, move |report| {
            // The core may have ended first: then nobody waits for this.
            let _ = reports.send(Event::Stored(report));
        })?;
        let (applied, applied_seen) = watch::channel(0);
        let (ready, ready_seen) = watch::channel(false);
        let (members, members_seen) = watch::channel(group.members().clone());
        let (level, level_seen) = watch::channel(group.level());
        let seen = Seen { applied: applied_seen, ready: ready_seen, members: members_seen, level: level_seen };
        let handle = Handle::new(sender, Budget::new(parts.in_flight_bytes), seen);
        let driver = Driver {
            group,
            clock: parts.clock,
            events,
            writer,
            snapshots,
            encoder,
            send: parts.send,
            waiting: BTreeMap::new(),
            outbox: Outbox::default(),
            notices: Notices::default(),
            batch: parts.batch,
            writes: Vec::new(),
            disk: Disk::default(),
            applied,
            ready,
            members,
            level,
            logged_leader: None,
            logged_term: 0,
        };
        Ok((driver, handle))
    }

    /// Runs until it is stopped or cannot go on.
    pub async fn run(mut self) -> Stopped {
        let mut inputs = Vec::new();
        // Outputs of the start itself.
        if let Some(stopped) = self.take_outputs() {
            return stopped;
        }
        loop {
            let patience = self.clock.until(self.group.deadline().min(self.notices.deadline()));
            match timeout(patience, self.events.recv()).await {
                Ok(Some(event)) => {
                    if let Some(stopped) = self.accept(event, &mut inputs) {
                        return stopped;
                    }
                }
                Ok(None) => return Stopped::Asked,
                Err(_) => {}
            }
            while inputs.len() < self.batch {
                let Ok(event) = self.events.try_recv() else { break };
                if let Some(stopped) = self.accept(event, &mut inputs) {
                    return stopped;
                }
            }
            let now = self.clock.now();
            #[cfg(feature = "mutants")]
            self.group.set_wall_clock(self.clock.wall_ms());
            if inputs.is_empty() {
                inputs.push(ServiceInput::Wake);
            }
            metrics::histogram!("gossip_core_batch_inputs").record(inputs.len() as f64);
            self.group.handle_all(now, inputs.drain(..));
            if let Some(stopped) = self.take_outputs() {
                return stopped;
            }
            while let Some(notice) = self.notices.due(now) {
                (self.send)(notice, &self.group.members().nodes);
            }
            self.publish();
        }
    }

    fn accept(&mut self, event: Event, inputs: &mut Vec<ServiceInput>) -> Option<Stopped> {
        match event {
            Event::Submit { token, command, wait, reply, room: (_, bytes) } => {
                self.waiting.insert(token, (Waiting::Answer(reply), bytes));
                inputs.push(ServiceInput::Submit { token, command, wait });
            }
            Event::Query { token, query, consistency, reply, room: (_, bytes) } => {
                self.waiting.insert(token, (Waiting::Read(reply), bytes));
                inputs.push(ServiceInput::Query { token, query, consistency });
            }
            Event::Change { token, change, op_id, reply, room: (_, bytes) } => {
                self.waiting.insert(token, (Waiting::Change(reply), bytes));
                inputs.push(ServiceInput::Change { token, change, op_id });
            }
            Event::Cancel(token) => {
                if self.waiting.remove(&token).is_some() {
                    inputs.push(ServiceInput::Cancel(token));
                }
            }
            Event::Status(reply) => {
                let members = self.group.members().clone();
                let removed = self.group.is_removed();
                let (machine, mut status) = (self.group.machine(), self.group.status());
                status.ready &= !self.disk.hangs();
                // Whoever asked may have gone.
                let totals = machine.totals();
                let levels = self.group.levels();
                let removed_nodes = self.group.removed_nodes();
                let _ = reply.send(StatusPage { status, members, removed, totals, levels, removed_nodes });
            }
            Event::Standing(reply) => drop(reply.send(self.group.machine().longest_standing())),
            Event::Backup(cluster, reply) => drop(reply.send(Draft::take(&cluster, &self.group))),
            Event::Snapshots(reply) => drop(reply.send(self.snapshots.clone())),
            Event::Peer(message, _) => inputs.push(ServiceInput::Message(message)),
            Event::Unreachable(node) => inputs.push(ServiceInput::Unreachable(node)),
            Event::SnapshotSent(node, arrived) => inputs.push(ServiceInput::SnapshotSent(node, arrived)),
            Event::SnapshotProgressed(node) => inputs.push(ServiceInput::SnapshotProgressed(node)),
            Event::Level(node, level) => inputs.push(ServiceInput::Level(node, level)),
            Event::Stored(Report::Durable(ticket)) => {
                let ticket = self.writer.settled(ticket);
                inputs.push(self.persisted(ticket));
            }
            Event::Encoded(Ok(record)) => inputs.push(ServiceInput::Encoded(record)),
            Event::Stored(Report::Failed(error)) | Event::Encoded(Err(error)) => return Some(Stopped::Store(error)),
            Event::Stop => return Some(Stopped::Asked),
        }
        None
    }

    /// Sends what waited for the writes that are durable now.
    fn persisted(&mut self, ticket: Ticket) -> ServiceInput {
        self.outbox.set_durable(ticket);
        self.disk.wrote(ticket);
        while let Some(message) = self.outbox.release() {
            (self.send)(*message, &self.group.members().nodes);
        }
        ServiceInput::Persisted(ticket)
    }

    fn take_outputs(&mut self) -> Option<Stopped> {
        while let Some(output) = self.group.poll() {
            match output {
                Output::Persist(write) => {
                    if let Some(snapshot) = write.snapshot.as_ref().filter(|_| !write.keeps_log) {
                        tracing::info!(index = snapshot.index, "loaded the leader's snapshot");
                    }
                    self.writes.push(*write);
                }
                // The thread ends only with this driver.
                Output::Encode(frozen) => drop(self.encoder.send(frozen)),
                Output::Send { message, after } => {
                    let Some(message) = self.outbox.admit(message, after) else { continue };
                    for message in self.notices.pass(self.clock.now(), *message) {
                        (self.send)(message, &self.group.members().nodes);
                    }
                }
                Output::BadMessage { from, problem } => {
                    tracing::warn!(node = from, %problem, "ignoring an invalid Raft message");
                }
                Output::Fatal(line) if self.group.has_lost_entries() => return Some(Stopped::SetBack(line)),
                Output::Fatal(line) => return Some(Stopped::Group(line)),
                output => self.answer(output),
            }
        }
        if let Some(last) = self.writes.last() {
            self.disk.begins(Ticket(last.ticket));
        }
        let ticket = self.writer.send(std::mem::take(&mut self.writes))?;
        let input = self.persisted(ticket);
        self.group.handle(self.clock.now(), input);
        self.take_outputs()
    }

    fn answer(&mut self, output: ServiceOutput) {
        // A request that was cancelled has nobody waiting any more; a reply whose caller has gone is dropped.
        match output {
            Output::Applied { token, place, answer } => {
                if let Some((Waiting::Answer(reply), _)) = self.waiting.remove(&token) {
                    let told = answer.map(|answer| (answer, place));
                    let _ = reply.send(told.map_err(|rejection| Failure::Rejected(rejection, place)));
                }
            }
            Output::Read { token, applied, view } => {
                if let Some((Waiting::Read(reply), room)) = self.waiting.remove(&token) {
                    let lease_clock_ms = self.group.machine().clock().0;
                    let read = view.map(|view| ReadAnswer { view, applied, lease_clock_ms, room });
                    let place = Decided { index: applied, effect: 0, stamp: lease_clock_ms };
                    let _ = reply.send(read.map_err(|rejection| Failure::Rejected(rejection, place)));
                }
            }
            Output::Changed { token, node } => {
                if let Some((Waiting::Change(reply), _)) = self.waiting.remove(&token) {
                    let _ = reply.send(Ok(node));
                }
            }
            Output::Refused { token, refusal } => self.refused(token, refusal),
            Output::Persist(_)
            | Output::Encode(_)
            | Output::Send { .. }
            | Output::BadMessage { .. }
            | Output::Fatal(_) => {
                unreachable!("taken before")
            }
        }
    }

    fn refused(&mut self, token: Token, refusal: Refusal) {
        let leader = match &refusal {
            Refusal::NotLeader { leader } => leader.or_else(|| self.group.leader()),
            _ => self.group.leader(),
        };
        let member = self.group.members().nodes.iter().find(|m| Some(m.id) == leader).cloned();
        let failure = Failure::Refused(refusal, member);
        match self.waiting.remove(&token) {
            Some((Waiting::Answer(reply), _)) => drop(reply.send(Err(failure))),
            Some((Waiting::Read(reply), _)) => drop(reply.send(Err(failure))),
            Some((Waiting::Change(reply), _)) => drop(reply.send(Err(failure))),
            None => {}
        }
    }

    /// One line for each change of the leader that this node knows.
    fn log_leader(&mut self, status: &Status) {
        let named = |id: NodeId| {
            let member = self.group.members().nodes.iter().find(|member| member.id == id);
            member.map_or_else(|| format!("node {id}"), |member| member.name.clone())
        };
        let term = status.term;
        match (self.logged_leader, status.leader) {
            (_, Some(leader)) if leader == status.id => tracing::info!("leads in term {term}"),
            (_, Some(leader)) => tracing::info!("follows {} in term {term}", named(leader)),
            (Some(lost), None) if lost == status.id => {
                let cause = if term > self.logged_term {
                    "another node started an election"
                } else if self.group.is_removed() {
                    "this node was removed"
                } else {
                    "no majority responded within the election timeout"
                };
                tracing::warn!("no longer the leader: {cause}");
            }
            (Some(lost), None) => tracing::warn!("lost the leader {}", named(lost)),
            (None, None) => {}
        }
        (self.logged_leader, self.logged_term) = (status.leader, term);
    }

    /// Tells the async world what has moved.
    fn publish(&mut self) {
        let mut status = self.group.status();
        status.ready &= !self.disk.look();
        self.applied.send_if_modified(|seen| std::mem::replace(seen, status.applied) != status.applied);
        self.ready.send_if_modified(|seen| std::mem::replace(seen, status.ready) != status.ready);
        if *self.members.borrow() != *self.group.members() {
            self.members.send_replace(self.group.members().clone());
        }
        if self.level.send_if_modified(|seen| std::mem::replace(seen, status.level) != status.level) {
            tracing::info!(level = status.level.0, "the cluster's level was raised");
        }
        let leads = status.role == Role::Leader;
        if status.leader != self.logged_leader {
            self.log_leader(&status);
        }
        metrics::gauge!("gossip_level").set(f64::from(status.level.0));
        metrics::gauge!("gossip_raft_term").set(status.term as f64);
        metrics::gauge!("gossip_raft_commit_index").set(status.commit as f64);
        metrics::gauge!("gossip_raft_applied_index").set(status.applied as f64);
        metrics::gauge!("gossip_raft_is_leader").set(f64::from(u8::from(leads)));
        metrics::gauge!("gossip_requests_in_flight").set(status.in_flight as f64);
        metrics::gauge!("gossip_waiters").set(status.waiters as f64);
    }
}
