//! Limits the memory of partly received requests. Memory is reserved as soon as a message's length prefix arrives. If
//! the budget is exhausted, the request is rejected immediately, and has no effect.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use gossip_core::consensus::Refusal;
use gossip_proto::errors::ErrorDetail;
use http_body::{Frame, SizeHint};
use tokio::time::{Instant, Sleep, sleep_until};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::Request;

use super::error::refused;
use crate::driver::RETRY_AFTER;
use crate::memory::{MemoryBudget, Reserved, SMALL};

/// The largest request that any service accepts. The service itself rejects larger ones.
pub const LARGEST_REQUEST: usize = 8 << 20;

/// The timeout for receiving a message. The largest message needs 2.3 Mbit/s to arrive in time.
const RECEIVE_TIMEOUT: Duration = Duration::from_secs(30);

/// The size limit for a peer's handshake message. It fits the names and addresses of five founding members.
const MAX_HELLO: usize = 16 << 10;

/// The gRPC message prefix: a compression flag and the length.
const PREFIX: usize = 5;

/// The sender of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Origin {
    /// A client, which sends a single message.
    Caller,
    /// A peer's stream, which starts with a handshake message. The later messages have a separate budget.
    Peer,
}

/// Middleware that applies the budget. Clones share the budget.
#[derive(Clone, Debug)]
pub struct RequestMemory(MemoryBudget);

impl RequestMemory {
    /// Charges requests to `budget`.
    pub fn new(budget: MemoryBudget) -> Self {
        RequestMemory(budget)
    }

    /// Wraps a request, so that its body is charged as it arrives.
    pub fn counted(&self, request: Request<Body>) -> Request<Body> {
        let path = request.uri().path();
        let from = match path.strip_prefix("/gossip.v1.") {
            Some(rest) if rest.starts_with("PeerService/") => Origin::Peer,
            Some(rest) if !rest.starts_with("PipelineService/") => Origin::Caller,
            // Pipelines, health and reflection accept small messages only.
            _ => return request,
        };
        request.map(|body| Body::new(CountedBody::new(body, from, self.0.clone())))
    }
}

/// A request body that is being received.
struct CountedBody {
    body: Body,
    from: Origin,
    budget: MemoryBudget,
    prefix: [u8; PREFIX],
    /// The number of prefix bytes received.
    known: usize,
    /// The remaining bytes of the first message, once its length is known.
    left: usize,
    reservation: Option<Reserved>,
    started: Instant,
    /// The timer for the receive timeout. Created lazily, because most messages arrive at once.
    late: Option<Pin<Box<Sleep>>>,
}

impl CountedBody {
    fn new(body: Body, from: Origin, budget: MemoryBudget) -> Self {
        let started = Instant::now();
        CountedBody {
            body,
            from,
            budget,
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
            self.admit(self.left)?;
        }
        let rest = (bytes.len() - head).min(self.left);
        self.left -= rest;
        if self.from == Origin::Caller {
            bytes.truncate(head + rest);
        }
        Ok(bytes)
    }

    fn admit(&mut self, length: usize) -> Result<(), Status> {
        match self.from {
            Origin::Peer if length > MAX_HELLO => {
                let problem = format!("the peer's hello message has {length} bytes; the limit is {MAX_HELLO}");
                Err(ErrorDetail::new("INVALID_ARGUMENT", problem).with("field", "hello").into_status())
            }
            Origin::Caller if length > SMALL && length <= LARGEST_REQUEST => {
                self.reservation = self.budget.try_take(length);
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
