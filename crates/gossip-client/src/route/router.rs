//! Decides where the next attempt goes. This is a state machine without I/O.
//!
//! * Calls go to the leader. An endpoint that leads to a node replaces that node's own address.
//! * Without a usable leader, calls stay at one address until an attempt fails there. The endpoints take turns, and
//!   those that are down come last. A learned address gets a turn only if it is up and all endpoints have failed.
//! * If the client cannot use the leader that a redirect names, other nodes forward its calls.
//! * An outcome is outdated if its attempt began before the one that brought the latest news about the leader.
//! * Failures cause the probes, so a client whose calls succeed sends none.

mod members;
mod messages;
mod record;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};

use tokio::time::Instant;

use self::members::MembersRequest;
pub(crate) use self::messages::{Action, Outage, Outcome, Probed, Route};
use self::record::{Record, State};
use crate::timer::Timer;

/// Redirects add addresses, and only a list of members removes them. Beyond this number, a new one replaces
/// an old one.
const MOST_LEARNED: usize = 64;

#[derive(Debug)]
pub(crate) struct Router {
    /// In the order of their turns. A failure moves a record to the end.
    records: Vec<Record>,
    /// The address that the calls use.
    current: String,
    leader: Option<Leader>,
    /// The start of the attempt that brought the latest news about the leader.
    as_of: Option<Instant>,
    /// Set by a failure, and cleared by a success.
    outage: Option<Outage>,
    /// The members' own addresses, by node id.
    members: BTreeMap<u64, String>,
    members_request: MembersRequest,
    search: Option<Search>,
    actions: VecDeque<Action>,
}

#[derive(Debug)]
struct Leader {
    address: String,
    /// The address that has named it, and when. `None` if it has committed a write since.
    named: Option<(String, Instant)>,
    /// Until when it is expected back, because the client's own link seems to have failed.
    expected_until: Option<Instant>,
}

/// The search for a node of the client's cluster, after an endpoint has led to another cluster.
#[derive(Clone, Copy, Debug)]
struct Search {
    next_probes: Instant,
    end: Instant,
}

impl Router {
    /// `endpoints` must not be empty.
    pub(crate) fn new(now: Instant, endpoints: &[String]) -> Self {
        let mut records: Vec<Record> = Vec::new();
        for endpoint in endpoints {
            if records.iter().all(|record| record.address != *endpoint) {
                records.push(Record::new(now, endpoint, true));
            }
        }
        Router {
            current: records[0].address.clone(),
            records,
            leader: None,
            as_of: None,
            outage: None,
            members: BTreeMap::new(),
            members_request: MembersRequest::new(),
            search: None,
            actions: VecDeque::new(),
        }
    }

    /// The destination of an attempt that starts now.
    pub(crate) fn route(&mut self, now: Instant, is_retry: bool) -> Route {
        let is_direct = self.choose_address(now);
        if !self.members_request.is_at(&self.current) {
            self.members_request.restart_soon(now);
        }

        // A forwarded call does not reveal a new leader. So a first attempt is forwarded only if it would
        // just be redirected.
        let is_named = self.leader.as_ref().is_some_and(|leader| leader.named.is_some());
        let forward = !is_direct && is_named && (is_retry || self.would_redirect(now));
        Route { address: self.current.clone(), forward }
    }

    /// Why calls do not reach the leader now. Forwarded calls end an outage, unless a direct route is about to work.
    pub(crate) fn outage(&self, now: Instant) -> Option<Outage> {
        let expected_until = self.leader.as_ref().and_then(|leader| leader.expected_until);
        let is_expected = expected_until.is_some_and(|until| now < until);
        let awaits_leader = is_expected && self.leader_record().is_some_and(Record::is_down);
        let awaits_route = awaits_leader || self.awaits_identification(now);
        self.outage.or(awaits_route.then_some(Outage::Suspected))
    }

    /// Whether the client cannot reach the node that has this own address.
    pub(crate) fn is_down(&self, address: &str) -> bool {
        self.record_for(address).is_some_and(Record::is_down)
    }

