//! Calls a unary RPC.
//!
//! An `async fn` is compiled into every crate that awaits it, with everything that it awaits in turn. All RPCs therefore share
//! one boxed future, which keeps the retry loop and tonic from being compiled again in dependent crates.

use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

use prost::bytes::{Buf, BufMut, Bytes};
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use crate::client::{Client, LARGEST_ANSWER};
use crate::error::Error;
use crate::retry::Kind;
use crate::rpc::{AnyResponse, DynRpc, Pipelined, Rpc};

impl Client {
    /// Calls an RPC, with retries.
    pub(crate) async fn unary<Q: Rpc>(&self, kind: Kind, request: Q) -> Result<Q::Response, Error> {
        self.unary_waiting(kind, Duration::ZERO, request).await
    }

    /// Like `unary`, for a request that the service may queue for `wait`.
    pub(crate) async fn unary_waiting<Q: Rpc>(
        &self,
        kind: Kind,
        wait: Duration,
        request: Q,
    ) -> Result<Q::Response, Error> {
        let response = self.unary_dyn(kind, wait, &request).await?;
        Ok(*response.message.downcast().expect("each request type has exactly one response type"))
    }

    #[inline(never)]
    fn unary_dyn<'a>(
        &'a self,
        kind: Kind,
        wait: Duration,
        rpc: &'a dyn DynRpc,
    ) -> Pin<Box<dyn Future<Output = Result<AnyResponse, Error>> + Send + 'a>> {
        let pipelined = Pipelined { rpc, response: |rpc, answer| rpc.pipelined_response(answer) };
        Box::pin(self.call_piped(kind, wait, (), Some(pipelined), move |channel, request| send(rpc, channel, request)))
    }
}

async fn send(rpc: &dyn DynRpc, channel: Channel, request: Request<()>) -> Result<Response<AnyResponse>, Status> {
    let mut grpc = Grpc::new(channel).max_decoding_message_size(LARGEST_ANSWER);
    grpc.ready().await.map_err(|error| Status::unknown(format!("the connection is not ready: {error}")))?;
    let request = request.map(|()| rpc.to_bytes());
    let response = grpc.unary(request, PathAndQuery::from_static(rpc.path()), BytesCodec).await?;
    rpc.decode_response(response.into_inner()).map(Response::new).map_err(|error| Status::internal(error.to_string()))
}

/// Passes encoded messages through.
struct BytesCodec;

impl Codec for BytesCodec {
    type Encode = Vec<u8>;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        BytesCodec
    }

    fn decoder(&mut self) -> Self {
        BytesCodec
    }
}

impl Encoder for BytesCodec {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, message: Vec<u8>, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&message);
        Ok(())
    }
}

impl Decoder for BytesCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}
