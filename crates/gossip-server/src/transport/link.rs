//! The connection to one peer. It drains the Raft and gossip queues into a stream.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::codec::frame;
use super::presence::{Presence, read_token};
use super::queue::{Merged, Waiting};
use super::{Addresses, LIFE, Local, Refused, SET_BACK, codec, connect_link, greet, is_removed, liveness, snapshot};
use crate::driver::{Handle, PeerRejection};
use crate::store::IdentityFile;
use gossip_core::mutants::Mutant;
use gossip_proto::errors::{ErrorDetail, reason};
use gossip_proto::v1;
use gossip_proto::v1::peer_message::Message as Frame;
use gossip_proto::v1::peer_service_client::PeerServiceClient;
use raft::eraftpb::{Message, MessageType};
use tokio::sync::mpsc;

/// The first delay before reconnecting. It doubles on each attempt, up to [`SLOWEST_RETRY`].
const FIRST_RETRY: Duration = Duration::from_millis(30);
const SLOWEST_RETRY: Duration = Duration::from_millis(500);
/// The retry interval after a rejection, which needs an operator to fix.
const REJECTED_RETRY: Duration = Duration::from_secs(5);

/// An unreachable peer causes a warning after this long. Before that, it may just be starting.
const WARN_AFTER: Duration = Duration::from_secs(10);
/// How often the same warning is logged.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Raft frames buffered for the connection. The buffer is small, because frames in it can no longer be dropped.
const IN_FLIGHT: usize = 64;

/// The limit on buffered gossip frames. A lost gossip packet is better than a late one.
const GOSSIP_IN_FLIGHT: usize = 4;

const NO_RESPONSE: &str = "the peer stopped responding";

