//! Connects the router to the network. It holds the connections, and runs the one task that performs the
//! router's actions.

#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::future::pending;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt};
use futures::stream::{FuturesUnordered, StreamExt};
use gossip_tls::Dialer;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep_until, timeout};

use crate::background;
use crate::error::Error;
use crate::options::Options;
use crate::route::requests;
use crate::route::router::{Action, Probed, Route, Router};
use crate::timer::Timer;
use crate::transport::address::{endpoint, parse_endpoints};
use crate::transport::connection::Connection;
use crate::transport::own_cluster::Headers;

/// Pinned clients can connect to any address. Beyond this number, only the connections to the endpoints are kept.
const MOST_CONNECTIONS: usize = 64;

/// The router and the connections of a client and its clones.
#[derive(Debug)]
pub(crate) struct Routing {
    endpoints: Vec<String>,
    connect_timeout: Duration,
    attempt_timeout: Duration,
    dialer: Dialer,
    /// The runtime of the connections and the task, once the client has requested a guard.
    background: OnceLock<Handle>,
    /// Tells the task that the router has a new action or deadline.
    changed: Arc<Notify>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    router: Router,
    connections: HashMap<String, Arc<Connection>>,
    task: Option<AbortHandle>,
}

impl State {
    /// The request for the members ends with the task, so the next task must repeat it.
    fn stop_task(&mut self) {
        if let Some(task) = self.task.take() {
            task.abort();
            self.router.members_failed(Instant::now());
        }
    }
}

impl Routing {
    /// Checks the endpoints, but does not connect.
    pub(crate) fn new(endpoints: &[String], options: &Options, dialer: Dialer) -> Result<Routing, Error> {
        let endpoints = parse_endpoints(endpoints)?;
        let router = Router::new(Instant::now(), &endpoints);
        Ok(Routing {
            endpoints,
            connect_timeout: options.connect,
            attempt_timeout: options.attempt,
            dialer,
            background: OnceLock::new(),
            changed: Arc::default(),
            state: Mutex::new(State { router, connections: HashMap::new(), task: None }),
        })
    }

    pub(crate) fn endpoints(&self) -> &[String] {
        &self.endpoints
    }

    /// The connection for an attempt that starts now, and whether its node should forward the request to the leader.
    /// The first attempt starts the task, whose requests then carry these headers.
    pub(crate) fn route(self: &Arc<Self>, headers: &Headers, is_retry: bool) -> Result<(Arc<Connection>, bool), Error> {
        let state = &mut *self.lock();
        if state.task.as_ref().is_none_or(AbortHandle::is_finished) {
            self.start_task(state, headers);
        }
        let Route { address, forward } = self.step(&mut state.router, |router, now| router.route(now, is_retry));
        Ok((self.connection_in(state, &address)?, forward))
    }

    /// Reads or changes the router.
    pub(crate) fn with_router<T>(&self, step: impl FnOnce(&mut Router, Instant) -> T) -> T {
        self.step(&mut self.lock().router, step)
    }

    fn step<T>(&self, router: &mut Router, step: impl FnOnce(&mut Router, Instant) -> T) -> T {
        let deadline = router.deadline();
        let result = step(router, Instant::now());
        if router.has_actions() || router.deadline() != deadline {
            self.changed.notify_one();
        }
        result
    }

    fn start_task(self: &Arc<Self>, state: &mut State, headers: &Headers) {
        state.stop_task();
        let task =
            Task { routing: Arc::downgrade(self), headers: headers.clone(), attempt_timeout: self.attempt_timeout };
        let _entered = self.background.get().map(Handle::enter);
        state.task = Some(tokio::spawn(task.run(Arc::clone(&self.changed))).abort_handle());
    }

    /// From now on, runs the connections and the task on the background thread, if there is one. Returns its runtime.
    /// Calls in flight finish on their old connections.
    pub(crate) fn move_to_background(&self) -> Option<&Handle> {
        let mut state = self.lock();
        if !self.is_in_background() {
            self.background.set(background::runtime()?).ok()?;
            state.connections.clear();
            state.stop_task();
        }
        self.background.get()
    }

    pub(crate) fn is_in_background(&self) -> bool {
        self.background.get().is_some()
    }

    /// The connection to this address. It connects on first use and reconnects automatically.
    pub(crate) fn connection(&self, address: &str) -> Result<Arc<Connection>, Error> {
        self.connection_in(&mut self.lock(), address)
    }

