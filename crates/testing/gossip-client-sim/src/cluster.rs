//! Three nodes of the real core. They exchange their messages in memory, and their disks are instant and never fail.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::mem::take;
use std::rc::Rc;

use gossip_core::consensus::{
    Change, Config, Consistency, Decided, Group, Input, Member, Members, Output, Persist, Recovered, Refusal, Role,
    StateMachine, Ticket, Token,
};
use gossip_core::coordination::{Answer, TenantQuery, View};
use gossip_core::level::Level;
use gossip_core::mutants::Planted;
use gossip_core::time::Time;
use gossip_proto::errors::ErrorDetail;
use gossip_proto::v1;
use tonic::Status;

use crate::adapter::{Changes, Job, Reply, Route};
use crate::environment::{Millis, NODES, duration, node_address, node_name, within};
use crate::log::{Attempt, Log, Logging};
use crate::wire;

/// As in the server, a watch fails once its node has not been ready for this long.
const UNREADY_TIMEOUT: Millis = 1_000;

#[derive(Default)]
struct Node {
    /// `None` while the node is down.
    group: Option<Group<Logging>>,
    disk: Recovered,
    inputs: Vec<Input<Logging>>,
    replies: BTreeMap<Token, Reply>,
    watches: BTreeMap<Token, Watch>,
}

struct Watch {
    query: TenantQuery,
    changes: Changes,
    /// The last change that was sent. The first one comes from a linearizable read.
    sent: Option<u64>,
    last_ready: Millis,
}

#[derive(Default)]
pub(crate) struct Cluster {
    nodes: [Node; NODES],
    pub(crate) log: Rc<RefCell<Log>>,
    /// This node takes no steps.
    pub(crate) paused: Option<usize>,
    /// This node's Raft messages are lost, in both directions.
    pub(crate) isolated: Option<usize>,
    /// How long responses to mutations are held back.
    pub(crate) response_delay: Millis,
    delayed: Vec<(Millis, Reply, Result<(Answer, Decided), Status>)>,
    tokens: u64,
    now: Millis,
}

fn raft_id(node: usize) -> u64 {
    node as u64 + 1
}

fn node_of(raft_id: u64) -> usize {
    raft_id as usize - 1
}

impl Cluster {
    pub(crate) fn new() -> Self {
        let mut cluster = Cluster::default();
        let member = |n| Member { id: raft_id(n), name: node_name(n), address: node_address(n), voter: true };
        let members = Members { nodes: (0..NODES).map(member).collect(), next_id: raft_id(NODES) };
        for node in 0..NODES {
            cluster.nodes[node].disk.snapshot = Some(Group::bootstrap_record(&members, &Logging::new(&cluster.log)));
            cluster.start(node);
        }
        cluster
    }

    pub(crate) fn start(&mut self, at: usize) {
        let config = Config { seed: within(0, u64::MAX), ..Config::default() };
        let (node, now) = (&mut self.nodes[at], Time::from_millis(self.now));
        let group = Group::new(raft_id(at), config, node.disk.clone(), Logging::new(&self.log), Planted::NONE, now);
        node.group = Some(group.expect("the disk is intact"));
        node.inputs = (0..NODES).map(|other| Input::Level(raft_id(other), Level::NEWEST)).collect();
    }

    pub(crate) fn kill(&mut self, node: usize) {
        self.nodes[node] = Node { disk: take(&mut self.nodes[node].disk), ..Node::default() };
    }

    pub(crate) fn transfer_leadership(&mut self, from: usize) {
        let token = self.token();
        self.nodes[from].inputs.push(Input::Change { token, change: Change::TransferLeader { to: None }, op_id: None });
    }

    /// Whether the node runs and can reach the others.
    pub(crate) fn is_healthy(&self, node: usize) -> bool {
        self.nodes[node].group.is_some() && self.paused != Some(node) && self.isolated != Some(node)
    }

    /// The leader, if it can commit.
    pub(crate) fn leader(&self) -> Option<usize> {
        let healthy = (0..NODES).filter(|node| self.is_healthy(*node));
        let statuses = healthy.filter_map(|node| Some(self.nodes[node].group.as_ref()?.status()));
        let newest = statuses.max_by_key(|status| (status.term, status.role == Role::Leader))?;
        (newest.role == Role::Leader && newest.ready).then(|| node_of(newest.id))
    }

    fn token(&mut self) -> Token {
        self.tokens += 1;
        Token(self.tokens)
    }

    fn known_leader(&self, at: usize) -> Option<usize> {
        self.nodes[at].group.as_ref()?.leader().map(node_of).filter(|leader| *leader != at)
    }

    pub(crate) fn accept(&mut self, at: usize, job: Job) {
        let token = self.token();
        match job {
            Job::Mutate { command, wait, route, reply } => {
                let (mut log, op_id) = (self.log.borrow_mut(), command.op_id.0);
                log.received.entry(op_id).or_insert((self.now, command.clone()));
                log.attempts.insert(token, Attempt { op_id, at: self.now, rejected_at: None });
                let forwards = |to: &usize| route == Route::Forwarded && self.is_healthy(at) && self.is_healthy(*to);
                let to = self.known_leader(at).filter(forwards).unwrap_or(at);
                self.nodes[to].inputs.push(Input::Submit { token, command, wait: duration(wait) });
                self.nodes[to].replies.insert(token, reply);
            }
            Job::Watch { query, changes } => {
                let (node, consistency) = (&mut self.nodes[at], Consistency::Linearizable);
                node.inputs.push(Input::Query { token, query: query.clone(), consistency });
                node.watches.insert(token, Watch { query, changes, sent: None, last_ready: self.now });
            }
        }
    }

