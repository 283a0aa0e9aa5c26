//! Node selection and the connection pool.

mod address;
mod failing;

use std::collections::HashMap;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use futures::future::{Either, FutureExt, select};
use gossip_tls::Dialer;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};
use tonic::transport::Channel;

use self::address::{bare, endpoint};
use self::failing::Failing;
use crate::background;
use crate::call::flow::Flow;
use crate::error::Error;
use crate::route::learned::{FOLLOWER_DELAY, Learned};
use crate::transport::connection::Connection;

/// Which node the next attempt is sent to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    /// Keep using the node that sent the last response, or the node from the last leader hint.
    Stay,
    /// The leader, whose address was reported by the node at `from`.
    To { leader: String, from: String },
    /// A node other than this address, which just failed.
    Away(String),
}

/// The node selected for an attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Choice {
    pub(crate) address: String,
    /// The leader is unreachable from this client, so the selected node should forward the request.
    pub(crate) forward: bool,
    /// Unresponsive addresses that should be probed in the background to see whether they have recovered.
    pub(crate) look_at: Vec<String>,
}

/// The known addresses, the preferred one, and a connection to each address used so far. Shared by
/// all clones of a client.
///
/// A leader hint contains the address that nodes use among themselves. Behind published ports or NAT, a client cannot
/// reach that address, but may reach the same node through one of its own endpoints. So an unresponsive address is
/// skipped until it responds again, and calls rotate through the endpoints meanwhile. The members' own addresses join
/// that rotation only when no endpoint serves.
#[derive(Debug)]
pub(crate) struct Pool {
    endpoints: Vec<String>,
    connect: Duration,
    dialer: Dialer,
    /// Whether any call has succeeded.
    has_succeeded: AtomicBool,
    /// The runtime of the connections, once the client has requested a guard.
    background: OnceLock<Handle>,
    pub(crate) flow: Flow,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    favourite: String,
    channels: HashMap<String, Arc<Connection>>,
    silent: HashMap<String, Unresponsive>,
    /// The address in the last leader hint, if it was unresponsive then.
    unreachable_leader: Option<String>,
    /// Until when that address is expected to respond again, because the client's own link seems to have failed.
    leader_expected_until: Option<Instant>,
    /// Which node sent the last leader hint, and when.
    hinted_by: Option<(String, Instant)>,
    /// When a node last committed a write itself.
    leader_found: Option<Instant>,
    /// The endpoints whose node recently could not serve.
    failing: HashMap<String, Failing>,
    /// How many times the client has switched away from an address.
    turns: u64,
    /// For each endpoint, the value of `turns` when the client last switched away from it.
    left: HashMap<String, u64>,
    /// How many times the favourite has changed since a call last succeeded.
    switches: usize,
    learned: Learned,
    /// The connection of the last successful call, and the task that began to follow the members there.
    follower: (Weak<Connection>, JoinSet<()>),
    /// When that task sends its first request.
    follower_start: Instant,
    /// Whether that task has lost its node. Its pauses then grow.
    is_follower_searching: bool,
    /// The remaining time budget for releasing leases at runtime shutdown.
    last_wait: Duration,
}

/// The state of an unresponsive address.
#[derive(Clone, Copy, Debug)]
struct Unresponsive {
    look_at: Instant,
    pause: Duration,
}

/// How long a runtime shutdown may wait for the leases of dropped guards to be released, in total
/// for all guards of a client.
pub const LAST_WAIT: Duration = Duration::from_secs(1);

/// Leader hints add connections to addresses outside the configured endpoints. When the pool exceeds this size, those
/// extra connections are dropped.
const MOST_CHANNELS: usize = 64;

/// The delay before an unresponsive address is first probed. It doubles up to [`LONGEST_PAUSE`].
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// How long the leader may take to answer a probe once the client's own link works again.
const PROBE_TIME: Duration = Duration::from_millis(500);

