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
use gossip_proto::v1::{PipelineRequest, PipelineResponse};
use prost::Message;
use tokio::sync::Semaphore;
use tokio::sync::mpsc::unbounded_channel;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::{ServiceState, Shards, error, split_request};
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
        let (auth, calls) = split_request(request);
        let shards = self.clone();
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
                            let answer = serve(&shards.0, auth, call)
                                .await
                                .unwrap_or_else(|status| Answer::Error(status.into()));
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

async fn serve(state: &ServiceState, auth: &AuthContext, call: Option<Call>) -> Result<Answer, Status> {
    metrics::counter!("gossip_pipelined_calls_total").increment(1);
    // The caller's roles may have changed since the stream opened.
    let auth = &auth.refreshed();
    Ok(match call.ok_or_else(|| error::invalid(Invalid::new("call", "is missing, or unknown to this node")))? {
        Call::Acquire(call) => Answer::Acquire(state.acquire(auth, call).await?),
        Call::Claim(call) => Answer::Claim(state.claim(auth, call).await?),
        Call::Renew(call) => Answer::Renew(state.renew(auth, call).await?),
        Call::Checkpoint(call) => Answer::Checkpoint(state.checkpoint(auth, call).await?),
        Call::Release(call) => Answer::Release(state.release(auth, call).await?),
        Call::Complete(call) => Answer::Complete(state.complete(auth, call).await?),
        Call::Park(call) => Answer::Park(state.park(auth, call).await?),
        Call::SplitReplace(call) => Answer::SplitReplace(state.split_replace(auth, call).await?),
        Call::SplitResidual(call) => Answer::SplitResidual(state.split_residual(auth, call).await?),
    })
}