/// The peer at the other end of a link.
#[derive(Clone, Debug)]
pub(super) struct Peer {
    pub(super) id: u64,
    /// The member's address, or an override from the flags.
    pub(super) address: Arc<str>,
}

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
    while !is_removed(&core, peer.id) {
        let mut slowest = SLOWEST_RETRY;
        let started = Instant::now();
        let presence = Presence::own(addresses.own().as_deref(), std::mem::take(&mut token));
        match session(&local, &peer, &presence, &mut queue, &core).await {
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
                stop_if_rejected(&refused, peer.id, &identity_file, &core);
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

/// Stops this node if the peer's rejection is fatal. Ignores a peer with an unknown data folder id, which may belong to
/// an earlier cluster.
fn stop_if_rejected(refused: &Refused, peer: u64, identity_file: &IdentityFile, core: &Handle) {
    let Refused::By(detail) = refused else { return };
    let life = detail.metadata.get(LIFE).and_then(|life| life.parse().ok());
    if life.is_some_and(|life| identity_file.knows(peer, life).is_err()) {
        return;
    }
    match &detail.reason[..] {
        _ if detail.metadata.contains_key(SET_BACK) => {
            core.report_rejection(PeerRejection::SetBack(detail.message.clone()))
        }
        "NODE_REMOVED" => core.report_rejection(PeerRejection::Removed(detail.message.clone())),
        "NODE_REPLACED" | "LEVEL_UNKNOWN" => core.report_rejection(PeerRejection::Incompatible(detail.message.clone())),
        _ => {}
    }
}

/// Logs connection failures, and suppresses duplicates.
#[derive(Debug, Default)]
struct FailureLog {
    since: Option<Instant>,
    warned: Option<(String, Instant)>,
}

impl FailureLog {
    /// Logs the loss of an established connection.
    fn lost(&mut self, peer: &Peer, problem: &str) {
        let now = Instant::now();
        if self.warned.as_ref().is_none_or(|(previous, when)| previous != problem || now - *when >= LOG_INTERVAL) {
            tracing::info!(peer = peer.id, address = %peer.address, %problem, "lost the connection to a peer");
            self.warned = Some((problem.to_owned(), now));
        }
    }

    fn failed(&mut self, peer: &Peer, refused: &Refused) {
        let now = Instant::now();
        let since = *self.since.get_or_insert(now);
        let is_serious = !matches!(refused, Refused::Unreachable(_)) || now - since >= WARN_AFTER;
        let problem = refused.to_string();
        let fresh = match &self.warned {
            Some((previous, when)) => *previous != problem || now - *when >= LOG_INTERVAL,
            None => true,
        };
        if is_serious && fresh {
            tracing::warn!(peer = peer.id, address = %peer.address, %problem, "cannot connect to a peer");
            self.warned = Some((problem, now));
        } else {
            tracing::debug!(peer = peer.id, address = %peer.address, %problem, "cannot connect to a peer");
        }
    }
}

enum End {
    QueueClosed,
    /// An established connection ended.
    Lost(String),
    /// Another process connected as this node, and the peer returned this token.
    Displaced(u64),
    /// No connection was established.
    Refused(Refused),
}

async fn session(local: &Local, peer: &Peer, presence: &Presence, queue: &mut Waiting, core: &Handle) -> End {
    let ca_removed = local.auth.ca_removed();
    let opened = async {
        let channel = connect_link(&peer.address, &local.auth.dialer()).await?;
        let knows = greet(channel.clone(), local.hello(peer.id), false).await?.level;
        let level = *core.level().borrow();
        if knows < level.0 { Err(Refused::Behind(level, knows)) } else { Ok(channel) }
    };
    let channel = match opened.await {
        Ok(channel) => channel,
        Err(refused) => return End::Refused(refused),
    };
    let Some(dead) = liveness::watch(channel.clone()).await else { return End::Lost(NO_RESPONSE.into()) };
    let (frames, stream) = mpsc::channel(IN_FLIGHT);
    if frames.try_send(frame(Frame::Hello(local.hello(peer.id)))).is_err() {
        return End::Lost("the stream's queue is full".into());
    }
    let (packets, gossip_frames) = mpsc::channel(GOSSIP_IN_FLIGHT);
    let mut client = PeerServiceClient::new(channel);
    let mut request = tonic::Request::new(Merged::new(stream, gossip_frames));
    presence.write(request.metadata_mut());
    let call = client.messages(request);
    tokio::select! {
        outcome = call => closed(outcome),
        () = ca_removed => End::Lost("a CA was removed, so the peer must be verified again".into()),
        () = dead => End::Lost(NO_RESPONSE.into()),
        end = forward_raft(&mut queue.raft, &frames, core) => end,
        () = forward_gossip(&mut queue.gossip, &packets) => End::Lost("the stream was interrupted".into()),
    }
}

/// Classifies the peer's reason for closing the stream.
fn closed(outcome: Result<tonic::Response<v1::PeerClosed>, tonic::Status>) -> End {
    match outcome {
        Ok(response) => match read_token(response.metadata()) {
            0 => End::Lost("closed by the peer".into()),
            token => End::Displaced(token),
        },
        Err(status) => {
            let detail = ErrorDetail::from_status(&status);
            match reason(&detail.reason) {
                Some(_) => End::Refused(Refused::By(detail)),
                None => End::Lost(status.message().to_owned()),
            }
        }
    }
}

async fn forward_raft(
    waiting: &mut mpsc::Receiver<Box<Message>>,
    frames: &mpsc::Sender<v1::PeerMessage>,
    core: &Handle,
) -> End {
    while let Some(message) = waiting.recv().await {
        if !send_message(message, frames, core).await {
            return End::Lost("the stream was interrupted".into());
        }
    }
    End::QueueClosed
}

/// Forwards gossip packets until the stream closes.
async fn forward_gossip(waiting: &mut mpsc::Receiver<Vec<u8>>, frames: &mpsc::Sender<v1::PeerMessage>) {
    // Reserve first, so that a dequeued packet is never dropped.
    while let Ok(slot) = frames.reserve().await {
        match waiting.recv().await {
            Some(packet) => slot.send(frame(Frame::Gossip(packet))),
            // Raft's queue is closed together with this one, and that ends the session.
            None => return std::future::pending().await,
        }
    }
}

async fn send_message(message: Box<Message>, frames: &mpsc::Sender<v1::PeerMessage>, core: &Handle) -> bool {
    if message.get_msg_type() != MessageType::MsgSnapshot {
        return frames.send(frame(Frame::Raft(codec::encode(*message)))).await.is_ok();
    }
    snapshot::send(*message, frames, core).await
}

/// Waits before reconnecting, and drops queued messages, which will be outdated. Returns `false` if the queue was
/// closed.
async fn wait_and_drop(queue: &mut Waiting, core: &Handle, peer: u64, wait: Duration) -> bool {
    let until = tokio::time::sleep(wait);
    let mut until = std::pin::pin!(until);
    loop {
        tokio::select! {
            () = &mut until => return true,
            message = queue.raft.recv() => match message {
                None => return false,
                Some(message) if message.get_msg_type() == MessageType::MsgSnapshot => core.snapshot_sent(peer, false),
                Some(_) => {}
            },
            Some(_) = queue.gossip.recv() => {}
        }
    }
}
