//! Charges large responses to the memory budget until their last byte is written, because a slow client keeps them in
//! memory.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use gossip_common::memory::{Reserved, SMALL};
use http_body::{Frame, SizeHint};
use tonic::body::Body;
use tonic::codegen::http;
use tonic::{Response, Status};

/// Memory reserved until the response is sent.
#[derive(Clone, Debug)]
struct Reservation(#[expect(dead_code, reason = "released when dropped")] Arc<Reserved>);

/// Wraps a message. If it is large, `room` reserves memory for its encoded size.
pub(super) fn with_reservation<M: prost::Message>(message: M, room: impl FnOnce(usize) -> Reserved) -> Response<M> {
    let size = message.encoded_len();
    let mut response = Response::new(message);
    if size > SMALL {
        response.extensions_mut().insert(Reservation(Arc::new(room(size))));
    }
    response
}

/// Holds the reservation for as long as the response's bytes exist.
pub(super) fn counted(mut response: http::Response<Body>) -> http::Response<Body> {
    match response.extensions_mut().remove::<Reservation>() {
        Some(room) => response.map(|body| Body::new(CountedBody { body, room })),
        None => response,
    }
}

struct CountedBody {
    body: Body,
    room: Reservation,
}

/// Bytes that the connection holds until they are written.
struct Chunk {
    bytes: Bytes,
    _reservation: Reservation,
}

impl AsRef<[u8]> for Chunk {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl http_body::Body for CountedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let frame = std::task::ready!(Pin::new(&mut self.body).poll_frame(cx));
        let room = &self.room;
        let tied = |bytes| Bytes::from_owner(Chunk { bytes, _reservation: room.clone() });
        Poll::Ready(frame.map(|frame| frame.map(|frame| frame.map_data(tied))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use gossip_common::memory::MemoryBudget;
    use gossip_proto::v1;

    use http_body::Body as _;

    use super::*;

    #[tokio::test]
    async fn a_response_is_charged_until_its_last_byte_is_dropped() {
        let budget = MemoryBudget::new(1 << 20);
        let small = with_reservation(v1::AddNodeResponse { node_id: 1 }, |bytes| budget.take(bytes));
        assert_eq!((small.extensions().len(), budget.used()), (0, 0));
        let large = with_reservation(v1::StatusResponse { build: "x".repeat(100_000), ..Default::default() }, |b| {
            budget.take(b)
        });
        assert!(budget.used() >= 100_000);
        let encoded = Bytes::from(vec![0; 100_000]);
        let body = Body::new(http_body_util::Full::new(encoded.clone()));
        let mut response = http::Response::new(body);
        *response.extensions_mut() = large.into_parts().2;
        let mut body = counted(response).into_body();
        let frame = poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await.unwrap().unwrap();
        let mut bytes = frame.into_data().unwrap();
        assert_eq!(bytes, encoded);
        drop(body);
        let last = bytes.split_off(99_999);
        drop(bytes);
        assert!(budget.used() >= 100_000, "a byte is still to be written");
        drop(last);
        assert_eq!(budget.used(), 0);
    }
}