impl Pool {
    /// Creates a pool without connecting. Each endpoint is `host:port` or `http://host:port`, or a
    /// comma-separated list of these.
    pub(crate) fn new(endpoints: Vec<String>, connect: Duration, dialer: Dialer) -> Result<Pool, Error> {
        // One string may list several endpoints, as `GOSSIP_ENDPOINTS` does.
        let each = endpoints.iter().flat_map(|several| several.split(',')).map(bare);
        let endpoints: Vec<String> = each.filter(|address| !address.is_empty()).map(str::to_string).collect();
        let Some(first) = endpoints.first() else {
            return Err(Error::own("INVALID_ARGUMENT", true, "endpoints: at least one is needed"));
        };
        for address in &endpoints {
            endpoint(address, connect)?;
        }
        let state = Mutex::new(State {
            favourite: first.clone(),
            channels: HashMap::new(),
            silent: HashMap::new(),
            unreachable_leader: None,
            leader_expected_until: None,
            hinted_by: None,
            leader_found: None,
            failing: HashMap::new(),
            turns: 0,
            left: HashMap::new(),
            switches: 0,
            learned: Learned::default(),
            follower: Default::default(),
            follower_start: Instant::now(),
            is_follower_searching: false,
            last_wait: LAST_WAIT,
        });
        Ok(Pool {
            endpoints,
            connect,
            dialer,
            has_succeeded: AtomicBool::new(false),
            background: OnceLock::new(),
            flow: Flow::default(),
            state,
        })
    }

    /// From now on, runs the connections on the background thread, if there is one. Returns its runtime. Calls in
    /// flight finish on their old connections.
    pub(crate) fn move_to_background(&self) -> Option<&Handle> {
        let mut state = self.lock();
        if !self.is_in_background() {
            self.background.set(background::runtime()?).ok()?;
            state.channels.clear();
        }
        self.background.get()
    }

    pub(crate) fn is_in_background(&self) -> bool {
        self.background.get().is_some()
    }

    /// How long a runtime shutdown may still wait for a lease to be released.
    pub(crate) fn last_wait(&self) -> Duration {
        self.lock().last_wait
    }

    /// Deducts `time` from the shutdown wait budget.
    pub(crate) fn waited(&self, time: Duration) {
        let mut state = self.lock();
        state.last_wait = state.last_wait.saturating_sub(time);
    }

    pub(crate) fn note_success(&self) {
        self.has_succeeded.store(true, Ordering::Relaxed);
    }

    /// Records that the chosen node has served a call. It is known to be the leader if it committed a write itself.
    ///
    /// `follow` replaces the task that follows the members, if the connection has changed or an outage has interrupted
    /// that task.
    pub(crate) fn note_served<F>(&self, connection: &Arc<Connection>, is_leader: bool, follow: impl FnOnce() -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let mut state = self.lock();
        // On a narrow link, a probe would take seconds. The calls would meanwhile avoid a leader that serves them.
        state.silent.remove(&connection.address);
        if is_leader {
            // A timeout may have moved the calls away.
            state.favourite.clone_from(&connection.address);
            state.leader_found = Some(Instant::now());
        }

        let ends_outage = std::mem::take(&mut state.switches) > 0;
        if state.follower.0.as_ptr() != Arc::as_ptr(connection) || ends_outage && state.is_follower_searching {
            self.replace_follower(&mut state, connection, follow());
        }
    }

    /// Starts to follow the members, unless a task does so. A queued call gets no response for a long time, and the client
    /// must learn its cluster meanwhile.
    pub(crate) fn note_queued<F>(&self, connection: &Arc<Connection>, follow: impl FnOnce() -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let mut state = self.lock();
        if state.follower.1.is_empty() {
            self.replace_follower(&mut state, connection, follow());
        }
    }