    /// Lets each node handle its inputs. Its messages arrive in the next step.
    pub(crate) fn step(&mut self, now: Millis) {
        self.now = now;
        self.log.borrow_mut().now = now;
        let mut messages = Vec::new();
        for at in 0..NODES {
            if self.paused == Some(at) {
                continue;
            }
            let Node { inputs, replies, .. } = &mut self.nodes[at];
            replies.retain(|token, reply| {
                let is_cancelled = reply.is_closed();
                inputs.extend(is_cancelled.then_some(Input::Cancel(*token)));
                !is_cancelled
            });
            for output in self.nodes[at].run(Time::from_millis(now)) {
                match output {
                    Output::Send { message, .. } => messages.push(message),
                    other => self.respond(at, other),
                }
            }
            self.update_watches(at);
        }
        for message in messages {
            let (from, to) = (node_of(message.from), node_of(message.to));
            if self.isolated.is_none_or(|node| node != from && node != to) {
                self.nodes[to].inputs.push(Input::Message(message));
            }
        }
        for (_, reply, response) in self.delayed.extract_if(.., |(due, ..)| *due <= now) {
            let _ = reply.send(response);
        }
    }

    fn respond(&mut self, at: usize, output: Output<Logging>) {
        let leader = self.known_leader(at);
        let node = &mut self.nodes[at];
        let (token, response) = match output {
            Output::Applied { token, place, answer } => {
                (token, answer.map(|answer| (answer, place)).map_err(|why| wire::rejected(&why, Some(place))))
            }
            Output::Refused { token, refusal } => (token, Err(wire::refused(&refusal, leader))),
            Output::Read { token, .. } => {
                node.watches.entry(token).and_modify(|watch| watch.sent = Some(0));
                return;
            }
            Output::Changed { .. } => return,
            other => panic!("{} reported {other:?}", node_name(at)),
        };
        if let Some(reply) = node.replies.remove(&token) {
            let due = self.now + self.response_delay;
            if response.as_ref().is_err_and(|status| ErrorDetail::from_status(status).definite) {
                self.log.borrow_mut().attempts.entry(token).and_modify(|attempt| attempt.rejected_at = Some(due));
            }
            self.delayed.push((due, reply, response));
        } else if let (Some(watch), Err(status)) = (node.watches.remove(&token), response) {
            let _ = watch.changes.send(Err(status));
        }
    }

    fn update_watches(&mut self, at: usize) {
        let Node { group: Some(group), watches, .. } = &mut self.nodes[at] else { return };
        let status = group.status();
        watches.retain(|_, watch| {
            if status.ready {
                watch.last_ready = self.now;
            } else if self.now - watch.last_ready > UNREADY_TIMEOUT {
                let _ = watch.changes.send(Err(wire::refused(&Refusal::ReadUnconfirmed, None)));
                return false;
            }
            let Some(sent) = watch.sent else { return true };
            let Ok(View::Run(run)) = group.machine().read(&watch.query) else { panic!("a watched run is missing") };
            let has_ended = run.status.is_terminal();
            if run.changed_at != sent {
                watch.sent = Some(run.changed_at);
                let read =
                    v1::ReadInfo { applied_index: status.applied, stale: sent > 0, lease_clock_ms: status.stamp };
                let _ = watch.changes.send(Ok(v1::WatchRunResponse { run: Some(wire::run(run)), read: Some(read) }));
            }
            !has_ended && !watch.changes.is_closed()
        });
    }
}

impl Node {
    /// Handles the inputs and the writes that they cause, and returns the other outputs.
    fn run(&mut self, now: Time) -> Vec<Output<Logging>> {
        let mut outputs = Vec::new();
        let Some(group) = &mut self.group else { return outputs };
        if group.deadline() <= now {
            self.inputs.push(Input::Wake);
        }
        while !self.inputs.is_empty() {
            group.handle_all(now, take(&mut self.inputs));
            while let Some(output) = group.poll() {
                match output {
                    Output::Persist(persist) => {
                        self.inputs.push(Input::Persisted(Ticket(persist.ticket)));
                        write(&mut self.disk, *persist);
                    }
                    other => outputs.push(other),
                }
            }
        }
        outputs
    }
}

fn write(disk: &mut Recovered, persist: Persist) {
    if let Some(state) = persist.hard_state {
        disk.hard_state = state;
    }
    if let Some(snapshot) = persist.snapshot {
        disk.entries.retain(|entry| persist.keeps_log && entry.index > snapshot.index);
        disk.snapshot = Some(snapshot);
    }
    if let Some(first) = persist.entries.first() {
        disk.entries.truncate(disk.entries.partition_point(|entry| entry.index < first.index));
    }
    disk.entries.extend(persist.entries);
}
