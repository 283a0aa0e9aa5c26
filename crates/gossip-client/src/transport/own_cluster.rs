//! Keeps a client in the first cluster that answers it.
//!
//! Each request names that cluster, and a node of another one rejects it. Such an address counts as unreachable. Only
//! when an endpoint leads to another cluster, and no node of the client's own responds for five seconds, does
//! the client give up on its cluster. It then moves to the other one if that was restored from the same data,
//! and fails otherwise.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use gossip_proto::identity::{CLUSTER, ClusterIdentity};
use tonic::Request;
use tonic::metadata::{Ascii, MetadataMap, MetadataValue};

use crate::transport::token::Token;

/// The credentials and the cluster that each request of a client carries.
#[derive(Clone, Debug)]
pub(crate) struct Headers {
    pub(crate) token: Option<Token>,
    pub(crate) cluster: OwnCluster,
}

impl Headers {
    pub(crate) fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Token::request(self.token.as_ref(), message);
        if let Some(header) = self.cluster.header() {
            request.metadata_mut().insert(CLUSTER, header);
        }
        request
    }
}

/// The cluster of a client. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct OwnCluster(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    chosen: Option<Chosen>,
    /// Whether the last search has found none, and none has responded since.
    is_gone: bool,
    has_met_other: bool,
}

#[derive(Clone, Debug)]
struct Chosen {
    identity: ClusterIdentity,
    header: MetadataValue<Ascii>,
}

impl Chosen {
    fn new(identity: ClusterIdentity) -> Option<Self> {
        Some(Chosen { header: identity.to_string().parse().ok()?, identity })
    }
}

impl OwnCluster {
    pub(crate) fn chosen(identity: ClusterIdentity) -> OwnCluster {
        OwnCluster(Arc::new(Mutex::new(State { chosen: Chosen::new(identity), ..State::default() })))
    }

    pub(crate) fn identity(&self) -> Option<ClusterIdentity> {
        self.lock().chosen.as_ref().map(|chosen| chosen.identity.clone())
    }

    /// A copy that later changes do not affect.
    pub(crate) fn detached(&self) -> OwnCluster {
        OwnCluster(Arc::new(Mutex::new(State { chosen: self.lock().chosen.clone(), ..State::default() })))
    }

    /// The value that names the cluster in a request.
    pub(crate) fn header(&self) -> Option<MetadataValue<Ascii>> {
        self.lock().chosen.as_ref().map(|chosen| chosen.header.clone())
    }

    /// Returns whether a response may be used. If the client has no cluster yet, a response that `can_choose` decides it.
    pub(crate) fn accepts_response(&self, metadata: &MetadataMap, can_choose: bool) -> bool {
        let mut state = self.lock();
        if state.chosen.as_ref().is_some_and(|chosen| metadata.get(CLUSTER) == Some(&chosen.header)) {
            state.is_gone = false;
            return true;
        }
        drop(state);
        ClusterIdentity::of_response(metadata).is_none_or(|identity| self.accepts(identity, can_choose))
    }

    /// Like [`OwnCluster::accepts_response`], for a node of this cluster.
    pub(crate) fn accepts(&self, identity: ClusterIdentity, can_choose: bool) -> bool {
        let mut state = self.lock();
        let own = state.chosen.as_ref().map(|chosen| &chosen.identity);
        if own.is_some_and(|own| own.differs_from(&identity)) {
            return false;
        }

        // A cluster may learn the time in its identity later than its clients learn its id.
        if can_choose && own.is_none_or(|own| own.time == 0) {
            state.chosen = Chosen::new(identity);
        }
        state.is_gone = false;
        true
    }

    pub(crate) fn is_gone(&self) -> bool {
        self.lock().is_gone
    }

    /// Records that an endpoint has led to another cluster. Returns whether that is the first time.
    pub(crate) fn note_other(&self) -> bool {
        !std::mem::replace(&mut self.lock().has_met_other, true)
    }

    /// Gives up on a cluster in which no node responds. `others` are the clusters at the client's endpoints.
    pub(crate) fn leave_for(&self, others: Vec<ClusterIdentity>) {
        let mut state = self.lock();
        let Some(own) = state.chosen.as_ref().map(|chosen| chosen.identity.clone()) else { return };
        let has_others = !others.is_empty();
        let successor = others.into_iter().filter(|other| other.succeeds(&own)).max_by_key(|other| other.time);

        state.is_gone = has_others && successor.is_none();
        if let Some(successor) = successor.and_then(Chosen::new) {
            state.chosen = Some(successor);
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(text: &str) -> ClusterIdentity {
        text.parse().unwrap()
    }

    fn client_of(text: &str) -> OwnCluster {
        let own = OwnCluster::default();
        assert!(own.accepts(identity(text), true));
        own
    }

    #[test]
    fn the_first_response_that_can_choose_decides_the_cluster() {
        let own = OwnCluster::default();
        assert!(own.accepts(identity("left-1"), false));
        assert_eq!(own.header(), None);

        for text in ["a-0", "a-7", "a-0"] {
            assert!(own.accepts(identity(text), true));
        }
        assert!(!own.accepts(identity("a-8"), true));
        assert_eq!(own.header().unwrap(), "a-7");
    }

    #[test]
    fn a_client_moves_only_to_the_latest_restore_of_its_data() {
        let own = client_of("a-1");
        own.leave_for(["x-9", "b-5.a-1", "b-6.a-1"].map(identity).into());
        assert_eq!((own.header().unwrap(), own.is_gone()), ("b-6.a-1".parse().unwrap(), false));

        own.leave_for(["a-1", "b-5.a-1"].map(identity).into());
        assert_eq!((own.header().unwrap(), own.is_gone()), ("b-6.a-1".parse().unwrap(), true));
        assert!(own.accepts(identity("b-6.a-1"), false) && !own.is_gone());
    }
}
