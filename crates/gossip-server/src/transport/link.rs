//! Keeps the connections to one peer open, and logs why they fail.

use std::sync::Arc;
use std::time::{Duration, Instant};

use gossip_core::mutants::Mutant;
use gossip_proto::errors::ErrorDetail;
use raft::eraftpb::MessageType;

use super::greeter::Greeter;
use super::presence::Presence;
use super::queue::Waiting;
use super::session::{End, Peer, Session};
use super::{Addresses, LIFE, Local, Refused, SET_BACK, is_removed, is_voter};
use crate::driver::{Handle, PeerRejection};
use crate::log_throttle::LogThrottle;
use crate::store::IdentityFile;

/// The first delay before reconnecting. It doubles on each attempt, up to [`SLOWEST_RETRY`].
const FIRST_RETRY: Duration = Duration::from_millis(30);
pub(crate) const SLOWEST_RETRY: Duration = Duration::from_millis(500);
/// The retry interval after a rejection, which needs an operator to fix.
const REJECTED_RETRY: Duration = Duration::from_secs(5);

/// An unreachable peer causes a warning after this long. Before that, it may just be starting.
const WARN_AFTER: Duration = Duration::from_secs(10);

/// A stream that ends sooner than this does not reset the backoff.
const MIN_STABLE_TIME: Duration = Duration::from_secs(2);

/// Runs until the queue's other end is dropped, or the peer is removed and disconnected.
pub(super) async fn run(
    local: Local,
    identity_file: Arc<IdentityFile>,
    addresses: Addresses,
    peer: Peer,
    mut queue: Waiting,
    core: Handle,
) {
    let mut retry = FIRST_RETRY;
    let mut failures = FailureLog::default();
    let mut token = 0;
    let mut greeter = Greeter::default();

    while !is_removed(&core, peer.id) {
        let mut slowest = SLOWEST_RETRY;
        let started = Instant::now();
        let listed = core.members().borrow().nodes.iter().find(|own| own.id == local.id).map(|own| own.address.clone());
        let presence = Presence::own(addresses.own().as_deref(), listed, std::mem::take(&mut token));
        let session = Session { local: &local, identity_file: &identity_file, peer: &peer, core: &core };

        match session.run(&mut greeter, &presence, &mut queue).await {
            End::QueueClosed => return,
            End::Lost(problem) => {
                if started.elapsed() >= MIN_STABLE_TIME {
                    (retry, failures) = (FIRST_RETRY, FailureLog::default());
                }
                failures.lost(&peer, &problem);
            }
            End::Displaced(given) => {
                token = given;
                failures.lost(&peer, "another process connected as this node: is a copy of its data folder running?");
            }
            End::Refused(refused) => {
                addresses.failed(peer.id, &peer.address);
                let refused = stop_if_rejected(refused, &session);
                if matches!(refused, Refused::By(_) | Refused::Behind(..)) {
                    slowest = REJECTED_RETRY;
                }
                failures.failed(&peer, &refused);
            }
        }

        core.unreachable(peer.id);
        if !wait_and_drop(&mut queue, &core, peer.id, retry).await {
            return;
        }
        retry = if local.planted.is(Mutant::BackoffUncapped) { retry * 2 } else { (retry * 2).min(slowest) };
    }
}

/// Stops this node if the peer's rejection is fatal. Returns the failure to log.
fn stop_if_rejected(refused: Refused, session: &Session<'_>) -> Refused {
    let Refused::By(mut detail) = refused else { return refused };
    let rejection = match &detail.reason[..] {
        _ if detail.metadata.contains_key(SET_BACK) => PeerRejection::SetBack,
        "NODE_REMOVED" => PeerRejection::Removed,
        "NODE_REPLACED" | "LEVEL_UNKNOWN" => PeerRejection::Incompatible,
        _ => return Refused::By(detail),
    };

    if is_believed(&detail, session) {
        session.core.report_rejection(rejection(detail.message.clone()));
    } else {
        // The rest of the message would advise replacing this node.
        let claim = detail.message.split(": ").next().and_then(|claim| claim.split(". ").next()).unwrap_or_default();
        detail.message =
            format!("{claim}. This node ignores that, because one of the two may be left over from an earlier cluster");
    }
    Refused::By(detail)
}

/// Only a voter with its recorded data folder is believed, because any other node may belong to an earlier cluster.
fn is_believed(detail: &ErrorDetail, Session { local, identity_file, peer, core }: &Session<'_>) -> bool {
    let life = detail.metadata.get(LIFE).and_then(|life| life.parse().ok());
    let Ok(recorded) = life.map_or(Ok(Some(())), |life| identity_file.knows(peer.id, life)) else { return false };

    // A node without a snapshot has recorded only the leaders that it followed.
    let members = core.members().borrow().clone();
    let may_vote = members.nodes.is_empty() || is_voter(&members, peer.id);
    // A peer that notices a rollback knows this very folder, so it belongs to this cluster.
    let knows_this_folder = detail.metadata.contains_key(SET_BACK);
    (recorded.is_some() && may_vote) || knows_this_folder || local.planted.is(Mutant::OutsiderBelieved)
}

/// Logs connection failures, and suppresses duplicates.
#[derive(Debug, Default)]
struct FailureLog {
    since: Option<Instant>,
    throttle: LogThrottle,
}

impl FailureLog {
    /// Logs the loss of an established connection.
    fn lost(&mut self, peer: &Peer, problem: &str) {
        if self.throttle.is_new(&peer.address, problem) {
            tracing::info!(peer = peer.id, address = %peer.address, %problem, "lost the connection to a peer");
        }
    }

    fn failed(&mut self, peer: &Peer, refused: &Refused) {
        let now = Instant::now();
        let since = *self.since.get_or_insert(now);
        let is_serious = !matches!(refused, Refused::Unreachable(_)) || now - since >= WARN_AFTER;
        let problem = refused.to_string();
        if is_serious && self.throttle.is_new(&peer.address, &problem) {
            tracing::warn!(peer = peer.id, address = %peer.address, %problem, "cannot connect to a peer");
        } else {
            tracing::debug!(peer = peer.id, address = %peer.address, %problem, "cannot connect to a peer");
        }
    }
}

/// Waits before reconnecting, and drops queued messages, which will be outdated. Returns `false` if the queue was
/// closed.
async fn wait_and_drop(queue: &mut Waiting, core: &Handle, peer: u64, wait: Duration) -> bool {
    let until = tokio::time::sleep(wait);
    let mut until = std::pin::pin!(until);
    loop {
        tokio::select! {
            () = &mut until => return true,
            message = queue.data.recv() => match message {
                None => return false,
                Some(message) if message.get_msg_type() == MessageType::MsgSnapshot => core.snapshot_sent(peer, false),
                Some(_) => {}
            },
            Some(_) = queue.control.recv() => {}
            Some(_) = queue.gossip.recv() => {}
        }
    }
}