    /// Records the outcome of an attempt that went to `address` at the time `sent`.
    pub(crate) fn observe(&mut self, now: Instant, address: &str, sent: Instant, outcome: Outcome) {
        let is_outdated = self.as_of.is_some_and(|as_of| sent < as_of);
        match outcome {
            Outcome::Committed | Outcome::Served => {
                self.set_state(now, address, State::Up);
                self.end_outage(now);
                if outcome == Outcome::Committed && !is_outdated {
                    self.set_leader(now, sent, Leader { address: address.into(), named: None, expected_until: None });
                }
            }
            _ if is_outdated => {}
            Outcome::Redirected { leader, was_forwarded } => self.redirected(now, address, sent, leader, was_forwarded),
            Outcome::Unable => self.unable(now, address, sent),
            Outcome::Broken => self.broken(now, address, sent),
            Outcome::Unreachable | Outcome::TimedOut => {
                self.set_state(now, address, State::Down);
                self.fail(now, address, Outage::Suspected);
                if outcome == Outcome::TimedOut {
                    self.reconnect(now, address, now);
                }
            }
        }
    }

    /// Records a success of a call that has chosen its own node. It says nothing about the leader, but it has used the
    /// connection of the routed calls, which may have to be replaced later.
    pub(crate) fn served_pinned(&mut self, address: &str) {
        if let Some(record) = self.record_mut(address) {
            record.has_responded = true;
        }
    }

    /// Records the outcome of a probe.
    pub(crate) fn probed(&mut self, now: Instant, address: &str, outcome: Probed) {
        let is_leader = self.leader.as_ref().is_some_and(|leader| leader.address == address);
        let Some(record) = self.records.iter_mut().find(|record| record.address == address) else { return };
        record.probed = None;
        record.other_cluster = None;

        match outcome {
            Probed::Member { node_id, own_address } => {
                record.set_state(now, State::Up);
                if record.is_endpoint {
                    record.own_address = own_address.or_else(|| self.members.get(&node_id).cloned());
                }
                self.search = None;
                self.remove_learned(|_| false);
            }
            Probed::Anonymous if record.is_endpoint || is_leader => record.set_state(now, State::Up),
            Probed::OtherCluster(identity) => {
                record.set_state(now, State::Down);
                record.other_cluster = Some(identity);
            }
            // On a narrow link, a probe waits behind calls that succeed.
            Probed::NoResponse if record.state == State::Up => {}
            Probed::NoResponse | Probed::Anonymous => record.set_state(now, State::Down),
        }
    }

    /// Records that a new connection has replaced the old one. `was_dead` says that it has responded first.
    pub(crate) fn reconnected(&mut self, now: Instant, address: &str, was_dead: bool) {
        if self.members_request.is_at(address) {
            self.members_request.restart_soon(now);
        }
        if !was_dead {
            return;
        }

        self.probe_at_once(now, |record| record.address == address && record.is_down());
        // A firewall that has lost one connection has probably lost all. Each would otherwise cost a call a timeout.
        for other in self.addresses(|record| record.address != address) {
            self.reconnect(now, &other, now);
        }
    }

    /// Records a list of the members' own addresses, by node id.
    pub(crate) fn listed(&mut self, now: Instant, members: BTreeMap<u64, String>) {
        let is_member = |address: &String| members.values().any(|member| member == address);
        for endpoint in self.records.iter_mut().filter(|record| record.is_endpoint) {
            // A removed node's machine may be switched off, and would cost a call a timeout.
            if endpoint.own_address.take_if(|address| !is_member(address)).is_some() {
                endpoint.set_state(now, State::Down);
            }
            if is_member(&endpoint.address) {
                endpoint.own_address = Some(endpoint.address.clone());
            }
        }

        // The list may be older than the last redirect.
        let leader = self.leader.as_ref().map(|leader| leader.address.clone());
        self.remove_learned(|address| !is_member(address) && Some(address) != leader.as_ref());
        members.values().for_each(|address| self.learn(now, address));
        self.members = members;
        self.members_request.recover(now);

        if self.records.iter().any(|record| !record.is_endpoint) {
            self.probe_at_once(now, Record::is_unidentified);
        }
    }

