//! Node selection and the connection pool.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use futures::future::{Either, select};
use gossip_tls::Dialer;
use tokio::runtime::Handle;
use tokio::time::Instant;
use tonic::transport::{Channel, Endpoint};

use crate::background;
use crate::connection::Connection;
use crate::error::Error;
use crate::flow::Flow;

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
/// skipped until it responds again, and calls rotate through the endpoints meanwhile.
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
    /// The endpoints whose node recently could not serve.
    failing: HashMap<String, Failing>,
    /// How many times the client has switched away from an address.
    turns: u64,
    /// For each endpoint, the value of `turns` when the client last switched away from it.
    left: HashMap<String, u64>,
    /// The remaining time budget for releasing leases at runtime shutdown.
    last_wait: Duration,
}

/// The state of an unresponsive address.
#[derive(Clone, Copy, Debug)]
struct Unresponsive {
    look_at: Instant,
    pause: Duration,
}

/// When to replace the connection to an endpoint whose node cannot serve.
#[derive(Clone, Copy, Debug)]
struct Failing {
    last_failure: Instant,
    reconnect_at: Instant,
    pause: Duration,
}

impl Failing {
    /// The pause between new connections doubles up to this limit, so that handshakes do not add to an overload.
    const LONGEST_PAUSE: Duration = Duration::from_secs(4);

    fn new(tolerance: Duration) -> Self {
        let now = Instant::now();
        Failing { last_failure: now, reconnect_at: now + tolerance, pause: FIRST_PAUSE }
    }

    /// Records a failure, and returns whether a new connection is due.
    fn is_due(&mut self, tolerance: Duration) -> bool {
        if self.last_failure.elapsed() > Self::LONGEST_PAUSE {
            *self = Failing::new(tolerance);
        }
        self.last_failure = Instant::now();
        let is_due = self.reconnect_at <= self.last_failure;
        if is_due {
            self.pause = (self.pause * 2).min(Self::LONGEST_PAUSE);
            self.reconnect_at = self.last_failure + self.pause;
        }
        is_due
    }
}

/// How long a runtime shutdown may wait for the leases of dropped guards to be released, in total
/// for all guards of a client.
pub const LAST_WAIT: Duration = Duration::from_secs(1);

/// Leader hints add connections to addresses outside the configured endpoints. When the pool exceeds this size, those
/// extra connections are dropped.
const MOST_CHANNELS: usize = 64;

/// How many cancelled calls are tracked, so that their late responses are recognized.
const GIVEN_UP: usize = 1_024;

