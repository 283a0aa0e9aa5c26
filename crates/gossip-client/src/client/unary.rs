//! Calls a unary RPC.
//!
//! An `async fn` is compiled into every crate that awaits it, with everything that it awaits in
//! turn. All RPCs therefore share one boxed future, which keeps the retry loop and tonic from being
//! compiled again in dependent crates.

use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use crate::call::retry::Kind;
use crate::call::rpc::{AnyResponse, DynRpc, Pipelined, Rpc};
use crate::client::Client;
use crate::error::Error;
use crate::transport::bytes_codec;

impl Client {
    /// Calls an RPC, with retries.
    pub(crate) async fn unary<Q: Rpc>(&self, kind: Kind, request: Q) -> Result<Q::Response, Error> {
        self.unary_waiting(kind, Duration::ZERO, request).await
    }

    /// Like `unary`, for a request that the service may queue for `wait`. Each attempt asks only
    /// for the time that is left.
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
        Box::pin(async move {
            let pipelined = Pipelined { rpc, response: |rpc, answer| rpc.pipelined_response(answer) };
            let send = move |channel, request| send(rpc, channel, request);
            Ok(self.call_piped(kind, wait, Some(pipelined), send).await?.0)
        })
    }
}

async fn send(rpc: &dyn DynRpc, channel: Channel, request: Request<Duration>) -> Result<Response<AnyResponse>, Status> {
    let response = bytes_codec::call(channel, rpc.path(), request.map(|wait| rpc.to_bytes(wait))).await?;
    let (metadata, bytes, extensions) = response.into_parts();
    let message = rpc.decode_response(bytes).map_err(|error| Status::internal(error.to_string()))?;
    Ok(Response::from_parts(metadata, message, extensions))
}
