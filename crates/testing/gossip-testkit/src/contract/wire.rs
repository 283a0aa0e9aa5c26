//! Sends each request once, to one node.
//! It checks every error against the error table, and every response against the caller's rights.

use std::collections::HashMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use gossip_check::guarantees::Invariant;
use gossip_proto::errors::{self, Again, ErrorDetail};
use gossip_proto::v1;
use gossip_tls::Dialer;
use prost::Message;
use prost::bytes::{Buf, BufMut, Bytes};
use tokio::time::{Instant, timeout};
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status, Streaming};

use super::rights::{Role, is_read};
use crate::calls::NodeAddress;
use crate::record::coverage::Coverage;
use crate::rng::Stream;

pub(super) const PIPELINE: &str = "PipelineService/Pipeline";

/// Long enough for a leader without a majority to step down and say so.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// A read at a node that hangs would otherwise stop the load for most of the fault.
const READ_TIMEOUT: Duration = Duration::from_secs(1);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// For this long, a node that did not serve gets no reads.
const AVOIDED: Duration = Duration::from_secs(3);

/// Why a call has no successful response.
#[derive(Debug)]
pub(super) enum Failed {
    /// The request changed nothing, and the error says nothing about the state.
    NotServed,
    /// The request may have taken effect, or still may.
    Unknown,
    Rejected(Box<ErrorDetail>),
    /// The response violates the contract, and with it this guarantee, if any.
    Wrong(Option<Invariant>, String),
}

impl Failed {
    pub(super) fn wrong(problem: String) -> Self {
        Failed::Wrong(None, problem)
    }
}

pub(super) type Outcome<T> = Result<T, Failed>;

/// The connections of all callers to all nodes. Clones share the counts.
#[derive(Clone, Debug)]
pub(super) struct Wire {
    pub(super) nodes: Vec<NodeAddress>,
    callers: Vec<(Role, Dialer)>,
    caller: usize,
    /// By caller and node.
    channels: HashMap<(usize, usize), Channel>,
    avoided_until: HashMap<usize, Instant>,
    leader: usize,
    coverage: Coverage,
    checked: Arc<AtomicU64>,
}

impl Wire {
    pub(super) fn new(nodes: Vec<NodeAddress>, callers: Vec<(Role, Dialer)>, coverage: Coverage) -> Self {
        let (channels, avoided_until) = Default::default();
        Wire { nodes, callers, caller: 0, channels, avoided_until, leader: 0, coverage, checked: Arc::default() }
    }

    /// Most calls come from the caller that has all rights.
    pub(super) fn choose_caller(&mut self, rng: &mut Stream) {
        self.caller = if rng.chance(25) { rng.below(self.callers.len() as u64) as usize } else { 0 };
    }

    pub(super) fn use_operator(&mut self) {
        self.caller = 0;
    }

    /// The node that probably leads.
    pub(super) fn leader(&self) -> usize {
        self.leader
    }

    pub(super) fn any_node(&self, rng: &mut Stream) -> usize {
        let node = rng.below(self.nodes.len() as u64) as usize;
        if self.avoided_until.get(&node).is_some_and(|until| Instant::now() < *until) { self.leader } else { node }
    }

    /// The number of responses that were found correct.
    pub(super) fn checked(&self) -> u64 {
        self.checked.load(Ordering::Relaxed)
    }

    /// Counts a correct response. It covers its RPC if that is given.
    pub(super) fn count(&self, rpc: Option<&'static str>) {
        self.checked.fetch_add(1, Ordering::Relaxed);
        rpc.into_iter().for_each(|rpc| self.coverage.checked(rpc));
    }

    /// Calls an RPC that has one response.
    pub(super) async fn call<R: Message + Default + Debug>(
        &mut self,
        node: usize,
        rpc: &'static str,
        request: &(impl Message + Debug),
    ) -> Outcome<R> {
        tracing::debug!("calls {rpc} at {}: {request:?}", self.nodes[node].name);
        let response = exchange(self.channel(node).await?, rpc, request.encode_to_vec()).await;
        decode(self.classify(node, rpc, response)?)
    }

    /// Sends a call of `rpc` through a pipeline.
    pub(super) async fn pipelined(
        &mut self,
        rpc: &'static str,
        call: v1::pipeline_request::Call,
    ) -> Outcome<v1::pipeline_response::Answer> {
        let (node, id) = (self.leader, self.checked());
        let request = v1::PipelineRequest { id, call: Some(call) };
        tracing::debug!("calls {rpc} at {}: {request:?}", self.nodes[node].name);
        let answer = match exchange(self.channel(node).await?, PIPELINE, request.encode_to_vec()).await.map(decode) {
            Ok(response) => match response? {
                v1::PipelineResponse { id: echoed, answer: Some(answer) } if echoed == id => match answer {
                    v1::pipeline_response::Answer::Error(error) => Err(error.into()),
                    answer => Ok(answer),
                },
                other => return Err(Failed::wrong(format!("the pipeline answered call {id} with {other:?}"))),
            },
            Err(status) => Err(status),
        };
        self.classify(node, rpc, answer)
    }