    fn replace_follower<F>(&self, state: &mut State, connection: &Arc<Connection>, follower: F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let _entered = self.background.get().map(Handle::enter);
        // A delay is never extended, or a client that keeps changing its node would not learn the members.
        if state.follower_start <= Instant::now() {
            state.follower_start = Instant::now() + FOLLOWER_DELAY;
        }

        let mut task = JoinSet::new();
        task.spawn(sleep_until(state.follower_start).then(|()| follower));
        state.follower = (Arc::downgrade(connection), task);
        state.is_follower_searching = false;
    }

    pub(crate) fn has_found_leader_since(&self, time: Instant) -> bool {
        self.lock().leader_found.is_some_and(|found| found >= time)
    }

    /// Whether calls are forwarded now, but will probably reach the leader itself in a moment.
    pub(crate) fn expects_leader(&self) -> bool {
        let state = self.lock();
        state.is_leader_silent() && state.leader_expected_until.is_some_and(|until| Instant::now() < until)
    }

    /// Records that the follower has lost its node, and returns the addresses to try next.
    pub(crate) fn start_follower_search(&self) -> Vec<String> {
        self.lock().is_follower_searching = true;
        self.known_addresses()
    }

    /// Records the members' addresses, as the node at `from` has reported them.
    pub(crate) fn learn(&self, from: &String, addresses: Vec<String>) {
        let removed = self.lock().learned.replace(addresses);
        self.confirm(from);
        // A removed node's machine may be switched off, and would cost a call a timeout.
        removed.iter().filter(|address| self.endpoints.contains(address)).for_each(|address| self.is_silent(address));
    }

    /// Records the own address of the member that has responded at `from`.
    pub(crate) fn note_route(&self, from: &String, own_address: String) {
        if self.endpoints.contains(from) {
            self.lock().learned.note_behind_endpoint(own_address);
        }
    }

    /// Records that a node of this cluster has responded at this address.
    pub(crate) fn confirm(&self, address: &String) {
        self.lock().learned.confirm(address);
    }

    /// The endpoints, and then the other members' addresses. Unresponsive ones come last.
    pub(crate) fn known_addresses(&self) -> Vec<String> {
        let state = self.lock();
        let learned = state.learned.beyond(&self.endpoints);
        let mut addresses: Vec<String> = self.endpoints.iter().chain(learned).cloned().collect();
        addresses.sort_by_key(|address| state.silent.contains_key(address));
        addresses
    }

    /// Whether the client's credentials were ever accepted.
    pub(crate) fn has_succeeded(&self) -> bool {
        self.has_succeeded.load(Ordering::Relaxed)
    }

    pub(crate) fn endpoints(&self) -> &[String] {
        &self.endpoints
    }

    /// Selects the address to call. If many calls fail at one address at once, only the first of them makes
    /// the pool switch addresses.
    pub(crate) fn choose(&self, direction: Direction) -> Choice {
        let mut state = self.lock();
        let mut forward = false;
        match direction {
            Direction::Stay if state.silent.contains_key(&state.favourite) => {
                let silent = state.favourite.clone();
                state.leave(&silent, &self.endpoints);
            }
            Direction::Stay if state.would_redirect_to_silent_leader() => forward = true,
            Direction::Stay => return Choice { address: state.favourite.clone(), forward, look_at: Vec::new() },
            Direction::To { leader, from } => {
                let leader = bare(&leader).to_string();
                forward = state.silent.contains_key(&leader);
                let earlier = std::mem::replace(&mut state.unreachable_leader, forward.then(|| leader.clone()));
                // The client's own link may have failed, so the first such hint is a reason to probe at once.
                if let Some(silence) = state.silent.get_mut(&leader).filter(|_| earlier.as_ref() != Some(&leader)) {
                    silence.look_at = Instant::now();
                    let is_expected = state.is_lost_with_others(&leader);
                    state.leader_expected_until = is_expected.then(|| Instant::now() + PROBE_TIME);
                }
                state.leave(&from, &self.endpoints);
                if !forward {
                    state.favourite = leader;
                }
                state.hinted_by = Some((from, Instant::now()));
            }
            Direction::Away(failed) => {
                // The node that was asked to forward may be isolated, so the next one is asked too.
                let hinted = Some(&failed).filter(|failed| !self.endpoints.contains(failed));
                let leader = hinted.or(state.unreachable_leader.as_ref());
                forward = leader.is_some_and(|leader| state.silent.contains_key(leader));
                state.leave(&failed, &self.endpoints);
            }
        }
        Choice { address: state.favourite.clone(), forward, look_at: state.due() }
    }

