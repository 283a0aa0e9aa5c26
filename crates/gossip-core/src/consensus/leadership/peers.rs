//! The latest measurement of each voter that responds.

use std::collections::BTreeMap;
use std::time::Duration;

use super::types::{Pong, ROUND_TRIPS, View};
use crate::consensus::ids::NodeId;
use crate::time::Time;

/// The longest supported round trip. A longer one is more likely a pause, and must not delay the
/// detection of the next fault.
const LONGEST_ROUND_TRIP: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct Peers(BTreeMap<NodeId, Peer>);

#[derive(Debug, Default)]
struct Peer {
    /// When the latest round trip began.
    echo: Time,
    round_trip: Option<Duration>,
    /// The latest pong, and when it arrived.
    pong: Option<(Pong, Time)>,
}

impl Peers {
    /// Records a message. The peer has kept its `echo` for up to `held`.
    pub(super) fn record_echo(&mut self, view: &View, from: NodeId, echo: Option<Time>, held: Duration) {
        if !view.voters.contains(&from) {
            return;
        }
        let peer = self.0.entry(from).or_default();
        // A repeated echo may only mean that this node's messages are lost.
        if let Some(echo) = echo.filter(|echo| peer.echo < *echo && *echo <= view.now) {
            peer.echo = echo;
            peer.round_trip = Some((view.now - echo).saturating_sub(held));
        }
    }

    pub(super) fn record_pong(&mut self, view: &View, from: NodeId, pong: Pong) {
        self.record_echo(view, from, Some(pong.sent), Duration::ZERO);
        if let Some(peer) = self.0.get_mut(&from).filter(|peer| peer.echo == pong.sent) {
            peer.pong = Some((pong, view.now));
        }
    }

    /// Forgets the peers that have stopped responding, and outdated pongs.
    pub(super) fn expire(&mut self, view: &View, timeout: Duration) {
        self.0.retain(|id, peer| {
            peer.pong.take_if(|(_, arrived)| view.now - *arrived > timeout);
            let response_time = peer.round_trip.unwrap_or_default() * ROUND_TRIPS;
            view.voters.contains(id) && view.silence(*id) <= timeout + response_time.min(LONGEST_ROUND_TRIP)
        });
    }

    pub(super) fn responds(&self, id: NodeId) -> bool {
        self.0.contains_key(&id)
    }

    /// The other voters that do not respond.
    pub(super) fn silent(&self, view: &View) -> impl Iterator<Item = NodeId> {
        view.voters.iter().copied().filter(|id| *id != view.id && !self.responds(*id))
    }

    /// The latest round trip to a peer, or zero if none has begun after `since`.
    pub(super) fn round_trip(&self, id: NodeId, since: Time) -> Duration {
        self.0.get(&id).filter(|peer| peer.echo >= since).and_then(|peer| peer.round_trip).unwrap_or_default()
    }

    pub(super) fn round_trips(&self) -> impl Iterator<Item = Duration> {
        self.0.values().filter_map(|peer| peer.round_trip)
    }

    pub(super) fn pongs(&self) -> impl Iterator<Item = (NodeId, Pong)> {
        self.0.iter().filter_map(|(id, peer)| peer.pong.map(|(pong, _)| (*id, pong)))
    }

    /// How long it would take until an entry is durable both here and on a peer. What is unknown counts as zero.
    pub(super) fn commit_time(&self, id: NodeId, own_sync: Duration) -> Duration {
        let pong = self.0.get(&id).and_then(|peer| peer.pong);
        let peer_sync = pong.map_or(Duration::ZERO, |(pong, _)| pong.sync);
        own_sync.max(peer_sync.saturating_add(self.round_trip(id, Time::ZERO)))
    }
}