    /// Records that the request for the members has failed.
    pub(crate) fn members_failed(&mut self, now: Instant) {
        self.members_request.failed(now);
    }

    /// Begins to search for the client's own cluster, because an endpoint has led to another.
    pub(crate) fn start_search(&mut self, now: Instant) {
        self.search.get_or_insert(Search { next_probes: now, end: Timer::Gone.after(now) });
    }

    /// Returns the next action. After each change, and at the [`Router::deadline`], call this until it returns `None`.
    pub(crate) fn next_action(&mut self, now: Instant) -> Option<Action> {
        if self.members_request.start(now, &self.current) {
            let mut records = Vec::from_iter(&self.records);
            records.sort_by_key(|record| (record.is_down(), record.address != self.current, !record.is_endpoint));
            return Some(Action::FollowMembers(records.iter().map(|record| record.address.clone()).collect()));
        }
        if self.search.take_if(|search| search.end <= now).is_some() {
            let endpoints = self.records.iter().filter(|record| record.is_endpoint);
            return Some(Action::LeaveCluster(endpoints.filter_map(|record| record.other_cluster.clone()).collect()));
        }
        if let Some(search) = self.search.as_mut().filter(|search| search.next_probes <= now) {
            search.next_probes = Timer::Grace.after(now);
            self.probe(now, |_| true);
        }
        self.actions.pop_front()
    }

    pub(crate) fn has_actions(&self) -> bool {
        !self.actions.is_empty()
    }

    /// When the next timer expires.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let search = self.search.map(|search| search.next_probes.min(search.end));
        search.into_iter().chain(self.members_request.due).min()
    }
}

/// The choice of an address.
impl Router {
    /// Updates the current address, and returns whether it is the leader's.
    fn choose_address(&mut self, now: Instant) -> bool {
        // The calls leave an endpoint for the leader's own address only when they fail there, because it may
        // lead to the leader.
        let may_leave_endpoint = self.outage.is_some() && !self.awaits_identification(now);
        let leader = self.leader_record().filter(|record| match record.state {
            State::Unknown => record.is_endpoint || record.address == self.current || may_leave_endpoint,
            State::Up => true,
            State::Down => false,
        });
        let is_direct = leader.is_some();
        let current = || self.record_for(&self.current).filter(|record| !record.is_down());
        let chosen = leader.or_else(current).unwrap_or_else(|| self.next_in_turn());
        if chosen.address != self.current {
            self.current = chosen.address.clone();
        }
        is_direct
    }

    fn next_in_turn(&self) -> &Record {
        let may_use_learned = self.have_endpoints_failed();
        let is_usable = |record: &&Record| record.is_endpoint || may_use_learned && record.state == State::Up;
        let usable = self.records.iter().filter(is_usable);
        usable.min_by_key(|record| record.is_down()).expect("there is an endpoint")
    }

    fn have_endpoints_failed(&self) -> bool {
        self.records.iter().filter(|record| record.is_endpoint).all(|record| record.has_failed || record.is_down())
    }

    /// The best record that leads to this address.
    fn record_for(&self, address: &str) -> Option<&Record> {
        let records = self.records.iter().filter(|record| record.leads_to(address));
        records.min_by_key(|record| (record.is_down(), record.address != address))
    }

    fn leader_record(&self) -> Option<&Record> {
        self.record_for(&self.leader.as_ref()?.address)
    }

    /// Whether a probe may soon show that an endpoint leads to the leader, whose own address would be used otherwise.
    fn awaits_identification(&self, now: Instant) -> bool {
        let is_pending =
            |record: &Record| record.probed.is_some() && record.is_unidentified() && !record.is_probe_late(now);
        let is_untried = |leader: &Record| !leader.is_endpoint && leader.state == State::Unknown;
        self.records.iter().any(is_pending) && self.leader_record().is_some_and(is_untried)
    }