    /// The learned addresses to probe now, because no endpoint serves.
    pub(crate) fn unconfirmed(&self) -> Vec<String> {
        let mut state = self.lock();
        let is_searching = state.switches > 0 && state.have_all_failed(&self.endpoints);
        if is_searching { state.learned.due(&self.endpoints) } else { Vec::new() }
    }

    /// Marks this address as unresponsive. Other addresses are used until [`Pool::answers`] is called.
    pub(crate) fn is_silent(&self, address: &str) {
        let silence = Unresponsive { look_at: Instant::now() + FIRST_PAUSE, pause: FIRST_PAUSE };
        self.lock().silent.entry(address.to_string()).or_insert(silence);
    }

    /// Marks this address as responsive. If it is the leader's, calls return to it without another redirect.
    pub(crate) fn answers(&self, address: &str) {
        let mut state = self.lock();
        state.silent.remove(address);
        if let Some(leader) = state.unreachable_leader.take_if(|leader| leader == address) {
            state.favourite = leader;
        }
    }

    /// Adds a note to the error if the leader was unreachable.
    pub(crate) fn explain(&self, mut error: Error) -> Error {
        if let Some(leader) = error.leader_address()
            && self.lock().silent.contains_key(bare(leader))
        {
            error.message = format!("{}; the leader's address {leader} is unreachable from this client", error.message);
        }
        error
    }

    /// The connection to this address. It connects on first use and reconnects automatically.
    pub(crate) fn connection(&self, address: &str) -> Result<Arc<Connection>, Error> {
        let mut state = self.lock();
        if let Some(channel) = state.channels.get(address) {
            return Ok(channel.clone());
        }
        if state.channels.len() >= MOST_CHANNELS {
            state.channels.retain(|known, _| self.endpoints.contains(known));
            state.silent.retain(|known, _| self.endpoints.contains(known));
        }
        let connection = self.open(address, |channel| Connection::new(address, channel))?;
        state.channels.insert(address.to_string(), Arc::clone(&connection));
        Ok(connection)
    }

    fn open(&self, address: &str, wrap: impl FnOnce(Channel) -> Connection) -> Result<Arc<Connection>, Error> {
        let _entered = self.background.get().map(Handle::enter);
        Ok(Arc::new(wrap(self.dialer.connect_lazy(&endpoint(address, self.connect)?))))
    }

    /// Replaces a connection whose node has been unable to serve for `tolerance`. An endpoint may be a load balancer,
    /// which sends only new connections to a healthy node.
    pub(crate) fn reconnect(self: &Arc<Self>, old: &Arc<Connection>, tolerance: Duration) {
        // After a fail-over, a first handshake may be queued behind thousands of others, and a
        // second would lengthen that queue.
        if old.has_responded() || self.endpoints.len() == 1 {
            self.open_replacement(old, tolerance);
        }
    }

