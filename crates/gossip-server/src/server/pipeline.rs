//! `PipelineService`: many `ShardService` calls over one stream.

use std::pin::pin;
use std::sync::Arc;

use futures::StreamExt;
use futures::stream::BoxStream;
use gossip_core::coordination::Invalid;
use gossip_proto::pipeline::LIFETIME;
use gossip_proto::v1::pipeline_request::Call;
use gossip_proto::v1::pipeline_response::Answer;
use gossip_proto::v1::pipeline_service_server::PipelineService;
use gossip_proto::v1::shard_service_server::ShardService;
use gossip_proto::v1::{PipelineRequest, PipelineResponse};
use prost::Message;
use tokio::sync::Semaphore;
use tokio::sync::mpsc::unbounded_channel;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::{Shards, error, split_request};
use crate::auth::AuthContext;
use crate::driver::Lane;

/// The limit on a stream's calls whose responses are not sent yet. Further calls wait in the connection.
const MAX_IN_FLIGHT: usize = 1_024;

#[tonic::async_trait]
impl PipelineService for Shards {
    type PipelineStream = BoxStream<'static, Result<PipelineResponse, Status>>;

    async fn pipeline(
        &self,
        request: Request<Streaming<PipelineRequest>>,
    ) -> Result<Response<Self::PipelineStream>, Status> {
        let ((auth, calls), shards) = (split_request(request), self.clone());
        let (out, answers) = unbounded_channel();
        // A separate task, so that responses count against the memory budget even if the client does not read them.
        tokio::spawn(async move {
            let shards = &shards;
            let auth = &auth;
            let out = &out;
            let permits = Arc::new(Semaphore::new(MAX_IN_FLIGHT));
            let calls = calls.then(|call| async { (call, Arc::clone(&permits).acquire_owned().await) });
            let end = pin!(tokio::time::sleep(LIFETIME));
            let served = calls.take_until(end).for_each_concurrent(None, |(call, permit)| {
                Lane::scope(async move {
                    let answer = match call {
                        Ok(PipelineRequest { id, call }) => {
                            let answer =
                                serve(shards, auth, call).await.unwrap_or_else(|status| Answer::Error(status.into()));
                            Ok(PipelineResponse { id, answer: Some(answer) })
                        }
                        Err(unreadable) => Err(unreadable),
                    };
                    let room = shards.0.core.answer(answer.as_ref().map_or(0, Message::encoded_len));
                    // The client may have disconnected.
                    let _ = out.send((answer, room, permit));
                })
            });
            tokio::select! {
                () = served => {}
                () = out.closed() => {}
            }
        });
        Ok(Response::new(UnboundedReceiverStream::new(answers).map(|(answer, ..)| answer).boxed()))
    }
}

async fn serve(shards: &Shards, auth: &AuthContext, call: Option<Call>) -> Result<Answer, Status> {
    metrics::counter!("gossip_pipelined_calls_total").increment(1);
    Ok(match call.ok_or_else(|| error::invalid(Invalid::new("call", "is missing, or unknown to this node")))? {
        Call::Acquire(call) => Answer::Acquire(shards.acquire(with(auth, call)).await?.into_inner()),
        Call::Claim(call) => Answer::Claim(shards.claim(with(auth, call)).await?.into_inner()),
        Call::Renew(call) => Answer::Renew(shards.renew(with(auth, call)).await?.into_inner()),
        Call::Checkpoint(call) => Answer::Checkpoint(shards.checkpoint(with(auth, call)).await?.into_inner()),
        Call::Release(call) => Answer::Release(shards.release(with(auth, call)).await?.into_inner()),
        Call::Complete(call) => Answer::Complete(shards.complete(with(auth, call)).await?.into_inner()),
        Call::Park(call) => Answer::Park(shards.park(with(auth, call)).await?.into_inner()),
        Call::SplitReplace(call) => Answer::SplitReplace(shards.split_replace(with(auth, call)).await?.into_inner()),
        Call::SplitResidual(call) => Answer::SplitResidual(shards.split_residual(with(auth, call)).await?.into_inner()),
    })
}

fn with<M>(auth: &AuthContext, call: M) -> Request<M> {
    let mut request = Request::new(call);
    request.extensions_mut().insert(auth.clone());
    request
}
