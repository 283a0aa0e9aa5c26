//! Runs `gossip_worker::node::run` on each simulated machine.

use std::cell::RefCell;
use std::collections::{BTreeMap, HashSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures::future::BoxFuture;
use gossip_client::OpId;
use gossip_core::consensus::{Persist, Recovered};
use gossip_core::coordination::{Command, Stamp};
use gossip_storage::backend::Backend;
use gossip_testkit::disk::SimFs;
use gossip_testkit::durable::Durable;
use gossip_testkit::schedule::node_name;
use gossip_tls::tcp::{Pending, TcpStream};
use gossip_worker::config::Settings;
use gossip_worker::{Listener, Machine};
use raft::eraftpb::{EntryType, Message};
use tokio::sync::Notify;
use tokio::task;
use tonic::Status;
use tonic::transport::Uri;
use turmoil::Sim;

use super::findings::{Finding, violation};
use super::hosts::{self, Host};
use super::random::{bits, pick, within};
use super::rules::{Exemption, Rule};
use super::stress::Stress;
use super::time::{Millis, NodeClock, is_paused, now, sleep, wait_for};
use super::{log, rare, recovery, sockets};

pub(crate) const FIRST_PORT: u16 = 7000;
pub(crate) const FILE_LIMIT: usize = 192;
/// A sync with this delay hangs until its fault ends.
pub(crate) const HUNG_SYNC: Millis = 10_000;
const AMPLE_SPACE: u64 = 10 << 30;
/// Too little for new data, but enough for the log and for snapshots.
const LOW_SPACE: u64 = 50 << 20;
const LONGEST_USUAL_SYNC: Millis = 6;

thread_local! {
    static NODES: RefCell<Vec<Node>> = RefCell::default();
}

/// A machine's part in the cluster, as the operator knows it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Membership {
    Member,
    Leaving,
    /// It was removed, and will be added again.
    Removed,
    /// It has lost its disk, and `gossipctl replace` has not begun.
    Lost,
    Replacing,
    #[default]
    Spare,
    /// It runs on the folder of a removed node, or of an earlier cluster.
    Old,
    /// It is the only node of a second cluster.
    Foreign,
}

impl Membership {
    /// Whether the node counts for the size of a majority. One that is being removed or replaced still does.
    pub(crate) fn counts(self) -> bool {
        !matches!(self, Membership::Spare | Membership::Old | Membership::Foreign)
    }
}

/// The machines in `--peers` and in `--join`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Flags {
    pub(crate) founders: Vec<usize>,
    pub(crate) seeds: Vec<usize>,
}

#[derive(Debug, Default)]
pub(crate) struct Node {
    pub(crate) disk: SimFs,
    durable: Durable,
    pub(crate) port: u16,
    pub(crate) flags: Flags,
    pub(crate) membership: Membership,
    /// Its last process has exited because the node was removed.
    pub(crate) has_left: bool,
    /// The op id of its removal or addition, until that has succeeded.
    pub(crate) pending_change: Option<OpId>,
    pub(crate) process: Option<Process>,
    pub(crate) sync_delay: Millis,
    /// When the last delayed sync ends, and its delay.
    slow_sync: (Millis, Millis),
    pub(crate) is_low_on_space: bool,
    is_full: bool,
    /// The tasks that stand for threads with a low priority.
    background_tasks: HashSet<task::Id>,
    /// The process was started or stopped, and turmoil has not yet followed.
    has_changed: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Process {
    id: u64,
    /// A fault may make it log errors and exit.
    may_fail: bool,
    is_terminated: bool,
    pub(crate) signal: Arc<Notify>,
    /// The bits of each gauge, by its name and labels.
    pub(crate) gauges: BTreeMap<String, Arc<AtomicU64>>,
}

impl Node {
    pub(crate) fn is_member(&self) -> bool {
        self.membership == Membership::Member
    }

    /// Whether it must neither serve nor lead.
    pub(super) fn is_outside(&self) -> bool {
        matches!(self.membership, Membership::Lost | Membership::Old)
    }

    /// Changes its port, unless it has yet to join. The cluster admits a node only at the address that was added.
    pub(crate) fn move_if_joined(&mut self) {
        if self.durable.has_entries() {
            self.port += 1;
        }
    }

