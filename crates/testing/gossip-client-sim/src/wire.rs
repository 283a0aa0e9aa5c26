//! Converts between protobuf messages and the core's types, for the calls that the simulated workers make.

use gossip_core::consensus::{Decided, Refusal};
use gossip_core::coordination::answer::{RunSummary, ShardCounts};
use gossip_core::coordination::{
    Answer, Command, Cursor, Fence, Invalid, LeaseRef, Op, OpId, Query, Range, Rejection, RunId, RunStatus, ShardId,
    ShardSpec, TenantId, TenantQuery, WorkerId,
};
use gossip_proto::errors::ErrorDetail;
use gossip_proto::v1;
use tonic::Status;

use crate::environment::{Millis, duration, node_address};

/// The request of an RPC that changes the state.
pub(crate) trait Mutation: prost::Message + Default + 'static {
    type Response: prost::Message + Default + 'static;

    /// The command, and how long it may be queued.
    fn command(self) -> Result<(Command, Millis), Invalid>;

    fn response(answer: Answer, write: Option<v1::WriteInfo>) -> Self::Response;
}

/// Each row has a request's operation and wait, and the response to the core's answer.
macro_rules! mutations {
    ($request:ident, $write:ident; $($name:ident: $op:expr, $wait:expr, $answer:pat => $type:ident $response:expr;)*) => {$(
        impl Mutation for v1::$name {
            type Response = v1::$type;

            fn command(self) -> Result<(Command, Millis), Invalid> {
                let $request = self;
                let tenant = TenantId::parse("tenant", &$request.tenant)?;
                let (run, op_id) = (RunId::parse("run", &$request.run)?, OpId::parse("op_id", &$request.op_id)?);
                Ok((Command { tenant, run, op_id, op: $op }, $wait))
            }

            fn response(answer: Answer, $write: Option<v1::WriteInfo>) -> v1::$type {
                let $answer = answer else { panic!("{answer:?} is no response to a {}", stringify!($name)) };
                $response
            }
        }
    )*};
}

mutations! { request, write;
    CreateRunRequest: Op::CreateRun { metadata: request.metadata }, 0,
        Answer::Run(summary) => RunResponse v1::RunResponse { run: Some(run(summary)), write };
    RegisterShardsRequest: Op::RegisterShards { shards: specs(request.shards)?, start: request.start }, 0,
        Answer::Run(summary) => RunResponse v1::RunResponse { run: Some(run(summary)), write };
    CancelRunRequest: Op::CancelRun { reason: request.reason }, 0,
        Answer::Run(summary) => RunResponse v1::RunResponse { run: Some(run(summary)), write };
    AcquireRequest:
        Op::Acquire { shard: shard(&request.shard)?, worker: worker(&request.worker)?, lease_ms: request.lease_ms },
        request.wait_ms,
        Answer::Granted(granted) => GrantResponse grant(granted, write);
    ClaimRequest: Op::Claim { worker: worker(&request.worker)?, lease_ms: request.lease_ms }, request.wait_ms,
        Answer::Granted(granted) => GrantResponse grant(granted, write);
    RenewRequest: Op::Renew { lease: lease(request.lease)?, lease_ms: request.lease_ms }, 0,
        Answer::Renewed { granted, deadline } =>
            RenewResponse v1::RenewResponse { granted_ms: granted.0, deadline_ms: deadline.0, write };
    CheckpointRequest: Op::Checkpoint { lease: lease(request.lease)?, cursor: cursor(request.cursor.unwrap_or_default()) }, 0,
        Answer::Checkpointed { cursor } =>
            CheckpointResponse v1::CheckpointResponse { cursor: Some(wire_cursor(cursor)), write };
    ReleaseRequest: Op::Release { lease: lease(request.lease)? }, 0,
        Answer::Released => ReleaseResponse v1::ReleaseResponse { write };
    CompleteRequest: Op::Complete { lease: lease(request.lease)?, cursor: request.cursor.map(cursor) }, 0,
        Answer::Completed => CompleteResponse v1::CompleteResponse { write };
}

