//! Limits the memory of partly received requests. Memory is reserved as soon as a message's length prefix arrives. If
//! its lane has used up its share, the request is rejected immediately, and has no effect.

use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use gossip_common::memory::{MemoryBudget, Reserved, SMALL};
use gossip_core::consensus::Refusal;
use gossip_proto::errors::ErrorDetail;
use http_body::{Frame, SizeHint};
use tokio::time::{Instant, Sleep, sleep_until};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{Extensions, Request, Uri};

use super::error::refused;
use crate::auth::AuthContext;
use crate::driver::{Lane, RETRY_AFTER, Shares};

/// The largest request that any service accepts. The service itself rejects larger ones.
pub const LARGEST_REQUEST: usize = 8 << 20;

/// The timeout for receiving a message. The largest message needs 2.3 Mbit/s to arrive in time.
const RECEIVE_TIMEOUT: Duration = Duration::from_secs(30);

/// The size limit for a peer's handshake message. It fits the names and addresses of five founding members.
const MAX_HELLO: usize = 16 << 10;

/// The gRPC message prefix: a compression flag and the length.
pub(super) const PREFIX: usize = 5;

/// The sender of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Origin {
    /// A client, which sends a single message.
    Caller,
    /// A peer's stream, which starts with a handshake message. The later messages have a separate budget.
    Peer,
}

/// The lane of a request whose message starts with these bytes. Every request has its tenant in field 1, which protobuf
/// libraries write first.
pub(super) fn lane_of(auth: &AuthContext, path: &str, mut message: &[u8]) -> Lane {
    const TENANT_TAG: u8 = 0x0a;
    let mut tenant = || {
        message = message.strip_prefix(&[TENANT_TAG])?;
        let length = prost::decode_length_delimiter(&mut message).ok()?;
        std::str::from_utf8(message.get(..length)?).ok()
    };
    tenant().filter(|tenant| auth.can_read(tenant)).map_or(Lane::UNKNOWN, |tenant| Lane::of_rpc(tenant, path))
}

/// A request's caller. It is authenticated after the body is wrapped, and before the body is read.
#[derive(Clone, Debug, Default)]
struct Caller(Arc<OnceLock<AuthContext>>);

/// Tells the body of an authenticated request whose share it uses.
pub(super) fn attribute(extensions: &mut Extensions) {
    if let Some(Caller(caller)) = extensions.remove() {
        caller.get_or_init(|| AuthContext::of(extensions));
    }
}

/// Middleware that applies the budget. Clones share the budget.
#[derive(Clone, Debug)]
pub struct RequestMemory {
    shares: Shares,
    total: MemoryBudget,
}

impl RequestMemory {
    /// Divides `limit` bytes among the lanes, and counts their sum in `total`.
    pub fn new(limit: u32, total: MemoryBudget) -> Self {
        RequestMemory { shares: Shares::new(limit.into()), total }
    }

    /// Wraps a request, so that its body is charged as it arrives.
    pub fn counted(&self, mut request: Request<Body>) -> Request<Body> {
        let path = request.uri().path();
        let from = match path.strip_prefix("/gossip.v1.") {
            Some(rest) if rest.starts_with("PeerService/") => Origin::Peer,
            Some(rest) if !rest.starts_with("PipelineService/") => Origin::Caller,
            // Pipelines, health and reflection accept small messages only.
            _ => return request,
        };
        let caller = Caller::default();
        request.extensions_mut().insert(caller.clone());
        let uri = request.uri().clone();
        request.map(|body| Body::new(CountedBody::new(body, from, (caller, uri), self.clone())))
    }
}

/// A request body that is being received.
struct CountedBody {
    body: Body,
    from: Origin,
    caller: Caller,
    uri: Uri,
    memory: RequestMemory,
    prefix: [u8; PREFIX],
    /// The number of prefix bytes received.
    known: usize,
    /// The remaining bytes of the first message, once its length is known.
    left: usize,
    reservation: Option<[Reserved; 2]>,
    started: Instant,
    /// The timer for the receive timeout. Created lazily, because most messages arrive at once.
    late: Option<Pin<Box<Sleep>>>,
}

