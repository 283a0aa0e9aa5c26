//! Implements `ShardService`.

use gossip_core::coordination::answer::{Query, View};
use gossip_core::coordination::{Answer, Invalid, Op, RunId, ShardId};
use gossip_proto::v1;
use gossip_proto::v1::shard_service_server::ShardService;
use tonic::Request;

use super::convert::{self, wire_shard};
use super::{Reply, ServiceState, Target, read_response, split_request, unexpected_response};

/// Implements `ShardService`.
#[derive(Clone, Debug)]
pub struct Shards(pub ServiceState);

#[tonic::async_trait]
impl ShardService for Shards {
    async fn acquire(&self, request: Request<v1::AcquireRequest>) -> Reply<v1::GrantResponse> {
        let (auth, request) = split_request(request);
        Ok(self.0.mutation_response(self.0.acquire(&auth, request).await?))
    }

    async fn claim(&self, request: Request<v1::ClaimRequest>) -> Reply<v1::GrantResponse> {
        let (auth, request) = split_request(request);
        Ok(self.0.mutation_response(self.0.claim(&auth, request).await?))
    }

    async fn renew(&self, request: Request<v1::RenewRequest>) -> Reply<v1::RenewResponse> {
        let (auth, request) = split_request(request);
        Ok(self.0.mutation_response(self.0.renew(&auth, request).await?))
    }

    async fn checkpoint(&self, request: Request<v1::CheckpointRequest>) -> Reply<v1::CheckpointResponse> {
        let (auth, request) = split_request(request);
        Ok(self.0.mutation_response(self.0.checkpoint(&auth, request).await?))
    }

    async fn release(&self, request: Request<v1::ReleaseRequest>) -> Reply<v1::ReleaseResponse> {
        let (auth, request) = split_request(request);
        Ok(self.0.mutation_response(self.0.release(&auth, request).await?))
    }

    async fn complete(&self, request: Request<v1::CompleteRequest>) -> Reply<v1::CompleteResponse> {
        let (auth, request) = split_request(request);
        Ok(self.0.mutation_response(self.0.complete(&auth, request).await?))
    }

    async fn park(&self, request: Request<v1::ParkRequest>) -> Reply<v1::ParkResponse> {
        let (auth, request) = split_request(request);
        Ok(self.0.mutation_response(self.0.park(&auth, request).await?))
    }

    async fn unpark(&self, request: Request<v1::UnparkRequest>) -> Reply<v1::UnparkResponse> {
        let (auth, request) = split_request(request);
        let op = ShardId::parse("shard", &request.shard).map(|shard| Op::Unpark { shard });
        match self.0.mutate(target!(auth, request), 0, op).await? {
            (Answer::Unparked { fence }, write) => {
                Ok(self.0.mutation_response(v1::UnparkResponse { fence: fence.0, write }))
            }
            other => Err(unexpected_response(&other)),
        }
    }

    async fn skip_shard(&self, request: Request<v1::SkipShardRequest>) -> Reply<v1::SkipShardResponse> {
        let (auth, request) = split_request(request);
        let op = ShardId::parse("shard", &request.shard).map(|shard| Op::Skip { shard });
        match self.0.mutate(target!(auth, request), 0, op).await? {
            (Answer::Skipped, write) => Ok(self.0.mutation_response(v1::SkipShardResponse { write })),
            other => Err(unexpected_response(&other)),
        }
    }

    async fn split_replace(&self, request: Request<v1::SplitReplaceRequest>) -> Reply<v1::SplitReplaceResponse> {
        let (auth, request) = split_request(request);
        Ok(self.0.mutation_response(self.0.split_replace(&auth, request).await?))
    }

    async fn split_residual(&self, request: Request<v1::SplitResidualRequest>) -> Reply<v1::SplitResidualResponse> {
        let (auth, request) = split_request(request);
        Ok(self.0.mutation_response(self.0.split_residual(&auth, request).await?))
    }

    async fn get_shard(&self, request: Request<v1::GetShardRequest>) -> Reply<v1::GetShardResponse> {
        let (auth, request) = split_request(request);
        let query = || -> Result<Query, Invalid> {
            Ok(Query::Shard {
                run: RunId::parse("run", &request.run)?,
                shard: ShardId::parse("shard", &request.shard)?,
            })
        };
        let read = self.0.read((&auth, &request.tenant), fresh!(request), query()).await?;
        let info = convert::read_info(&read, request.consistency);
        match read.view {
            View::Shard(shard) => {
                let shard = Some(wire_shard(shard, &self.0.fence_offset));
                Ok(read_response(&read.room, v1::GetShardResponse { shard, read: Some(info) }))
            }
            other => Err(unexpected_response(&other)),
        }
    }

    async fn list_shards(&self, request: Request<v1::ListShardsRequest>) -> Reply<v1::ListShardsResponse> {
        let (auth, request) = split_request(request);
        let query = || -> Result<Query, Invalid> {
            let after = Some(&request.after).filter(|after| !after.is_empty());
            Ok(Query::Shards {
                run: RunId::parse("run", &request.run)?,
                after: after.map(|after| ShardId::parse("after", after)).transpose()?,
                status: convert::shard_status(request.status)?,
                omit_metadata: request.omit_metadata,
                limit: convert::page_size(request.page_size)?,
            })
        };
        let read = self.0.read((&auth, &request.tenant), fresh!(request), query()).await?;
        let info = convert::read_info(&read, request.consistency);
        match read.view {
            View::Shards { shards, more } => {
                let next = shards.last().filter(|_| more).map(|shard| shard.shard.to_string()).unwrap_or_default();
                let shards = shards.into_iter().map(|shard| wire_shard(shard, &self.0.fence_offset)).collect();
                let fence_offset = self.0.fence_offset.with_rise(read.offset_rise);
                Ok(read_response(&read.room, v1::ListShardsResponse { shards, next, read: Some(info), fence_offset }))
            }
            other => Err(unexpected_response(&other)),
        }
    }
}