    /// The address that has named the leader, and when, if the leader was already down then.
    fn redirect_to_down_leader(&self) -> Option<&(String, Instant)> {
        let record = self.leader_record().filter(|record| record.is_down())?;
        self.leader.as_ref()?.named.as_ref().filter(|(_, at)| record.since <= *at)
    }

    /// Whether the current address has just named a leader that is down.
    fn would_redirect(&self, now: Instant) -> bool {
        self.redirect_to_down_leader()
            .is_some_and(|(from, at)| *from == self.current && now < Timer::Recheck.after(*at))
    }
}

/// The effects of outcomes.
impl Router {
    fn redirected(&mut self, now: Instant, from: &str, sent: Instant, address: String, was_forwarded: bool) {
        if self.records.iter().any(|record| record.address == from && record.leads_to(&address)) {
            // The node has named itself, or a load balancer now leads to another node.
            self.probe(now, |record| record.address == from && record.address != address);
            return self.unable(now, from, sent);
        }

        self.learn(now, &address);
        let earlier = self.leader.as_ref().filter(|leader| leader.address == address);
        let mut expected_until = earlier.and_then(|leader| leader.expected_until);
        let is_repeated = earlier.is_some() && self.redirect_to_down_leader().is_some();

        // The client's own link may have failed, so the first redirect to a leader that is down causes a
        // probe at once.
        if self.is_down(&address) && !is_repeated {
            let was_reachable = self.record_for(&address).is_some_and(|record| record.has_responded);
            let is_down_with_others = self.records.iter().filter(|record| record.is_down()).count() > 1;
            expected_until = (was_reachable && is_down_with_others).then(|| Timer::Grace.after(now));
            self.probe_at_once(now, |record| record.leads_to(&address));
        }

        self.set_leader(now, sent, Leader { address, named: Some((from.into(), now)), expected_until });
        self.set_state(now, from, State::Up);
        if was_forwarded {
            self.fail(now, from, Outage::Suspected);
            self.reconnect(now, from, Timer::Grace.after(sent));
        } else {
            self.end_turn(now, from, Outage::Suspected);
        }
    }

    fn unable(&mut self, now: Instant, address: &str, sent: Instant) {
        self.forget_leader_at(address, sent);
        self.set_state(now, address, State::Up);
        self.fail(now, address, Outage::Confirmed);
        self.reconnect(now, address, Timer::Grace.after(sent));
    }

    /// One broken connection says little about a node. The address is down if the next one breaks too.
    fn broken(&mut self, now: Instant, address: &str, sent: Instant) {
        self.forget_leader_at(address, sent);
        if let Some(record) = self.record_mut(address) {
            match record.state {
                State::Up => record.set_state(now, State::Unknown),
                State::Unknown if record.since <= sent => record.set_state(now, State::Down),
                State::Unknown | State::Down => {}
            }
        }
        self.fail(now, address, Outage::Suspected);
    }

    fn fail(&mut self, now: Instant, address: &str, outage: Outage) {
        if let Some(record) = self.record_mut(address) {
            record.has_failed = true;
        }
        self.end_turn(now, address, outage);
    }

    /// Moves the calls away from this address, and probes those that might serve instead.
    fn end_turn(&mut self, now: Instant, address: &str, outage: Outage) {
        self.outage = Some(outage);
        if let Some(index) = self.records.iter().position(|record| record.address == address) {
            self.records[index..].rotate_left(1);
        }
        if self.current == address {
            self.current = self.next_in_turn().address.clone();
        }

        let current = self.current.clone();
        let leader = self.leader_record().map(|record| record.address.clone());
        let may_use_learned = self.have_endpoints_failed();
        self.probe(now, |record| {
            let is_leader = Some(&record.address) == leader.as_ref();
            let is_candidate = if record.is_endpoint || is_leader {
                record.is_down()
            } else {
                may_use_learned && record.state != State::Up
            };
            // The retry itself tests the current address.
            is_candidate && record.address != current
        });
    }

