//! The gRPC metadata that identifies a process, and the detection of two processes with one identity.
//!
//! A node on a copied data folder has the same name and ids as the original, so the two keep displacing each other at a
//! peer. That alone proves nothing, because the frames of an exited process may arrive late. So a displaced process
//! gets a token, and presents it when it reconnects. If both present a token in turn, both are alive.

use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::{SystemTime, UNIX_EPOCH};

use gossip_client::OpId;
use tonic::metadata::MetadataMap;

const PROCESS: &str = "gossip-process";
const ADDRESS: &str = "gossip-address";
/// In a response, a token that says another process has displaced the caller. In a request, that token.
const DISPLACED: &str = "gossip-displaced";

/// This process's number. One that began later has a higher one, as far as clocks agree.
static OWN: LazyLock<u64> = LazyLock::new(|| {
    let began = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64;
    began << 20 | random() >> 44
});

fn random() -> u64 {
    OpId::random().get() as u64
}

/// What a process says of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Presence {
    /// Its number; 0 from a build that does not say it.
    pub(super) process: u64,
    /// Where it is, if that may be news.
    pub(super) address: Option<String>,
    /// The token that it was given with the loss of its place; 0: none.
    pub(super) token: u64,
}

impl Presence {
    /// Of this process.
    pub(super) fn own(address: Option<&str>, token: u64) -> Self {
        Presence { process: *OWN, address: address.map(str::to_owned), token }
    }

    pub(super) fn write(&self, metadata: &mut MetadataMap) {
        metadata.insert(PROCESS, self.process.into());
        metadata.insert(DISPLACED, self.token.into());
        if let Some(address) = self.address.as_ref().and_then(|address| address.parse().ok()) {
            metadata.insert(ADDRESS, address);
        }
    }

    pub(super) fn read(metadata: &MetadataMap) -> Self {
        let text = |key: &'static str| metadata.get(key).and_then(|value| value.to_str().ok());
        let number = |key| text(key).and_then(|text| text.parse().ok()).unwrap_or_default();
        Presence { process: number(PROCESS), address: text(ADDRESS).map(str::to_owned), token: number(DISPLACED) }
    }
}

/// Tells a process that another one took its place.
pub(super) fn write_token(token: u64, metadata: &mut MetadataMap) {
    metadata.insert(DISPLACED, token.into());
}

/// The token in an answer; 0: none.
pub(super) fn read_token(metadata: &MetadataMap) -> u64 {
    Presence::read(metadata).token
}

/// The current process of each peer.
#[derive(Debug, Default)]
pub(super) struct Processes(BTreeMap<u64, PeerProcess>);

#[derive(Debug, Default)]
struct PeerProcess {
    holder: u64,
    /// How often in a row the holder and the one before it came back with a token.
    returns: u32,
    lost: Option<Lost>,
    /// The later one of two that are alive.
    twin: Option<u64>,
}

#[derive(Debug)]
struct Lost {
    process: u64,
    token: u64,
}

/// The verdict on a connecting process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Entry {
    /// It has it. If another one had it before, that one is given this token; 0: it was none that says its number.
    Taken(u64),
    /// It is the later one of two that are alive. `first`: this has just shown.
    Twin { first: bool },
}

impl Processes {
    /// Gives the place of `node` to the process that says this, if there is no doubt about it.
    pub(super) fn enter(&mut self, node: u64, presence: &Presence) -> Entry {
        let place = self.0.entry(node).or_default();
        let token = random() | 1;
        let process = presence.process;
        if process == 0 || process == place.holder {
            place.holder = process;
            return Entry::Taken(0);
        }
        if place.twin == Some(process) {
            return Entry::Twin { first: false };
        }
        let back = place.lost.take().is_some_and(|lost| lost.process == process && lost.token == presence.token);
        place.returns = if back { place.returns + 1 } else { 0 };
        if place.returns >= 2 && place.twin.is_none() {
            let later = process.max(place.holder);
            place.twin = Some(later);
            if later == process {
                return Entry::Twin { first: true };
            }
        }
        if place.holder != 0 {
            place.lost = Some(Lost { process: place.holder, token });
        }
        place.holder = process;
        Entry::Taken(token)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Asks for the place of node 7 and answers the token for the one before.
    fn enter(places: &mut Processes, process: u64, token: u64) -> Option<u64> {
        match places.enter(7, &Presence { process, address: None, token }) {
            Entry::Taken(token) => Some(token),
            Entry::Twin { .. } => None,
        }
    }

    #[test]
    fn of_two_that_are_alive_the_later_one_has_to_go() {
        let mut places = Processes::default();
        enter(&mut places, 10, 0).unwrap();
        let for_first = enter(&mut places, 20, 0).unwrap();
        let for_second = enter(&mut places, 10, for_first).unwrap();
        assert_eq!(enter(&mut places, 20, for_second), None);
        assert_eq!(enter(&mut places, 20, 0), None, "it comes back without a token");
        assert!(enter(&mut places, 10, 0).is_some());
        // Whatever began in a third place later is another matter.
        assert!(enter(&mut places, 30, 0).is_some());
    }

    #[test]
    fn the_later_one_is_told_also_when_the_earlier_one_gives_the_proof() {
        let mut places = Processes::default();
        enter(&mut places, 20, 0).unwrap();
        let for_later = enter(&mut places, 10, 0).unwrap();
        let for_earlier = enter(&mut places, 20, for_later).unwrap();
        assert!(enter(&mut places, 10, for_earlier).is_some());
        assert_eq!(enter(&mut places, 20, 0), None);
    }

    #[test]
    fn what_an_ended_process_sent_and_restarts_prove_nothing() {
        let mut places = Processes::default();
        for round in 0..100 {
            // What the old one sent comes late, behind what the new one sent.
            assert!(enter(&mut places, 10, 0).is_some());
            assert!(enter(&mut places, 20 + round % 2, 0).is_some());
        }
        // It was displaced by what came late, and is alive; the other one is not.
        let token = enter(&mut places, 10, 0).unwrap();
        assert!(enter(&mut places, 21, token).is_some());
        assert!(enter(&mut places, 30, 0).is_some());
    }

    #[test]
    fn it_survives_the_wire() {
        let presence = Presence { process: u64::MAX, address: Some("[::1]:7001".into()), token: 5 };
        let mut metadata = MetadataMap::new();
        presence.write(&mut metadata);
        assert_eq!(Presence::read(&metadata), presence);
        assert_eq!(Presence::read(&MetadataMap::new()), Presence::default());
    }
}
