//! The unary RPCs, behind one object-safe interface.

use std::any::Any;
use std::time::Duration;

use gossip_proto::v1;
use gossip_proto::v1::pipeline_request::Call;
use gossip_proto::v1::pipeline_response::Answer as PipelineAnswer;
use prost::bytes::Bytes;
use prost::{DecodeError, Message};

use crate::values::convert::millis;
use crate::values::place::{Answer, LogPlace};

/// The request message of a unary RPC.
pub(crate) trait Rpc: DynRpc {
    type Response: 'static;
}

/// An [`Rpc`] without its response type.
pub(crate) trait DynRpc: Sync {
    fn path(&self) -> &'static str;

    /// Encodes the request. If the service can queue it, it does so for up to `wait`.
    fn to_bytes(&self, wait: Duration) -> Vec<u8>;

    fn decode_response(&self, bytes: Bytes) -> Result<AnyResponse, DecodeError>;

    /// The cluster level that the RPC needs, if a call should wait for a new cluster to reach it.
    fn required_level(&self) -> Option<u32> {
        None
    }

    /// The request as a pipelined call, if the RPC has that form.
    fn to_pipelined(&self) -> Option<Call> {
        None
    }

    /// Extracts the response to a pipelined call. `None` if it belongs to another RPC.
    fn pipelined_response(&self, _: PipelineAnswer) -> Option<AnyResponse> {
        None
    }
}

/// The response of any RPC.
pub(crate) struct AnyResponse {
    place: Option<LogPlace>,
    can_choose_cluster: bool,
    pub(crate) message: Box<dyn Any + Send>,
}

impl AnyResponse {
    fn new(message: impl Answer + Send + 'static) -> Self {
        AnyResponse {
            place: message.place(),
            can_choose_cluster: message.can_choose_cluster(),
            message: Box::new(message),
        }
    }
}

impl Answer for AnyResponse {
    fn place(&self) -> Option<LogPlace> {
        self.place
    }

    fn can_choose_cluster(&self) -> bool {
        self.can_choose_cluster
    }
}

macro_rules! rpcs {
    ($($service:ident . $method:ident ($request:ident) -> $response:ident $(as $variant:ident)? $(from level $level:literal)? $(, queued for $wait:ident $(after $waited:ident)?)?;)*) => {
        $(
            impl Rpc for v1::$request {
                type Response = v1::$response;
            }

            impl DynRpc for v1::$request {
                fn path(&self) -> &'static str {
                    concat!("/gossip.v1.", stringify!($service), "/", stringify!($method))
                }

                fn to_bytes(&self, _wait: Duration) -> Vec<u8> {
                    let request = self;
                    $(let request = Self { $wait: millis(_wait), $($waited: request.$wait.saturating_sub(millis(_wait)),)? ..request.clone() };)?
                    request.encode_to_vec()
                }

                $(
                    fn required_level(&self) -> Option<u32> {
                        Some($level)
                    }
                )?

                fn decode_response(&self, bytes: Bytes) -> Result<AnyResponse, DecodeError> {
                    v1::$response::decode(bytes).map(AnyResponse::new)
                }

                $(
                    fn to_pipelined(&self) -> Option<Call> {
                        Some(Call::$variant(self.clone()))
                    }

                    fn pipelined_response(&self, answer: PipelineAnswer) -> Option<AnyResponse> {
                        let PipelineAnswer::$variant(response) = answer else { return None };
                        Some(AnyResponse::new(response as v1::$response))
                    }
                )?
            }
        )*

        #[cfg(test)]
        const SIGNATURES: &[[&str; 4]] =
            &[$([stringify!($service), stringify!($method), stringify!($request), stringify!($response)]),*];
    };
}

