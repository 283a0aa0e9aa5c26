//! Opens the streams to one peer, and drains the queues into them. If either connection fails, both end.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::Stream;
use gossip_proto::errors::{ErrorDetail, reason};
use gossip_proto::v1;
use gossip_proto::v1::peer_message::Message as Frame;
use gossip_proto::v1::peer_service_client::PeerServiceClient;
use raft::eraftpb::{Message, MessageType};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Request;
use tonic::transport::Channel;

use super::codec::{self, frame};
use super::greeter::{Greeted, Greeter};
use super::presence::{Presence, read_token};
use super::queue::{Merged, Waiting};
use super::{Local, Refused, liveness, mark_data_lane, snapshot};
use crate::driver::Handle;
use crate::store::IdentityFile;
use crate::system::runtime::when_woken;

/// Raft frames buffered for the connection. The buffer is small, because frames in it can no longer be dropped.
const IN_FLIGHT: usize = 64;

/// The limit on buffered gossip frames. A lost gossip packet is better than a late one.
const GOSSIP_IN_FLIGHT: usize = 4;

/// How often and for how long the second connection is attempted while the first one works.
const DATA_LANE_RETRY: Duration = Duration::from_millis(50);
const DATA_LANE_TIMEOUT: Duration = Duration::from_secs(30);

const NO_RESPONSE: &str = "the peer stopped responding";
const INTERRUPTED: &str = "the stream was interrupted";

/// The peer at the other end of a link.
#[derive(Clone, Debug)]
pub(super) struct Peer {
    pub(super) id: u64,
    /// The member's address, or an override from the flags.
    pub(super) address: Arc<str>,
    /// Whether the peer has accepted this node, and the session has not ended since.
    pub(super) is_connected: Arc<AtomicBool>,
}

pub(super) enum End {
    QueueClosed,
    /// An established connection ended.
    Lost(String),
    /// Another process connected as this node, and the peer returned this token.
    Displaced(u64),
    /// No connection was established.
    Refused(Refused),
}

/// One attempt to connect to a peer.
pub(super) struct Session<'a> {
    pub(super) local: &'a Local,
    pub(super) identity_file: &'a IdentityFile,
    pub(super) peer: &'a Peer,
    pub(super) core: &'a Handle,
}

impl<'a> Session<'a> {
    pub(super) async fn run(&self, greeter: &mut Greeter<'a>, presence: &Presence, queue: &mut Waiting) -> End {
        let Greeted { channel, ca_removed, .. } = match self.connect(greeter).await {
            Ok(greeted) => greeted,
            Err(refused) => return End::Refused(refused),
        };
        let (frames, stream) = self.frames();
        let (packets, gossip_frames) = mpsc::channel(GOSSIP_IN_FLIGHT);
        let mut request = Request::new(Merged::new(stream, gossip_frames));
        presence.write(request.metadata_mut());

        self.peer.is_connected.store(true, Ordering::Relaxed);
        let end = tokio::select! {
            // Only the first stream's response says that this process was displaced.
            biased;
            end = when_woken(call(channel, request)) => end,
            () = ca_removed => End::Lost("a CA was removed, so the peer must be verified again".into()),
            end = self.forward(&mut queue.control, &frames) => end,
            () = when_woken(forward_gossip(&mut queue.gossip, &packets)) => End::Lost(INTERRUPTED.into()),
            end = self.run_data_lane(&mut queue.data) => end,
        };
        self.peer.is_connected.store(false, Ordering::Relaxed);
        end
    }

    async fn run_data_lane(&self, waiting: &mut mpsc::Receiver<Box<Message>>) -> End {
        let deadline = Instant::now() + DATA_LANE_TIMEOUT;
        let mut greeter = Greeter::default();
        let channel = loop {
            match self.connect(&mut greeter).await {
                Ok(greeted) => break greeted.channel,
                // A peer with many clients accepts few new connections, so keep the one that it has accepted.
                Err(Refused::Unreachable(_)) if Instant::now() < deadline => sleep(DATA_LANE_RETRY).await,
                Err(refused) => return End::Refused(refused),
            }
        };
        let (frames, stream) = self.frames();
        let mut request = Request::new(ReceiverStream::new(stream));
        mark_data_lane(request.metadata_mut());
        tokio::select! {
            end = when_woken(call(channel, request)) => end,
            end = self.forward(waiting, &frames) => end,
        }
    }

    async fn connect(&self, greeter: &mut Greeter<'a>) -> Result<Greeted<'a>, Refused> {
        let greeted = greeter.attempt(self.local, self.hello(), &self.peer.address).await?;
        let knows = greeted.response.level;
        let level = *self.core.level().borrow();
        if knows < level.0 {
            return Err(Refused::Behind(level, knows));
        }
        Ok(greeted)
    }

    fn hello(&self) -> v1::PeerHello {
        let identity = self.identity_file.identity();
        let standing = v1::PeerStanding {
            receiver_life: identity.peer_folders.get(&self.peer.id).copied().unwrap_or_default(),
            fence_offset: self.local.cluster.get().time,
            is_ready: self.core.is_ready(),
        };
        v1::PeerHello { standing: Some(standing), ..self.local.hello(self.peer.id) }
    }

    /// The buffer of a new stream, which begins with the hello.
    fn frames(&self) -> (mpsc::Sender<v1::PeerMessage>, mpsc::Receiver<v1::PeerMessage>) {
        let (frames, stream) = mpsc::channel(IN_FLIGHT);
        frames.try_send(frame(Frame::Hello(self.hello()))).expect("the buffer is empty");
        (frames, stream)
    }

    async fn forward(&self, waiting: &mut mpsc::Receiver<Box<Message>>, frames: &mpsc::Sender<v1::PeerMessage>) -> End {
        while let Some(message) = waiting.recv().await {
            if !send_message(message, frames, self.core).await {
                return End::Lost(INTERRUPTED.into());
            }
        }
        End::QueueClosed
    }
}

/// Sends a stream until the peer closes it or stops responding.
async fn call(channel: Channel, request: Request<impl Stream<Item = v1::PeerMessage> + Send + 'static>) -> End {
    let Some(dead) = liveness::watch(channel.clone()).await else { return End::Lost(NO_RESPONSE.into()) };
    let mut client = PeerServiceClient::new(channel);
    tokio::select! {
        outcome = client.messages(request) => closed(outcome),
        () = dead => End::Lost(NO_RESPONSE.into()),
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