    /// The old connection stays in use until the new one responds, because a name lookup or a handshake can be slow.
    pub(crate) fn open_replacement(self: &Arc<Self>, old: &Arc<Connection>, tolerance: Duration) {
        let is_due = self.known_addresses().contains(&old.address)
            && self.lock().failing.entry(old.address.clone()).or_insert(Failing::new(tolerance)).is_due(tolerance);
        let Some(Ok(new)) = is_due.then(|| self.open(&old.address, |channel| old.replacement(channel))) else { return };

        let pool = Arc::downgrade(self);
        let old = Arc::clone(old);
        tokio::spawn(async move {
            let (works, is_old_silent) = match select(pin!(old.probe()), pin!(new.probe())).await {
                Either::Left((_, new_probe)) => (new_probe.await, false),
                Either::Right((works, _)) => (works, true),
            };
            let Some(pool) = pool.upgrade().filter(|_| works) else { return };

            pool.replace(&old, new);
            if is_old_silent {
                pool.reconnect_all_except(&old.address);
            }
        });
    }

    fn replace(&self, old: &Arc<Connection>, new: Arc<Connection>) {
        if let Some(current) = self.lock().channels.get_mut(&old.address)
            && Arc::ptr_eq(current, old)
        {
            *current = new;
        }
    }

    /// A firewall that has lost one connection has probably lost all. Each would otherwise cost a call a timeout.
    fn reconnect_all_except(self: &Arc<Self>, replaced: &str) {
        for address in self.known_addresses().iter().filter(|address| *address != replaced) {
            let connection = self.lock().channels.get(address).cloned();
            if let Some(connection) = connection {
                self.reconnect(&connection, Duration::ZERO);
            }
        }
    }

    /// Drops the connection to this address, so that the next call reconnects.
    pub(crate) fn forget(&self, address: &str) {
        self.lock().channels.remove(address);
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }
}

impl State {
    /// Switches to the least recently used endpoint. Unresponsive endpoints are chosen last.
    fn leave(&mut self, address: &str, endpoints: &[String]) {
        self.turns += 1;
        if endpoints.iter().chain(self.learned.confirmed()).any(|endpoint| endpoint == address) {
            self.left.insert(address.to_string(), self.turns);
        }
        if self.favourite == address {
            self.switches += 1;
            let learned = if self.have_all_failed(endpoints) { self.learned.confirmed() } else { &[] };
            let turn = |endpoint: &&String| {
                (self.silent.contains_key(*endpoint), self.left.get(*endpoint).copied().unwrap_or_default())
            };
            if let Some(next) = endpoints.iter().chain(learned).min_by_key(turn) {
                self.favourite.clone_from(next);
            }
        }
    }

    /// Whether the client is still at the node that has just named an unresponsive leader. An older hint does not
    /// count, because that node may lead by now, or another endpoint may respond again.
    fn would_redirect_to_silent_leader(&self) -> bool {
        let recent = self.hinted_by.as_ref().filter(|(_, at)| at.elapsed() < LONGEST_PAUSE);
        self.is_leader_silent() && recent.is_some_and(|(from, _)| *from == self.favourite)
    }

    fn is_leader_silent(&self) -> bool {
        self.unreachable_leader.as_ref().is_some_and(|leader| self.silent.contains_key(leader))
    }

    /// Whether this unresponsive address has worked before, and is not the only one that is unresponsive.
    fn is_lost_with_others(&self, address: &str) -> bool {
        self.silent.len() > 1 && self.channels.get(address).is_some_and(|connection| connection.has_responded())
    }

    /// Whether no endpoint responds, or each has had a turn since the last success.
    fn have_all_failed(&self, endpoints: &[String]) -> bool {
        self.switches > endpoints.len() || endpoints.iter().all(|endpoint| self.silent.contains_key(endpoint))
    }

    /// The unresponsive addresses that are due for a probe.
    fn due(&mut self) -> Vec<String> {
        let now = Instant::now();
        let due = self.silent.iter_mut().filter(|(_, silence)| silence.look_at <= now);
        due.map(|(address, silence)| {
            silence.pause = (silence.pause * 2).min(LONGEST_PAUSE);
            silence.look_at = now + silence.pause;
            address.clone()
        })
        .collect()
    }
}

#[cfg(test)]
mod tests;
