//! Which node to ask, and the connections.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use gossip_tls::Dialer;
use tokio::time::Instant;
use tonic::transport::{Channel, Endpoint};

use crate::error::Error;
use crate::pipeline::Pipeline;

/// The way to one node.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) channel: Channel,
    pub(crate) pipeline: Pipeline,
}

/// Where an attempt goes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    /// To whom the last answer or hint pointed.
    Stay,
    /// To the leader, which is at this address according to the node at `from`.
    To { leader: String, from: String },
    /// Away from the address that just failed.
    Away(String),
}

/// The node to ask.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Choice {
    pub(crate) address: String,
    /// The leader's own address does not answer from here: the node that is asked should pass the request on.
    pub(crate) forward: bool,
    /// Addresses that did not answer before. Somebody should look on the side whether they do again.
    pub(crate) look_at: Vec<String>,
}

/// The known addresses, the one in favour, and a connection to each that was asked. Shared by all clones of a client.
///
/// A node knows the leader by the address that the nodes use. Behind published ports or NAT a client cannot reach that address, but
/// may reach the same node by one of its own endpoints. So an address that did not answer is passed over until it answers again, and
/// calls go round the endpoints meanwhile.
#[derive(Debug)]
pub(crate) struct Pool {
    endpoints: Vec<String>,
    connect: Duration,
    dialer: Dialer,
    /// Whether any call has succeeded.
    has_succeeded: AtomicBool,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    favourite: String,
    channels: HashMap<String, Arc<Connection>>,
    silent: HashMap<String, Silence>,
    /// Counts the turns away from an address.
    turns: u64,
    /// The turn in which each endpoint was last left.
    left: HashMap<String, u64>,
    /// What is left of the time that the ends of runtimes may take.
    last_wait: Duration,
}

/// An address that did not answer.
#[derive(Clone, Copy, Debug)]
struct Silence {
    look_at: Instant,
    pause: Duration,
}

/// How long the end of a runtime may wait until the leases of dropped guards are given back, for all guards of a client together.
pub const LAST_WAIT: Duration = Duration::from_secs(1);

/// Hints of leaders that are no endpoints of ours add connections; past this many, those go.
const MOST_CHANNELS: usize = 64;

/// So many calls that were given up are remembered, so that their late answers are known for what they are.
const GIVEN_UP: usize = 1_024;

/// From the moment that an address did not answer to the next look at it; the pause doubles up to [`LONGEST_PAUSE`].
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

impl Pool {
    /// Of these addresses, each `host:port` or `http://host:port`, or several with commas between them. Connects to none yet.
    pub(crate) fn new(endpoints: Vec<String>, connect: Duration, dialer: Dialer) -> Result<Pool, Error> {
        // One text may name several, as `GOSSIP_ENDPOINTS` does.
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
            turns: 0,
            left: HashMap::new(),
            last_wait: LAST_WAIT,
        });
        Ok(Pool { endpoints, connect, dialer, has_succeeded: AtomicBool::new(false), state })
    }

    /// With what is known of the nodes, but without connections: those belong to the runtime that made them.
    pub(crate) fn afresh(&self) -> Pool {
        let state = self.lock();
        let state = State {
            favourite: state.favourite.clone(),
            channels: HashMap::new(),
            silent: state.silent.clone(),
            left: state.left.clone(),
            ..*state
        };
        Pool {
            endpoints: self.endpoints.clone(),
            connect: self.connect,
            dialer: self.dialer.clone(),
            has_succeeded: AtomicBool::new(self.has_succeeded()),
            state: Mutex::new(state),
        }
    }

    /// How long the end of a runtime may still wait for a lease to be given back.
    pub(crate) fn last_wait(&self) -> Duration {
        self.lock().last_wait
    }

    /// It has waited for so long.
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

    /// The address to ask. Many calls may fail at one address at once: only the first of them turns all away from it.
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
                state.leave(&from, &self.endpoints);
                if !forward {
                    state.favourite = leader;
                }
            }
            Direction::Away(failed) => {
                forward = state.silent.contains_key(&failed) && !self.endpoints.contains(&failed);
                state.leave(&failed, &self.endpoints);
            }
        }
        Choice { address: state.favourite.clone(), forward, look_at: state.due() }
    }

    /// This address did not answer. Others are asked until [`Pool::answers`].
    pub(crate) fn is_silent(&self, address: &str) {
        let silence = Silence { look_at: Instant::now() + FIRST_PAUSE, pause: FIRST_PAUSE };
        self.lock().silent.entry(address.to_string()).or_insert(silence);
    }

    /// This address answered.
    pub(crate) fn answers(&self, address: &str) {
        self.lock().silent.remove(address);
    }

    /// Adds to a failure that the leader could not be asked, where that is so.
    pub(crate) fn explain(&self, mut error: Error) -> Error {
        if let Some(leader) = error.leader_address()
            && self.lock().silent.contains_key(bare(leader))
        {
            error.message = format!("{}; the leader's address {leader} does not answer from here", error.message);
        }
        error
    }

    /// The connection to this address; it comes about with its first use and again by itself after it broke.
    pub(crate) fn connection(&self, address: &str) -> Result<Arc<Connection>, Error> {
        let mut state = self.lock();
        if let Some(channel) = state.channels.get(address) {
            return Ok(channel.clone());
        }
        if state.channels.len() >= MOST_CHANNELS {
            state.channels.retain(|known, _| self.endpoints.contains(known));
            state.silent.retain(|known, _| self.endpoints.contains(known));
        }
        let channel = self.dialer.connect_lazy(&endpoint(address, self.connect)?);
        let connection = Arc::new(Connection { channel, pipeline: Pipeline::default() });
        state.channels.insert(address.to_string(), Arc::clone(&connection));
        Ok(connection)
    }

    /// The next call to this address makes a new connection.
    pub(crate) fn forget(&self, address: &str) {
        self.lock().channels.remove(address);
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }
}

