//! The leader's side of the policy: it times one entry after another.
//!
//! The followers alone can commit an entry, but raft applies it only once it is durable here too. So a slow leader
//! delays every response, and the followers' acknowledgements show how fast the commit would be without it.
//!
//! A silent voter may be down, or only cut off from the leader. The leader assumes that it is fast,
//! and leaves the decision to the followers, which can ping it.

use std::collections::BTreeMap;
use std::time::Duration;

use super::peers::Peers;
use super::types::{Cause, Delay, SLOW, View, doubled, tolerated};
use crate::consensus::ids::NodeId;
use crate::time::Time;

/// The leader hands over when its commits have taken this much longer than tolerated, in total.
const MAX_LOST: Duration = Duration::from_millis(1_800);

/// This many entries in a row without lost time show that the node can lead.
const RECOVERED: u32 = 20;

/// The slowest supported link, in bytes per second. The time that data needs at this rate is no delay, because a ping
/// cannot show that another node would send it faster.
const MIN_RATE: u64 = 64 << 10;

#[derive(Debug, Default)]
pub(super) struct Commits {
    acknowledged: BTreeMap<NodeId, u64>,
    awaited: Option<Awaited>,
    compared: Option<Compared>,
    lost: Duration,
    fast_entries: u32,
    /// Until when the leader reports itself as slow, so that a follower can take over.
    slow_until: Option<Time>,
    /// Each handover doubles [`MAX_LOST`], so they become rare if the leader's work is what makes a node slow.
    handovers: u32,
}

/// An entry that cannot be applied yet.
#[derive(Debug)]
struct Awaited {
    index: u64,
    since: Time,
    /// The most bytes that each follower has lacked. `None` once its connection has failed.
    backlogs: BTreeMap<NodeId, Option<u64>>,
}

/// An entry, and how long it took to become durable here and on a majority without this node.
#[derive(Clone, Copy, Debug)]
struct Compared {
    index: u64,
    since: Time,
    here: Option<Duration>,
    elsewhere: Option<Duration>,
}

impl Commits {
    /// Forgets the measurements of the previous term.
    pub(super) fn reset(&mut self) {
        let handovers = self.handovers.saturating_add(self.slow_until.is_some().into());
        *self = Commits { handovers, ..Commits::default() };
    }

    pub(super) fn acknowledge(&mut self, view: &View, from: NodeId, index: u64) {
        if view.voters.contains(&from) {
            let acknowledged = self.acknowledged.entry(from).or_default();
            *acknowledged = index.max(*acknowledged);
        }
    }

    pub(super) fn record_backlog(&mut self, peer: NodeId, bytes: u64) {
        if let Some(awaited) = &mut self.awaited
            && let Some(most) = awaited.backlogs.entry(peer).or_insert(Some(0))
        {
            *most = bytes.max(*most);
        }
    }

    pub(super) fn disconnect(&mut self, peer: NodeId) {
        if let Some(backlog) = self.awaited.as_mut().and_then(|awaited| awaited.backlogs.get_mut(&peer)) {
            *backlog = None;
        }
    }

    pub(super) fn awaited_entry(&self) -> Option<u64> {
        self.awaited.as_ref().map(|awaited| awaited.index)
    }

    fn followers_with(&self, index: u64) -> usize {
        self.acknowledged.values().filter(|acknowledged| **acknowledged >= index).count()
    }

    /// Whether the other voters might have committed this entry alone.
    fn is_durable_elsewhere(&self, view: &View, peers: &Peers, index: u64) -> bool {
        let followers = self.followers_with(index);
        let lacks_entry = |id: &NodeId| self.acknowledged.get(id).is_none_or(|acknowledged| *acknowledged < index);
        followers > 0 && followers + peers.silent(view).filter(lacks_entry).count() > view.peers_needed()
    }

    /// The delay that the leader reports to its followers.
    pub(super) fn delay(&self, view: &View, peers: &Peers) -> Delay {
        let accumulated = self.slow_until.map(|_| Delay { time: SLOW * 2, cause: Cause::SlowDisk });
        self.awaited_delay(view, peers).max(accumulated.unwrap_or_default())
    }

    /// How long the awaited entry has been delayed so far.
    fn awaited_delay(&self, view: &View, peers: &Peers) -> Delay {
        let Some(awaited) = &self.awaited else { return Delay::default() };
        let waited = view.now - awaited.since;
        if view.persisted < awaited.index && self.followers_with(awaited.index) > 0 {
            return Delay { time: waited, cause: Cause::SlowDisk };
        }
        let backlogs = awaited.backlogs.iter().filter(|(id, _)| peers.responds(**id));
        let bytes = view.majority_cost(backlogs.filter_map(|(_, bytes)| *bytes)).unwrap_or(0);
        let transfer = Duration::from_millis(bytes * 1_000 / MIN_RATE);
        // While it sends, the leader is not slow, but has not shown that it is fast either.
        Delay { time: waited.saturating_sub(transfer).max(waited.min(SLOW)), cause: Cause::SlowReplication }
    }

    /// Follows the log. Returns whether the leader should hand over.
    pub(super) fn update(&mut self, view: &View, peers: &Peers) -> bool {
        self.slow_until.take_if(|until| *until <= view.now);
        let (_, index) = view.log_end;
        let since = view.now;
        let done = view.committed.min(view.persisted);
        self.awaited.take_if(|awaited| awaited.index <= done);
        if self.awaited.is_none() && index > done {
            self.awaited = Some(Awaited { index, since, backlogs: BTreeMap::new() });
        }
        self.compared = self.compared.and_then(|compared| self.compare(view, peers, compared));
        if self.compared.is_none() && index > view.persisted {
            self.compared = Some(Compared { index, since, here: None, elsewhere: None });
        }
        if view.now < self.deadline() {
            return false;
        }
        self.compared = None;
        self.lost = Duration::ZERO;
        self.fast_entries = 0;
        if peers.silent(view).next().is_some() {
            self.slow_until = Some(view.now + MAX_LOST);
            return false;
        }
        self.handovers = self.handovers.saturating_add(1);
        true
    }

    /// Adds an entry to the lost time, or returns it if its share is not known yet.
    fn compare(&mut self, view: &View, peers: &Peers, mut entry: Compared) -> Option<Compared> {
        let elapsed = view.now - entry.since;
        if view.persisted >= entry.index {
            entry.here.get_or_insert(elapsed);
        }
        if self.is_durable_elsewhere(view, peers, entry.index) {
            entry.elsewhere.get_or_insert(elapsed);
        }
        let Some(here) = entry.here else { return Some(entry) };
        let lost = (self.lost + here).saturating_sub(tolerated(entry.elsewhere.unwrap_or(elapsed)));
        if entry.elsewhere.is_none() && !lost.is_zero() {
            return Some(entry);
        }
        self.lost = lost;
        self.fast_entries = if lost.is_zero() { self.fast_entries.saturating_add(1) } else { 0 };
        if self.fast_entries >= RECOVERED {
            self.handovers = 0;
        }
        None
    }

    /// When to hand over, unless the entry that is being compared becomes durable first.
    pub(super) fn deadline(&self) -> Time {
        let Some(Compared { since, here: None, elsewhere: Some(elsewhere), .. }) = self.compared else {
            return Time::MAX;
        };
        since + tolerated(elsewhere) + doubled(MAX_LOST, self.handovers).saturating_sub(self.lost)
    }
}