/// The delay before an unresponsive address is first probed. It doubles up to [`LONGEST_PAUSE`].
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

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
            failing: HashMap::new(),
            turns: 0,
            left: HashMap::new(),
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
            Direction::Stay => return Choice { address: state.favourite.clone(), forward, look_at: Vec::new() },
            Direction::To { leader, from } => {
                let leader = bare(&leader).to_string();
                forward = state.silent.contains_key(&leader);
                state.unreachable_leader = forward.then(|| leader.clone());
                state.leave(&from, &self.endpoints);
                if !forward {
                    state.favourite = leader;
                }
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

    /// Marks this address as unresponsive. Other addresses are used until [`Pool::answers`] is called.
    pub(crate) fn is_silent(&self, address: &str) {
        let silence = Unresponsive { look_at: Instant::now() + FIRST_PAUSE, pause: FIRST_PAUSE };
        self.lock().silent.entry(address.to_string()).or_insert(silence);
    }

    /// Marks this address as responsive.
    pub(crate) fn answers(&self, address: &str) {
        self.lock().silent.remove(address);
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
    ///
    /// The old connection stays in use until the new one responds, because a name lookup or a handshake can be slow.
    pub(crate) fn reconnect(self: &Arc<Self>, old: &Arc<Connection>, tolerance: Duration) {
        // After a fail-over, a first handshake may be queued behind thousands of others, and a
        // second would lengthen that queue.
        if !old.has_responded() && self.endpoints.len() > 1 {
            return;
        }
        let is_due = self.endpoints.contains(&old.address)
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
        for address in self.endpoints.iter().filter(|address| *address != replaced) {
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
        if endpoints.iter().any(|endpoint| endpoint == address) {
            self.left.insert(address.to_string(), self.turns);
        }
        if self.favourite == address {
            let turn = |endpoint: &&String| {
                (self.silent.contains_key(*endpoint), self.left.get(*endpoint).copied().unwrap_or_default())
            };
            if let Some(next) = endpoints.iter().min_by_key(turn) {
                self.favourite.clone_from(next);
            }
        }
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

fn bare(address: &str) -> &str {
    address.trim().trim_start_matches("http://").trim_end_matches('/')
}

fn endpoint(address: &str, connect: Duration) -> Result<Endpoint, Error> {
    // Keepalive pings detect a peer that disappeared without closing the connection, so in-flight
    // calls fail instead of hanging.
    const PING: Duration = Duration::from_secs(5);
    let bad = |why: String| Error::own("INVALID_ARGUMENT", true, format!("endpoint `{address}`: {why}"));
    let in_brackets = address.starts_with('[');
    if !in_brackets && address.matches(':').count() > 1 {
        return Err(bad("expected host:port, with an IPv6 address in brackets, as in [::1]:7001".into()));
    }
    let endpoint = Endpoint::from_shared(format!("http://{address}")).map_err(|e| bad(e.to_string()))?;
    if endpoint.uri().port_u16().is_none_or(|port| port == 0) || address.contains(['@', '=']) {
        return Err(bad("expected host:port".into()));
    }
    let endpoint = endpoint.connect_timeout(connect).tcp_nodelay(true);
    let endpoint = endpoint.http2_keep_alive_interval(PING).keep_alive_timeout(PING);
    // A cancelled call can still get a late response. By default, the connection, which carries all renewals, closes
    // after a total of 1,024 such responses.
    Ok(endpoint.http2_max_concurrent_reset_streams(GIVEN_UP).http2_max_local_error_reset_streams(None::<usize>))
}

#[cfg(test)]
mod tests {
    use tokio::io::copy_bidirectional;
    use tokio::net::{TcpListener, TcpStream};
    use tokio::sync::Notify;
    use tokio::time::{sleep, timeout};
    use tonic::service::Routes;
    use tonic::transport::Server;
    use tonic::transport::server::TcpIncoming;

    use super::*;

    fn pool(endpoints: &[&str]) -> Result<Pool, Error> {
        Pool::new(endpoints.iter().map(ToString::to_string).collect(), Duration::from_secs(1), Dialer::default())
    }

    fn away(address: &str) -> Direction {
        Direction::Away(address.into())
    }

    fn to(leader: &str, from: &str) -> Direction {
        Direction::To { leader: leader.into(), from: from.into() }
    }

    #[test]
    fn the_pool_keeps_a_node_follows_hints_and_rotates_after_failures() {
        let pool = pool(&["a:1", "http://b:2/", "c:3"]).unwrap();
        let ask = |direction| pool.choose(direction).address;
        assert_eq!(ask(Direction::Stay), "a:1");
        assert_eq!(ask(away("a:1")), "b:2");
        assert_eq!(ask(away("a:1")), "b:2", "another call already switched addresses");
        assert_eq!(ask(to("c:3", "b:2")), "c:3");
        assert_eq!(ask(away("c:3")), "a:1");
        assert_eq!(ask(to("d:4", "a:1")), "d:4", "the leader need not be a configured endpoint");
        assert_eq!(ask(away("d:4")), "b:2", "must not return to the node that sent the hint");
        assert_eq!(ask(Direction::Stay), "b:2");
    }

    #[tokio::test(start_paused = true)]
    async fn an_unreachable_leader_is_tried_through_the_other_endpoints() {
        let pool = pool(&["a:1", "b:2", "c:3"]).unwrap();
        pool.is_silent("internal:1");
        let mut asked = Vec::new();
        for _ in 0..3 {
            let from = pool.choose(Direction::Stay).address;
            let Choice { address, forward, look_at } = pool.choose(to("internal:1", &from));
            assert!(forward && look_at.is_empty());
            asked.push(address);
        }
        assert_eq!(asked, ["b:2", "c:3", "a:1"]);

        tokio::time::advance(FIRST_PAUSE).await;
        assert_eq!(pool.choose(to("internal:1", "a:1")).look_at, ["internal:1"]);
        assert!(pool.choose(to("internal:1", "b:2")).look_at.is_empty(), "only one probe at a time");
        pool.answers("internal:1");
        let choice = pool.choose(to("internal:1", "c:3"));
        assert_eq!((&choice.address[..], choice.forward), ("internal:1", false));
    }

    #[test]
    fn unresponsive_endpoints_are_tried_last() {
        let pool = pool(&["a:1", "b:2", "c:3"]).unwrap();
        pool.is_silent("a:1");
        assert_eq!(pool.choose(Direction::Stay).address, "b:2", "a new call skips unresponsive nodes");
        assert_eq!(pool.choose(away("b:2")).address, "c:3");
        assert_eq!(pool.choose(away("c:3")).address, "b:2");
        pool.is_silent("b:2");
        pool.is_silent("c:3");
        assert_eq!(pool.choose(away("b:2")).address, "a:1", "if none responds, all are tried in turn");
    }

    #[tokio::test(start_paused = true)]
    async fn new_connections_wait_for_an_election_and_back_off() {
        let tolerance = Duration::from_millis(500);
        let mut failing = Failing::new(tolerance);
        for _ in 0..2 {
            let mut due = Vec::new();
            for tenth in 0..150 {
                due.extend(failing.is_due(tolerance).then_some(tenth));
                tokio::time::advance(Duration::from_millis(100)).await;
            }
            assert_eq!(due, [5, 7, 11, 19, 35, 67, 107, 147]);
            tokio::time::advance(Failing::LONGEST_PAUSE).await;
        }
    }

    #[test]
    fn one_string_may_list_several_endpoints() {
        assert_eq!(pool(&["a:1, http://b:2/,", "[::1]:3"]).unwrap().endpoints(), ["a:1", "b:2", "[::1]:3"]);
    }

    #[test]
    fn errors_name_the_invalid_endpoint() {
        for (endpoints, part) in [
            (&[][..], "at least one"),
            (&["a:1", "b"][..], "`b`"),
            (&["not a host:1"][..], "not a"),
            (&["::1:7001"][..], "[::1]:7001"),
            (&["n1=a:1"][..], "host:port"),
            (&["a:0"][..], "host:port"),
        ] {
            let error = pool(endpoints).unwrap_err();
            assert_eq!(error.reason, "INVALID_ARGUMENT");
            assert!(error.definite && error.message.contains(part), "{error}");
        }
    }

    #[test]
    fn every_follower_is_asked_to_forward_while_the_leader_is_unreachable() {
        let pool = pool(&["leader:1", "follower:2", "isolated:3"]).unwrap();
        let ask = |direction| {
            let choice = pool.choose(direction);
            (choice.address, choice.forward)
        };
        pool.is_silent("leader:1");

        assert_eq!(ask(away("leader:1")), ("follower:2".into(), false));
        assert_eq!(ask(to("leader:1", "follower:2")), ("isolated:3".into(), true));
        assert_eq!(ask(away("isolated:3")), ("follower:2".into(), true));

        pool.answers("leader:1");
        assert_eq!(ask(away("follower:2")), ("leader:1".into(), false));
    }

    /// Starts a server behind a firewall. The connections that are open at a `reset` stay silent afterwards.
    async fn server_behind_firewall(reset: Arc<Notify>) -> String {
        let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server_address = server.local_addr().unwrap();
        tokio::spawn(Server::builder().add_routes(Routes::default()).serve_with_incoming(TcpIncoming::from(server)));

        let firewall = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = firewall.local_addr().unwrap().to_string();
        tokio::spawn(async move {
            while let Ok((mut outside, _)) = firewall.accept().await {
                let mut inside = TcpStream::connect(server_address).await.unwrap();
                let reset = Arc::clone(&reset);
                tokio::spawn(async move {
                    tokio::select! {
                        biased;
                        () = reset.notified() => std::future::pending().await,
                        _ = copy_bidirectional(&mut outside, &mut inside) => {}
                    }
                });
            }
        });
        address
    }

    #[tokio::test]
    async fn one_dead_connection_makes_the_pool_replace_the_others() {
        let reset = Arc::new(Notify::new());
        let first = server_behind_firewall(Arc::clone(&reset)).await;
        let second = server_behind_firewall(Arc::clone(&reset)).await;
        let pool = Arc::new(pool(&[&first, &second]).unwrap());
        let used = pool.connection(&first).unwrap();
        let idle = pool.connection(&second).unwrap();
        assert!(used.probe().await && idle.probe().await);

        reset.notify_waiters();
        pool.reconnect(&used, Duration::ZERO);

        let replaced = async {
            while Arc::ptr_eq(&pool.connection(&second).unwrap(), &idle) {
                sleep(Duration::from_millis(10)).await;
            }
        };
        timeout(Duration::from_secs(20), replaced).await.expect("the idle connection is replaced");
        assert!(pool.connection(&first).unwrap().probe().await);
        assert!(pool.connection(&second).unwrap().probe().await);
    }
}