impl State {
    /// Turns to the endpoint that was left longest ago, those that do not answer last.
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

    /// The silent addresses that nobody has looked at for a while.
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
    // A pinged connection notices a peer that vanished without a word; the answers in flight then fail instead of waiting.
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
    // A call that is given up leaves an answer that comes too late. By default the connection, with all renewals on it, ends after
    // 1,024 of those in its life.
    Ok(endpoint.http2_max_concurrent_reset_streams(GIVEN_UP).http2_max_local_error_reset_streams(None::<usize>))
}

#[cfg(test)]
mod tests {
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
    fn it_stays_follows_and_goes_round() {
        let pool = pool(&["a:1", "http://b:2/", "c:3"]).unwrap();
        let ask = |direction| pool.choose(direction).address;
        assert_eq!(ask(Direction::Stay), "a:1");
        assert_eq!(ask(away("a:1")), "b:2");
        assert_eq!(ask(away("a:1")), "b:2", "another call turned away already");
        assert_eq!(ask(to("c:3", "b:2")), "c:3");
        assert_eq!(ask(away("c:3")), "a:1");
        assert_eq!(ask(to("d:4", "a:1")), "d:4", "a leader that is no endpoint of ours");
        assert_eq!(ask(away("d:4")), "b:2", "not back to the node that named it");
        assert_eq!(ask(Direction::Stay), "b:2");
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_that_does_not_answer_is_looked_for_at_the_other_endpoints() {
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
        assert!(pool.choose(to("internal:1", "b:2")).look_at.is_empty(), "one look at a time");
        pool.answers("internal:1");
        let choice = pool.choose(to("internal:1", "c:3"));
        assert_eq!((&choice.address[..], choice.forward), ("internal:1", false));
    }

    #[test]
    fn endpoints_that_do_not_answer_come_last() {
        let pool = pool(&["a:1", "b:2", "c:3"]).unwrap();
        pool.is_silent("a:1");
        assert_eq!(pool.choose(Direction::Stay).address, "b:2", "a new call does not begin at a dead node");
        assert_eq!(pool.choose(away("b:2")).address, "c:3");
        assert_eq!(pool.choose(away("c:3")).address, "b:2");
        pool.is_silent("b:2");
        pool.is_silent("c:3");
        assert_eq!(pool.choose(away("b:2")).address, "a:1", "none answers: all are tried in turn");
    }

    #[test]
    fn several_endpoints_may_stand_in_one_text() {
        assert_eq!(pool(&["a:1, http://b:2/,", "[::1]:3"]).unwrap().endpoints(), ["a:1", "b:2", "[::1]:3"]);
    }

    #[test]
    fn bad_endpoints_are_named() {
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
}
