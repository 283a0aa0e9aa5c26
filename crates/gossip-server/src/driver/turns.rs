//! Divides the node's threads among lanes.
//!
//! Most of a request's cost is in receiving it and in sending its response, whether or not it is admitted.
//! The runtime runs tasks in order of arrival, so each step of a renewal would wait for thousands
//! of a flood's requests. Responses are therefore sent in rounds, a few for each lane.
//! A caller sends its next request after a response, so this paces the flood too.
//! A round starts as soon as the runtime has run its other tasks: the node never idles while a response waits.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::oneshot;

use super::lane::Lane;

/// The successful responses of one lane in one round.
/// They are enough to share the cost of a system call and a Raft message.
const ROUND: usize = 128;

/// An error counts as this many successful responses, because it did no useful work.
const ERROR_COST: usize = 32;

/// The responses that wait for their turn. Clones share them.
#[derive(Clone, Debug, Default)]
pub(super) struct Turns(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    /// The cost of the responses since the last round. Rounds start when it exceeds [`ROUND`].
    spent: usize,
    lanes: BTreeMap<Lane, VecDeque<(usize, oneshot::Sender<()>)>>,
}

impl Turns {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until a response in this lane may be sent.
    pub(super) async fn wait(&self, lane: Lane, is_error: bool) {
        if let Some(turn) = self.join(lane, if is_error { ERROR_COST } else { 1 }) {
            // The sender is dropped only when the runtime stops.
            let _ = turn.await;
        }
    }

    fn join(&self, lane: Lane, cost: usize) -> Option<oneshot::Receiver<()>> {
        let mut state = self.lock();
        if state.spent <= ROUND {
            state.spent += cost;
            if state.spent <= ROUND {
                return None;
            }
            tokio::spawn(self.clone().run_rounds());
        }
        let (sender, turn) = oneshot::channel();
        state.lanes.entry(lane).or_default().push_back((cost, sender));
        Some(turn)
    }

    async fn run_rounds(self) {
        while self.run_round() {
            tokio::task::yield_now().await;
        }
    }

    /// Returns whether any response was waiting.
    fn run_round(&self) -> bool {
        let mut state = self.lock();
        if state.lanes.is_empty() {
            state.spent = 0;
            return false;
        }
        state.lanes.retain(|_, waiting| {
            let mut spent = 0;
            while spent < ROUND
                && let Some((cost, turn)) = waiting.pop_front()
            {
                // A cancelled request costs nothing.
                spent += turn.send(()).map_or(0, |()| cost);
            }
            !waiting.is_empty()
        });
        true
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::task::JoinSet;

    use super::*;

    #[tokio::test]
    async fn a_response_does_not_wait_for_a_flood_that_arrived_before_it() {
        let turns = Turns::default();
        let (flood, quiet) = (Lane::of_rpc("flood", ""), Lane::of_rpc("quiet", ""));
        let order = Arc::new(Mutex::new(Vec::new()));
        let respond = |lane| {
            let (turns, order) = (turns.clone(), Arc::clone(&order));
            async move {
                turns.wait(lane, lane == flood).await;
                order.lock().unwrap().push(lane);
            }
        };
        std::iter::repeat_n(flood, 1_000).chain([quiet]).map(respond).collect::<JoinSet<_>>().join_all().await;
        let position = order.lock().unwrap().iter().position(|lane| *lane == quiet).unwrap();
        assert!(position <= 2 * ROUND / ERROR_COST, "{position} errors were sent first");
        while turns.lock().spent > 0 {
            tokio::task::yield_now().await;
        }
        assert!((0..ROUND).all(|_| turns.wait(flood, false).now_or_never().is_some()), "an idle node does not wait");
    }
}