    fn connection_in(&self, state: &mut State, address: &str) -> Result<Arc<Connection>, Error> {
        let connections = &mut state.connections;
        if let Some(connection) = connections.get(address) {
            return Ok(Arc::clone(connection));
        }
        if connections.len() >= MOST_CONNECTIONS {
            connections.retain(|known, _| self.endpoints.contains(known));
        }
        let connection = Arc::new(self.open(address)?);
        connections.insert(address.into(), Arc::clone(&connection));
        Ok(connection)
    }

    /// Drops the connection to this address, so that the next request opens a new one.
    pub(crate) fn close(&self, address: &str) {
        self.lock().connections.remove(address);
    }

    fn open(&self, address: &str) -> Result<Connection, Error> {
        let _entered = self.background.get().map(Handle::enter);
        Ok(Connection::new(address, self.dialer.connect_lazy(&endpoint(address, self.connect_timeout)?)))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Routing {
    fn drop(&mut self) {
        self.lock().stop_task();
    }
}

/// Performs the router's actions. It does not keep a dropped client alive, and its methods then return `None`.
struct Task {
    routing: Weak<Routing>,
    headers: Headers,
    attempt_timeout: Duration,
}

impl Task {
    async fn run(self, changed: Arc<Notify>) -> Option<()> {
        let mut probes = FuturesUnordered::<BoxFuture<'_, Option<()>>>::new();
        let mut members = pending().boxed();
        loop {
            while let Some(action) = self.with_router(Router::next_action)? {
                match action {
                    Action::Probe(address) => probes.push(self.probe(address).boxed()),
                    Action::Reconnect(address) => probes.push(self.reconnect(address).boxed()),
                    Action::Close(address) => self.routing.upgrade()?.close(&address),
                    Action::FollowMembers(addresses) => members = self.follow_members(addresses).boxed(),
                    Action::LeaveCluster(others) => self.headers.cluster.leave_for(others),
                }
            }

            let deadline = self.with_router(|router, _| router.deadline())?;
            tokio::select! {
                biased;
                Some(_) = probes.next() => {}
                _ = &mut members => {
                    members = pending().boxed();
                    self.with_router(Router::members_failed)?;
                }
                () = changed.notified() => {}
                () = sleep_until(deadline.unwrap_or_else(Instant::now)), if deadline.is_some() => {}
            }
        }
    }

    fn with_router<T>(&self, step: impl FnOnce(&mut Router, Instant) -> T) -> Option<T> {
        Some(self.routing.upgrade()?.with_router(step))
    }

    /// A client on a slow link allows its attempts more time, and its own requests need as much.
    fn timeout(&self, timer: Timer) -> Duration {
        timer.duration().max(self.attempt_timeout)
    }

    fn connection(&self, address: &str) -> Option<Arc<Connection>> {
        self.routing.upgrade()?.connection(address).ok()
    }

    async fn probe(&self, address: String) -> Option<()> {
        let connection = self.connection(&address)?;
        let outcome = requests::probe(&connection, &self.headers, self.timeout(Timer::Probe)).await;
        // The address may be a load balancer, or a name that now leads elsewhere.
        if matches!(outcome, Probed::OtherCluster(_)) {
            self.routing.upgrade()?.close(&address);
        }
        self.with_router(|router, now| router.probed(now, &address, outcome))
    }

    /// The old connection stays in use until the new one responds, because a name lookup or a handshake can be slow.
    async fn reconnect(&self, address: String) -> Option<()> {
        let old = self.routing.upgrade()?.lock().connections.get(&address).cloned()?;
        let new = self.routing.upgrade()?.open(&address).ok()?.replacing(&old);
        let was_dead = timeout(self.timeout(Timer::Gone), requests::compare(&old, &new)).await.ok()??;

        let routing = self.routing.upgrade()?;
        *routing.lock().connections.get_mut(&address).filter(|current| Arc::ptr_eq(current, &old))? = Arc::new(new);
        self.with_router(|router, now| router.reconnected(now, &address, was_dead))
    }

    /// Returns when the first ready node among these is of no more use, or if there is none.
    async fn follow_members(&self, addresses: Vec<String>) -> Option<()> {
        for address in addresses {
            let Some(connection) = self.connection(&address) else { continue };
            let (outcome, is_ready) = requests::readiness(&connection, &self.headers, self.timeout(Timer::Probe)).await;
            self.with_router(|router, now| router.probed(now, &address, outcome))?;

            // A node that is not ready may have been removed long ago.
            if is_ready {
                let report = |members| _ = self.with_router(|router, now| router.listed(now, members));
                return requests::follow_members(&connection, &self.headers, report).await;
            }
        }
        None
    }
}