    pub(crate) fn set_low_on_space(&mut self, is_low: bool) {
        self.is_low_on_space = is_low;
        self.set_full(self.is_full);
    }

    pub(crate) fn set_full(&mut self, is_full: bool) {
        self.is_full = is_full;
        let usual = if self.is_low_on_space { LOW_SPACE } else { AMPLE_SPACE };
        self.disk.set_free_bytes(if is_full { 0 } else { usual });
    }

    pub(crate) fn replace_disk(&mut self) {
        self.disk = SimFs::seeded(bits() as u32);
        self.durable = Durable::default();
        self.set_low_on_space(self.is_low_on_space);
    }

    pub(crate) fn start(&mut self) {
        let may_fail = self.is_outside() || self.membership == Membership::Replacing;
        self.process = Some(Process { id: (now() + 1) << 20 | bits() >> 44, may_fail, ..Process::default() });
        self.has_left = false;
        self.has_changed = true;
    }

    /// `None` while the destructors of the previous process may still run.
    pub(super) fn running_process(&mut self) -> Option<&mut Process> {
        self.process.as_mut().filter(|_| !self.has_changed)
    }

    /// The id of the running process, unless it has a reason to stop.
    pub(crate) fn steady_process(&self) -> Option<u64> {
        let process = self.process.as_ref()?;
        (self.is_member() && !process.is_terminated && !process.may_fail).then_some(process.id)
    }

    /// Whether the current task can write. A snapshot that waits for space would block the whole simulation.
    fn can_write(&self) -> bool {
        let needs_space = self.is_full && self.background_tasks.contains(&task::id());
        self.sync_delay != HUNG_SYNC && !needs_space
    }

    /// A sync that is in progress outlasts the fault.
    pub(super) fn longest_sync_delay(&self) -> Millis {
        let (end, delay) = self.slow_sync;
        if now() < end { delay.max(self.sync_delay) } else { self.sync_delay }
    }

    /// Whether its process may log errors and exit, or has already ended.
    pub(super) fn may_fail(&self) -> bool {
        self.process.as_ref().is_none_or(|process| Exemption::ExpectedFailure.applies(process.may_fail))
    }

    /// Makes it a member, whose process has no reason to fail.
    pub(crate) fn admit(&mut self) {
        self.membership = Membership::Member;
        if let Some(process) = &mut self.process {
            process.may_fail = false;
        }
    }

    pub(crate) fn expect_failure(&mut self) {
        if let Some(process) = &mut self.process {
            process.may_fail = true;
        }
    }

    /// Sends SIGTERM.
    pub(crate) fn terminate(&mut self) {
        if let Some(process) = &mut self.process {
            process.is_terminated = true;
            process.signal.notify_one();
        }
    }

    /// Zero while the node is down.
    pub(crate) fn gauge(&self, name: &str) -> f64 {
        let bits = self.process.as_ref().and_then(|process| process.gauges.get(name));
        bits.map_or(0.0, |bits| f64::from_bits(bits.load(Ordering::Relaxed)))
    }