pub(crate) fn query(request: &v1::WatchRunRequest) -> Result<TenantQuery, Invalid> {
    let query = Query::Run { run: RunId::parse("run", &request.run)? };
    Ok(TenantQuery { tenant: TenantId::parse("tenant", &request.tenant)?, query })
}

fn shard(name: &str) -> Result<ShardId, Invalid> {
    ShardId::parse("shard", name)
}

fn worker(name: &str) -> Result<WorkerId, Invalid> {
    WorkerId::parse("worker", name)
}

fn lease(lease: Option<v1::Lease>) -> Result<LeaseRef, Invalid> {
    let lease = lease.unwrap_or_default();
    Ok(LeaseRef { shard: shard(&lease.shard)?, worker: worker(&lease.worker)?, fence: Fence(lease.fence) })
}

fn cursor(cursor: v1::Cursor) -> Cursor {
    Cursor { key: cursor.key.into(), token: cursor.token }
}

fn wire_cursor(cursor: Cursor) -> v1::Cursor {
    v1::Cursor { key: cursor.key.into(), token: cursor.token }
}

fn specs(specs: Vec<v1::ShardSpec>) -> Result<Vec<ShardSpec>, Invalid> {
    let spec = |spec: v1::ShardSpec| {
        let v1::Range { start, end } = spec.range.unwrap_or_default();
        Ok(ShardSpec { shard: shard(&spec.shard)?, range: Range::new(start, end), metadata: spec.metadata })
    };
    specs.into_iter().map(spec).collect()
}

fn grant(grant: gossip_core::coordination::Grant, write: Option<v1::WriteInfo>) -> v1::GrantResponse {
    let lease = v1::Lease { shard: grant.shard.to_string(), worker: grant.worker.to_string(), fence: grant.fence.0 };
    v1::GrantResponse {
        lease: Some(lease),
        granted_ms: grant.granted.0,
        deadline_ms: grant.deadline.0,
        range: Some(v1::Range { start: grant.range.start.into(), end: grant.range.end.into() }),
        cursor: grant.cursor.map(wire_cursor),
        write,
        ..Default::default()
    }
}

pub(crate) fn run(summary: RunSummary) -> v1::Run {
    let status = match summary.status {
        RunStatus::Open => v1::RunStatus::Open,
        RunStatus::Active => v1::RunStatus::Active,
        RunStatus::Done => v1::RunStatus::Done,
        RunStatus::Failed => v1::RunStatus::Failed,
        RunStatus::Cancelled => v1::RunStatus::Cancelled,
    };
    let ShardCounts { active, parked, done, split, cancelled, skipped } = summary.counts;
    v1::Run {
        run: summary.run.to_string(),
        status: status.into(),
        roots: summary.roots,
        counts: Some(v1::ShardCounts { active, parked, done, split, cancelled, skipped }),
        changed_at: summary.changed_at,
        ..Default::default()
    }
}

pub(crate) fn write_info(place: Decided) -> Option<v1::WriteInfo> {
    Some(v1::WriteInfo { index: place.index, effect_index: place.effect, lease_clock_ms: place.stamp })
}

pub(crate) fn rejected(rejection: &Rejection, place: Option<Decided>) -> Status {
    let mut detail = ErrorDetail::new(rejection.reason(), rejection.to_string());
    if let Rejection::LeaseHeld { remaining_ms } | Rejection::NoShardFree { remaining_ms: Some(remaining_ms) } =
        rejection
    {
        detail = detail.retry_after(duration(*remaining_ms));
    }
    if let Some(place) = place {
        detail = detail.with("index", place.index).with("lease-clock-ms", place.stamp);
    }
    detail.into_status()
}

/// `leader` is the hint for a node that cannot serve.
pub(crate) fn refused(refusal: &Refusal, leader: Option<usize>) -> Status {
    let detail = ErrorDetail::new(refusal.reason(), refusal.to_string()).definite(refusal.is_definite());
    match (refusal, leader) {
        (Refusal::NotLeader { .. } | Refusal::ReadUnconfirmed, Some(leader)) => {
            detail.with("leader-address", node_address(leader))
        }
        _ => detail,
    }
    .into_status()
}