impl CountedBody {
    fn new(body: Body, from: Origin, (caller, uri): (Caller, Uri), memory: RequestMemory) -> Self {
        let started = Instant::now();
        CountedBody {
            body,
            from,
            caller,
            uri,
            memory,
            prefix: [0; PREFIX],
            known: 0,
            left: 0,
            reservation: None,
            started,
            late: None,
        }
    }

    /// Whether the rest of the body passes unchecked.
    fn passes(&self) -> bool {
        self.from == Origin::Peer && self.known == PREFIX && self.left == 0
    }

    /// Returns the bytes to pass on. Drops any data after the message of a unary call.
    fn take(&mut self, mut bytes: Bytes) -> Result<Bytes, Status> {
        if self.passes() {
            return Ok(bytes);
        }
        let head = bytes.len().min(PREFIX - self.known);
        self.prefix[self.known..self.known + head].copy_from_slice(&bytes[..head]);
        self.known += head;
        if head > 0 && self.known == PREFIX {
            let [_, length @ ..] = self.prefix;
            self.left = u32::from_be_bytes(length) as usize;
            self.admit(self.left, &bytes[head..])?;
        }
        let rest = (bytes.len() - head).min(self.left);
        self.left -= rest;
        if self.from == Origin::Caller {
            bytes.truncate(head + rest);
        }
        Ok(bytes)
    }

    fn admit(&mut self, length: usize, start: &[u8]) -> Result<(), Status> {
        match self.from {
            Origin::Peer if length > MAX_HELLO => {
                let problem = format!("the peer's hello message has {length} bytes; the limit is {MAX_HELLO}");
                Err(ErrorDetail::new("INVALID_ARGUMENT", problem).with("field", "hello").into_status())
            }
            Origin::Caller if length > SMALL && length <= LARGEST_REQUEST => {
                let lane = self.caller.0.get().map_or(Lane::UNKNOWN, |auth| lane_of(auth, self.uri.path(), start));
                let share = self.memory.shares.try_take(lane, length);
                self.reservation = share.map(|share| [share, self.memory.total.take(length)]);
                if self.reservation.is_some() {
                    return Ok(());
                }
                count("OVERLOADED");
                Err(refused(&Refusal::Overloaded { retry_after: RETRY_AFTER }, None))
            }
            Origin::Peer | Origin::Caller => Ok(()),
        }
    }

    /// Fails the request if its timeout has passed.
    fn wait(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.passes() {
            return Poll::Pending;
        }
        let due = self.started + RECEIVE_TIMEOUT;
        let late = self.late.get_or_insert_with(|| Box::pin(sleep_until(due)));
        if late.as_mut().poll(cx).is_pending() {
            return Poll::Pending;
        }
        count("TIMEOUT");
        let problem = format!("the request did not arrive in full within {RECEIVE_TIMEOUT:?}");
        Poll::Ready(Some(Err(ErrorDetail::new("TIMEOUT", problem).definite(true).into_status())))
    }
}

fn count(outcome: &'static str) {
    metrics::counter!("gossip_operations_total", "operation" => "arriving", "outcome" => outcome).increment(1);
}

impl http_body::Body for CountedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        loop {
            let frame = match Pin::new(&mut this.body).poll_frame(cx) {
                Poll::Pending => return this.wait(cx),
                Poll::Ready(Some(Ok(frame))) => frame,
                end => return end,
            };
            match frame.into_data().map(|bytes| this.take(bytes)) {
                Ok(Ok(bytes)) if bytes.is_empty() => {}
                Ok(Ok(bytes)) => return Poll::Ready(Some(Ok(Frame::data(bytes)))),
                Ok(Err(status)) => return Poll::Ready(Some(Err(status))),
                Err(trailers) => return Poll::Ready(Some(Ok(trailers))),
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::default()
    }
}

#[cfg(test)]
#[path = "request_memory_tests.rs"]
mod tests;