    /// The gauges in Prometheus's text format.
    pub(crate) fn metrics(&self) -> String {
        let names = self.process.iter().flat_map(|process| process.gauges.keys());
        names.map(|name| format!("{name} {}\n", self.gauge(name))).collect()
    }
}

pub(crate) fn all() -> std::ops::Range<usize> {
    0..NODES.with_borrow(Vec::len)
}

/// The members, including those that are being removed or replaced.
pub(crate) fn cluster() -> Vec<usize> {
    all().filter(|node| with(*node, |node| node.membership.counts())).collect()
}

pub(crate) fn with<T>(node: usize, work: impl FnOnce(&mut Node) -> T) -> T {
    NODES.with_borrow_mut(|nodes| work(&mut nodes[node]))
}

pub(crate) fn address(node: usize) -> String {
    format!("{}:{}", node_name(node), with(node, |node| node.port))
}

pub(crate) fn addresses(nodes: &[usize]) -> Vec<String> {
    nodes.iter().copied().map(address).collect()
}

pub(crate) fn is_up(node: usize) -> bool {
    with(node, |node| node.process.is_some())
}

pub(crate) fn is_ready(node: usize) -> bool {
    !is_paused(node) && with(node, |node| node.gauge("gossip_ready") == 1.0)
}

/// The ready leader with the highest term.
pub(crate) fn leader() -> Option<usize> {
    let leads = |node: &usize| is_ready(*node) && with(*node, |node| node.gauge("gossip_raft_is_leader") == 1.0);
    cluster().into_iter().filter(leads).max_by_key(|node| term(*node))
}

pub(crate) fn highest_term() -> u64 {
    all().map(term).max().unwrap_or(0)
}

fn term(node: usize) -> u64 {
    with(node, |node| node.gauge("gossip_raft_term") as u64)
}

/// Ends a node's process at once.
pub(crate) fn kill(node: usize) {
    NodeClock::with(node, |clock| clock.set_paused(false));
    with(node, |node| {
        node.process = None;
        node.has_changed = true;
        // The destructors of the process must not reach the disk.
        node.disk = node.disk.copy();
        node.disk.clear_failures();
    });
}

/// Makes a machine a founder with an empty disk, but does not start it.
pub(crate) fn install_founder(node: usize, flags: Flags) {
    kill(node);
    with(node, |node| {
        node.replace_disk();
        node.flags = flags;
        node.membership = Membership::Member;
    });
}

/// Adds the machines to the simulation.
pub(crate) fn install<'a>(sim: &mut Sim<'a>, count: usize, settings: &'a dyn Fn(usize) -> Settings) {
    gossip_worker::MACHINE.get_or_init(|| &CurrentMachine);
    gossip_tls::tcp::CONNECT.get_or_init(|| connect);
    gossip_core::coordination::OBSERVER.get_or_init(|| record_entry);
    NODES.set((0..count).map(|_| Node { port: FIRST_PORT, ..Node::default() }).collect());
    for node in all() {
        sim.host(node_name(node), move || run_process(node, is_up(node).then(|| settings(node))));
    }
}

/// Replaces the runtime of each node that was started or stopped.
pub(crate) fn step(sim: &mut Sim<'_>) {
    for node in all().filter(|node| with(*node, |node| node.has_changed)) {
        sim.bounce(node_name(node));
        with(node, |node| node.has_changed = false);
    }
    if let Some(node) = all().find(|node| is_ready(*node) && with(*node, |node| node.is_outside())) {
        Finding::new(Rule::OutsiderServes, "it serves, although it has no data of this cluster").on_node(node).report();
        kill(node);
    }
}

/// The host keeps running without a process, so that it refuses connections.
async fn run_process(node: usize, settings: Option<Settings>) -> turmoil::Result {
    Host::Node(node).boot();
    if let Some(settings) = settings {
        let outcome = gossip_worker::node::run(settings, &mut |_| {}).await;
        tracing::info!(?outcome, "the process has ended");
        let is_expected = with(node, |node| {
            node.has_left = outcome.is_ok() && node.process.as_ref().is_some_and(|process| !process.is_terminated);
            let was_asked = |process: &Process| process.is_terminated || !node.is_member();
            node.may_fail() || (outcome.is_ok() && node.process.as_ref().is_some_and(was_asked))
        });
        if !is_expected {
            violation(Rule::NodeExits, format!("it exited: {outcome:?}"));
        }
        kill(node);
    }
    std::future::pending().await
}

/// An old node replays its log, which may be that of an earlier cluster. A second cluster has a log of its own.
fn record_entry(index: u64, stamp: Stamp, command: &Command, outcome: &log::Outcome, effect: u64) {
    if with(current(), |node| !matches!(node.membership, Membership::Old | Membership::Foreign)) {
        log::record_entry(index, stamp, command, outcome, effect);
    }
}

/// The operator always knows a node's port. The others must learn of a move from the cluster.
fn connect(to: Uri) -> Pending<'static, TcpStream> {
    let host = to.host().unwrap_or_default().to_owned();
    let is_operator = matches!(hosts::current(), Some((Host::Operator, _)));
    let known = all().find(|node| is_operator && node_name(*node) == host);
    let port = known.map(|node| with(node, |node| node.port)).or(to.port_u16());
    Box::pin(sockets::connect(host, port.unwrap_or_default()))
}