    /// Calls an RPC with a stream of responses. Returns the first one, and the rest.
    pub(super) async fn open<R: Message + Default + Debug>(
        &mut self,
        node: usize,
        rpc: &'static str,
        request: &(impl Message + Debug),
    ) -> Outcome<(R, Streaming<Bytes>)> {
        tracing::debug!("calls {rpc} at {}: {request:?}", self.nodes[node].name);
        let opened = in_time(rpc, open(self.channel(node).await?, rpc, request.encode_to_vec())).await;
        let (first, rest) = self.classify(node, rpc, opened)?;
        Ok((decode(first)?, rest))
    }

    /// A connection on which the node has responded. A request that is lost on any other would have an unknown outcome.
    async fn channel(&mut self, node: usize) -> Outcome<Channel> {
        if let Some(channel) = self.channels.get(&(self.caller, node)) {
            return Ok(channel.clone());
        }
        let endpoint = Endpoint::from_shared(format!("http://{}", self.nodes[node].address));
        let dialer = &self.callers[self.caller].1;
        let connect = async {
            let channel = dialer.connect(&endpoint.ok()?.tcp_nodelay(true)).await.ok()?;
            let status = exchange(channel.clone(), "ClusterService/Status", Vec::new()).await;
            status.err().is_none_or(|status| !status.details().is_empty()).then_some(channel)
        };
        let Ok(Some(channel)) = timeout(CONNECT_TIMEOUT, connect).await else {
            self.avoid(node);
            return Err(Failed::NotServed);
        };
        self.channels.insert((self.caller, node), channel.clone());
        Ok(channel)
    }

    fn avoid(&mut self, node: usize) {
        self.avoided_until.insert(node, Instant::now() + AVOIDED);
        if self.leader == node {
            self.leader = (node + 1) % self.nodes.len();
        }
    }

    fn classify<T>(&mut self, node: usize, rpc: &str, response: Result<T, Status>) -> Outcome<T> {
        tracing::debug!(error = response.as_ref().err().map(Status::message), "{rpc} has ended");
        let role = self.callers[self.caller].0;
        let denial = role.denial(rpc);
        let not_denied = |what: &str| {
            Failed::wrong(format!("{rpc} {what} for the role {role:?}, but must fail with {}", denial.unwrap_or("?")))
        };

        let error = match response {
            Ok(_) if denial.is_some() => return Err(not_denied("succeeded")),
            Ok(response) => return Ok(response),
            Err(status) => ErrorDetail::from_status(&status),
        };
        if error.reason == "TRANSPORT" {
            self.channels.retain(|(_, other), _| *other != node);
            self.avoid(node);
            return Err(Failed::Unknown);
        }

        let matches =
            |row: &&errors::Reason| row.code == error.code && row.definite.is_none_or(|is| is == error.definite);
        let Some(row) = errors::reason(&error.reason).filter(matches) else {
            return Err(Failed::wrong(format!("{rpc} failed with an error that is not in the table: {error:?}")));
        };
        self.coverage.saw(row);

        if row.again != Again::No || row.name == "LEVEL_TOO_LOW" {
            let hint = error.metadata.get("leader").and_then(|name| self.nodes.iter().position(|n| n.name == *name));
            match (row.again, hint) {
                (Again::AtLeader, Some(leader)) => self.leader = leader,
                (Again::AtLeader | Again::Elsewhere, _) => self.avoid(node),
                _ => {}
            }
            return Err(if error.definite { Failed::NotServed } else { Failed::Unknown });
        }

        match denial {
            None => Err(Failed::Rejected(error.into())),
            Some(reason) if reason == row.name => {
                self.count(None);
                Err(Failed::NotServed)
            }
            Some(_) => Err(not_denied(&format!("failed with {}", row.name))),
        }
    }
}

pub(super) fn decode<R: Message + Default + Debug>(bytes: Bytes) -> Outcome<R> {
    R::decode(bytes)
        .inspect(|response| tracing::debug!("receives {response:?}"))
        .map_err(|error| Failed::wrong(format!("a response cannot be decoded: {error}")))
}

async fn in_time<T>(rpc: &str, call: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
    let limit = if is_read(rpc) { READ_TIMEOUT } else { CALL_TIMEOUT };
    timeout(limit, call).await.unwrap_or_else(|_| Err(Status::deadline_exceeded("no response")))
}

/// On the wire, every kind of RPC can be called with one request and a stream of responses.
async fn open(channel: Channel, rpc: &str, request: Vec<u8>) -> Result<(Bytes, Streaming<Bytes>), Status> {
    let mut grpc = Grpc::new(channel);
    grpc.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
    let path = format!("/gossip.v1.{rpc}").parse().expect("the name of an RPC is a valid path");
    let mut responses = Box::pin(grpc.server_streaming(Request::new(request), path, Encoded)).await?.into_inner();
    let first = responses.message().await?.ok_or_else(|| Status::unavailable("the stream ended"))?;
    Ok((first, responses))
}

async fn exchange(channel: Channel, rpc: &str, request: Vec<u8>) -> Result<Bytes, Status> {
    in_time(rpc, async {
        let (response, mut rest) = open(channel, rpc, request).await?;
        // Otherwise the stream would be reset.
        let _ = rest.message().await;
        Ok(response)
    })
    .await
}

/// Passes encoded messages through.
struct Encoded;

impl Codec for Encoded {
    type Encode = Vec<u8>;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Encoded
    }

    fn decoder(&mut self) -> Self {
        Encoded
    }
}

impl Encoder for Encoded {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, message: Vec<u8>, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&message);
        Ok(())
    }
}

impl Decoder for Encoded {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}