// The name after `as` is the RPC's variant in the pipeline protocol. The field after `after` gets the time that has
// passed of the request's own wait.
rpcs! {
    ClusterService.Status(StatusRequest) -> StatusResponse;
    ClusterService.Init(InitRequest) -> InitResponse;
    ClusterService.Members(MembersRequest) -> MembersResponse;
    ClusterService.ListTenants(ListTenantsRequest) -> ListTenantsResponse;
    ClusterService.TransferLeader(TransferLeaderRequest) -> TransferLeaderResponse;
    ClusterService.AddNode(AddNodeRequest) -> AddNodeResponse;
    ClusterService.RemoveNode(RemoveNodeRequest) -> RemoveNodeResponse;
    ClusterService.Join(JoinRequest) -> JoinResponse;
    ClusterService.Digest(DigestRequest) -> DigestResponse;
    RunService.CreateRun(CreateRunRequest) -> RunResponse;
    RunService.RegisterShards(RegisterShardsRequest) -> RunResponse;
    RunService.StartRun(StartRunRequest) -> RunResponse;
    RunService.CompleteRun(CompleteRunRequest) -> RunResponse;
    RunService.FailRun(FailRunRequest) -> RunResponse;
    RunService.CancelRun(CancelRunRequest) -> RunResponse;
    RunService.DeleteRun(DeleteRunRequest) -> DeleteRunResponse;
    RunService.SetRunLimit(SetRunLimitRequest) -> RunResponse;
    RunService.GetRun(GetRunRequest) -> GetRunResponse;
    RunService.ListRuns(ListRunsRequest) -> ListRunsResponse;
    ShardService.Acquire(AcquireRequest) -> GrantResponse as Acquire, queued for wait_ms;
    ShardService.Claim(ClaimRequest) -> GrantResponse as Claim, queued for wait_ms;
    ShardService.Renew(RenewRequest) -> RenewResponse as Renew;
    ShardService.Checkpoint(CheckpointRequest) -> CheckpointResponse as Checkpoint;
    ShardService.Release(ReleaseRequest) -> ReleaseResponse as Release;
    ShardService.Complete(CompleteRequest) -> CompleteResponse as Complete;
    ShardService.Park(ParkRequest) -> ParkResponse as Park;
    ShardService.SplitReplace(SplitReplaceRequest) -> SplitReplaceResponse as SplitReplace;
    ShardService.SplitResidual(SplitResidualRequest) -> SplitResidualResponse as SplitResidual;
    ShardService.Unpark(UnparkRequest) -> UnparkResponse;
    ShardService.SkipShard(SkipShardRequest) -> SkipShardResponse;
    ShardService.GetShard(GetShardRequest) -> GetShardResponse;
    ShardService.ListShards(ListShardsRequest) -> ListShardsResponse;
    RunService.SetRunRetention(SetRunRetentionRequest) -> RunResponse from level 3;
    LockService.Lock(LockRequest) -> GrantResponse from level 3, queued for wait_ms after waited_ms;
    PoolService.CreatePool(CreatePoolRequest) -> PoolResponse from level 3;
    PoolService.AddItems(AddItemsRequest) -> PoolResponse from level 3;
    PoolService.RemoveItems(RemoveItemsRequest) -> PoolResponse from level 3;
    PoolService.JoinPool(JoinPoolRequest) -> PoolResponse from level 3;
    PoolService.LeavePool(LeavePoolRequest) -> PoolResponse from level 3;
    PoolService.ReportItem(ReportItemRequest) -> PoolResponse from level 3;
    PoolService.GetPool(GetPoolRequest) -> GetPoolResponse from level 3;
    QuotaService.GetQuota(GetQuotaRequest) -> QuotasResponse from level 3;
    QuotaService.ListQuotas(ListQuotasRequest) -> QuotasResponse from level 3;
    QuotaService.SetQuotas(SetQuotasRequest) -> SetQuotasResponse from level 3;
}

/// A request that may use the connection's pipeline stream.
pub(crate) struct Pipelined<'a, R> {
    pub(crate) rpc: &'a dyn DynRpc,
    pub(crate) response: fn(&dyn DynRpc, PipelineAnswer) -> Option<R>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_matches_the_contract() {
        let files = prost_types::FileDescriptorSet::decode(gossip_proto::FILE_DESCRIPTOR_SET).unwrap().file;
        for [service, method, request, response] in SIGNATURES {
            let service = files.iter().flat_map(|file| &file.service).find(|known| known.name() == *service).unwrap();
            let method = service.method.iter().find(|known| known.name() == *method).unwrap();
            assert_eq!(method.input_type(), format!(".gossip.v1.{request}"));
            assert_eq!(method.output_type(), format!(".gossip.v1.{response}"));
        }
    }
}