    fn end_outage(&mut self, now: Instant) {
        if self.outage.take().is_some() {
            self.records.iter_mut().for_each(|record| record.has_failed = false);
            self.members_request.recover(now);
        }
    }

    fn set_leader(&mut self, now: Instant, sent: Instant, leader: Leader) {
        let is_new = self.leader.as_ref().is_none_or(|earlier| earlier.address != leader.address);
        if is_new && self.record_for(&leader.address).is_some_and(|record| !record.is_endpoint) {
            let follower = leader.named.as_ref().map(|(from, _)| from);
            self.probe_at_once(now, |record| record.is_unidentified() && Some(&record.address) != follower);
        }
        self.leader = Some(leader);
        self.as_of = Some(sent);
    }

    fn forget_leader_at(&mut self, address: &str, sent: Instant) {
        if self.leader_record().is_some_and(|record| record.address == address) {
            self.leader = None;
            self.as_of = Some(sent);
        }
    }
}

/// Changes of the records.
impl Router {
    fn addresses(&self, is_chosen: impl Fn(&Record) -> bool) -> Vec<String> {
        self.records.iter().filter(|record| is_chosen(record)).map(|record| record.address.clone()).collect()
    }

    fn record_mut(&mut self, address: &str) -> Option<&mut Record> {
        self.records.iter_mut().find(|record| record.address == address)
    }

    fn set_state(&mut self, now: Instant, address: &str, state: State) {
        if let Some(record) = self.record_mut(address) {
            record.set_state(now, state);
        }
    }

    fn learn(&mut self, now: Instant, address: &str) {
        if self.record_for(address).is_some() {
            return;
        }
        let learned = self.addresses(|record| !record.is_endpoint);
        if learned.len() >= MOST_LEARNED {
            self.remove_learned(|other| *other == learned[0]);
        }
        self.records.push(Record::new(now, address, false));
    }

    /// Removes the obsolete learned addresses, and those that an endpoint leads to.
    fn remove_learned(&mut self, is_obsolete: impl Fn(&String) -> bool) {
        let removed = self.addresses(|record| {
            let has_endpoint = self.records.iter().any(|other| other.own_address.as_ref() == Some(&record.address));
            !record.is_endpoint && (has_endpoint || is_obsolete(&record.address))
        });
        self.records.retain(|record| !removed.contains(&record.address));
        self.actions.extend(removed.into_iter().map(Action::Close));
    }

    fn probe_at_once(&mut self, now: Instant, is_chosen: impl Fn(&Record) -> bool) {
        self.records.iter_mut().filter(|record| is_chosen(record)).for_each(|record| record.reset_probes(now));
        self.probe(now, is_chosen);
    }

    /// Probes the chosen addresses whose pause is over. If the previous probe is late, the connection may be dead.
    fn probe(&mut self, now: Instant, is_chosen: impl Fn(&Record) -> bool) {
        let mut late = Vec::new();
        for record in self.records.iter_mut().filter(|record| is_chosen(record)) {
            if !record.start_probe(now) {
                continue;
            }
            self.actions.push_back(Action::Probe(record.address.clone()));
            if record.is_probe_late(now) {
                late.push(record.address.clone());
            }
        }
        late.iter().for_each(|address| self.reconnect(now, address, now));
    }

    /// Asks for a new connection if the reasons for one have lasted until `first`.
    fn reconnect(&mut self, now: Instant, address: &str, first: Instant) {
        let has_several_endpoints = self.records.iter().filter(|record| record.is_endpoint).count() > 1;
        let Some(record) = self.record_mut(address) else { return };

        // After a fail-over, a first handshake may be queued behind thousands of others, and a second would
        // lengthen that queue.
        let may_be_queued = record.is_endpoint && !record.has_responded && has_several_endpoints;
        if !may_be_queued && record.start_reconnect(now, first) {
            self.actions.push_back(Action::Reconnect(address.into()));
        }
    }
}