struct CurrentMachine;

fn current() -> usize {
    hosts::current_node().expect("a node is running")
}

impl Machine for CurrentMachine {
    fn process_id(&self) -> u64 {
        with(current(), |node| node.process.as_ref().map_or(0, |process| process.id))
    }

    fn file_limit(&self) -> usize {
        FILE_LIMIT
    }

    fn file_system(&self) -> Arc<dyn Backend> {
        Arc::new(with(current(), |node| node.disk.clone()))
    }

    fn stored_bytes(&self) -> u64 {
        with(current(), |node| node.disk.stored_bytes())
    }

    fn sync(&self) -> BoxFuture<'static, ()> {
        let node = current();
        let delay = with(node, |node| {
            let delay = if node.sync_delay == HUNG_SYNC { 0 } else { node.sync_delay };
            node.slow_sync = node.slow_sync.max((now() + delay, delay));
            delay
        });
        Box::pin(async move {
            sleep(delay + within(1, LONGEST_USUAL_SYNC)).await;
            wait_for(Millis::MAX, || !is_paused(node) && with(node, |node| node.can_write())).await;
        })
    }

    fn schedule_thread(&self, has_low_priority: bool) -> BoxFuture<'static, ()> {
        if has_low_priority {
            with(current(), |node| node.background_tasks.insert(task::id()));
        }
        Box::pin(async move {
            if Stress::SlowThreads.is_on() {
                Stress::SlowThreads.count(1);
                sleep(within(0, 100)).await;
                if has_low_priority {
                    // A new node needs the leader's snapshot, and guarantee A2 does not allow for a slow one.
                    wait_for(within(0, pick(&[500, 8_000])), || leader() == Some(current())).await;
                }
            }
        })
    }

    fn listen(&self, address: SocketAddr) -> Pending<'static, Box<dyn Listener>> {
        Box::pin(sockets::listen(address))
    }

    fn shutdown_requested(&self) -> BoxFuture<'static, ()> {
        let signal = with(current(), |node| node.process.as_ref().map(|process| Arc::clone(&process.signal)));
        Box::pin(async move { signal.unwrap_or_default().notified().await })
    }

    fn record_request(&self, command: &Command) {
        tracing::debug!(target: "gossip_requests", op_id = %command.op_id, "receives {:?}", command.op);
        log::record_request(command);
    }

    fn record_error(&self, op_id: &str, error: &Status) {
        tracing::debug!(target: "gossip_requests", %op_id, "responds with an error: {}", error.message());
        log::record_error(op_id, error);
    }

    fn record_message(&self, message: &Message) {
        let Message { msg_type, to, term, index, commit, reject, entries, .. } = message;
        tracing::debug!(target: "gossip_raft", to, term, index, commit, reject, entries = entries.len(), "sends {msg_type:?}");
        if let Some(problem) = with(current(), |node| node.durable.why_early(message)) {
            violation(Rule::MessageBeforeSync, format!("it {problem}"));
        }
    }

    fn record_recovery(&self, recovered: &Recovered) {
        with(current(), |node| node.durable = Durable::of(recovered));
    }

    fn record_sync(&self, writes: &[Persist]) {
        let number = current();
        let mut durable = with(number, |node| node.durable.clone());
        let mut is_unusual = false;

        for write in writes {
            let truncates = durable.is_overwritten_by(write);
            if truncates {
                rare::record(rare::TRUNCATED_LOG, number);
            }
            if write.entries.iter().any(|entry| entry.get_entry_type() == EntryType::EntryConfChange) {
                rare::record(rare::CHANGED_MEMBERS, number);
            }
            is_unusual |= truncates || write.snapshot.is_some();
            durable.add(write);
        }
        tracing::debug!(target: "gossip_disk", "synced {durable:?}");

        let (disk, may_fail) = with(number, |node| (node.disk.clone(), node.may_fail()));
        let is_sampled = within(1, 200) == 1;
        if !may_fail && (is_unusual || is_sampled) {
            recovery::check(&disk, &durable).unwrap_or_else(Finding::report);
        }
        with(number, |node| node.durable = durable);
    }
}
