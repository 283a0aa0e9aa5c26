//! Sends one of the model's requests to the leader, and converts the response to the model's types.

use gossip_check::model::{self, Answer, Item, LeaseId, Mutation, NewShard, Request, RunView, Status, Write};
use gossip_proto::v1;
use gossip_proto::v1::pipeline_request::Call;
use gossip_proto::v1::pipeline_response::Answer as Piped;
use prost::Message;

use super::views::{run_status, wire_cursor, wire_range};
use super::wire::{Failed, Outcome, PIPELINE, Wire};

/// The size limit of a pipelined call, less its envelope.
const PIPELINED_BYTES: usize = 4_000;

/// A successful response.
#[derive(Debug)]
pub(super) struct Answered {
    pub(super) rpc: &'static str,
    pub(super) answer: Answer,
    pub(super) write: v1::WriteInfo,
}

/// With `pipelined`, a call goes through the pipeline if it can.
pub(super) async fn send(wire: &mut Wire, request: &Request, pipelined: bool) -> Outcome<Answered> {
    let (tenant, run, op_id) = (request.tenant.to_string(), request.run.to_string(), request.op_id.to_string());
    let node = wire.leader();
    let mut rpc;

    // Each arm has the RPC, its request's own fields, and the answer that the response stands for.
    macro_rules! call {
        ($rpc:literal, $request:ident { $($fields:tt)* }, |$response:ident: $kind:ident| $answer:expr) => {
            call!($rpc, v1::$request { tenant, run, op_id, $($fields)* } => |$response: $kind| $answer)
        };
        ($rpc:literal, $request:expr => |$response:ident: $kind:ident| $answer:expr) => {{
            rpc = $rpc;
            let $response: v1::$kind = wire.call(node, rpc, &$request).await?;
            ($response.write, $answer)
        }};
    }

    macro_rules! on_run {
        ($rpc:literal, $request:ident { $($fields:tt)* }) => {
            call!($rpc, $request { $($fields)* }, |response: RunResponse| run_answer(response.run.unwrap_or_default())?)
        };
    }

    macro_rules! on_pool {
        ($rpc:literal, $request:ident { $($fields:tt)* }) => {
            call!($rpc, $request { $($fields)* }, |response: PoolResponse| Answer::Done)
        };
    }

    macro_rules! of_worker {
        ($method:ident, $request:ident { $($fields:tt)* }, |$response:ident| $answer:expr) => {{
            rpc = concat!("ShardService/", stringify!($method));
            let message = v1::$request { tenant, run, op_id, $($fields)* };
            let $response = if pipelined && message.encoded_len() <= PIPELINED_BYTES {
                let Piped::$method(response) = wire.pipelined(rpc, Call::$method(message)).await? else {
                    return Err(Failed::wrong(format!("the pipeline answered {rpc} like another call")));
                };
                rpc = PIPELINE;
                response
            } else {
                wire.call(node, rpc, &message).await?
            };
            ($response.write, $answer)
        }};
    }

    let items = |items: &[Item]| items.iter().map(|item| item.bytes.to_vec()).collect();
    let (write, answer) = match &request.mutation {
        Mutation::CreateRun { metadata } => {
            on_run!("RunService/CreateRun", CreateRunRequest { metadata: metadata.to_vec() })
        }
        Mutation::Register { shards, start } => {
            let spec = |root: &model::Root| v1::ShardSpec {
                shard: root.shard.to_string(),
                range: Some(wire_range(&root.range)),
                metadata: root.metadata.to_vec(),
            };
            let shards = shards.iter().map(spec).collect();
            on_run!("RunService/RegisterShards", RegisterShardsRequest { shards, start: *start })
        }
        Mutation::StartRun => on_run!("RunService/StartRun", StartRunRequest {}),
        Mutation::CompleteRun => on_run!("RunService/CompleteRun", CompleteRunRequest {}),
        Mutation::FailRun { reason } => on_run!("RunService/FailRun", FailRunRequest { reason: reason.to_string() }),
        Mutation::CancelRun { reason } => {
            on_run!("RunService/CancelRun", CancelRunRequest { reason: reason.to_string() })
        }
        Mutation::DeleteRun => {
            call!("RunService/DeleteRun", DeleteRunRequest {}, |response: DeleteRunResponse| Answer::Deleted)
        }
        Mutation::SetRunLimit { limit } => {
            on_run!("RunService/SetRunLimit", SetRunLimitRequest { limit: narrow(*limit) })
        }
        Mutation::SetRunRetention { retention_ms } => {
            on_run!("RunService/SetRunRetention", SetRunRetentionRequest { retention_ms: *retention_ms })
        }
        Mutation::Acquire { shard, worker, lease_ms } => {
            let (shard, name, lease_ms) = (shard.to_string(), worker.to_string(), *lease_ms);
            of_worker!(Acquire, AcquireRequest { shard, worker: name, lease_ms, wait_ms: 0 }, |response| {
                granted(response, worker)?
            })
        }
        Mutation::Claim { worker, lease_ms } => {
            let (name, lease_ms) = (worker.to_string(), *lease_ms);
            of_worker!(Claim, ClaimRequest { worker: name, lease_ms, wait_ms: 0 }, |response| granted(
                response, worker
            )?)
        }
        Mutation::Unpark { shard } => {
            call!("ShardService/Unpark", UnparkRequest { shard: shard.to_string() }, |response: UnparkResponse| {
                Answer::Unparked { fence: response.fence }
            })
        }
        Mutation::Skip { shard } => {
            let shard = shard.to_string();
            call!("ShardService/SkipShard", SkipShardRequest { shard }, |response: SkipShardResponse| Answer::Done)
        }
        Mutation::Write(LeaseId { shard, worker, fence }, write) => {
            let lease = Some(v1::Lease { shard: shard.to_string(), worker: worker.to_string(), fence: *fence });
            match write {
                Write::Renew { lease_ms } => {
                    of_worker!(Renew, RenewRequest { lease, lease_ms: *lease_ms }, |response| {
                        Answer::Renewed { granted: response.granted_ms, deadline: response.deadline_ms }
                    })
                }
                Write::Checkpoint(cursor) => {
                    of_worker!(Checkpoint, CheckpointRequest { lease, cursor: Some(wire_cursor(cursor)) }, |response| {
                        let is_same = response.cursor == Some(wire_cursor(cursor));
                        is_same
                            .then_some(Answer::Done)
                            .ok_or(Failed::wrong("the response has another cursor".into()))?
                    })
                }
                Write::Release => of_worker!(Release, ReleaseRequest { lease }, |response| Answer::Done),
                Write::Complete(cursor) => {
                    let cursor = cursor.as_ref().map(wire_cursor);
                    of_worker!(Complete, CompleteRequest { lease, cursor }, |response| Answer::Done)
                }
                Write::Park { reason } => {
                    of_worker!(Park, ParkRequest { lease, reason: reason.to_string() }, |response| Answer::Done)
                }
                Write::SplitReplace { cuts } => {
                    let cuts = cuts.iter().map(|cut| cut.to_vec()).collect();
                    of_worker!(SplitReplace, SplitReplaceRequest { lease, cuts }, |response| {
                        Answer::Replaced(response.children.into_iter().map(child).collect())
                    })
                }
                Write::SplitResidual { at } => {
                    of_worker!(SplitResidual, SplitResidualRequest { lease, at: at.to_vec() }, |response| {
                        Answer::Split(child(response.residual.unwrap_or_default()))
                    })
                }
                Write::ReportItem { reason } => {
                    on_pool!("PoolService/ReportItem", ReportItemRequest { lease, reason: reason.to_string() })
                }
            }
        }
        Mutation::CreatePool { metadata, items: all } => {
            on_pool!("PoolService/CreatePool", CreatePoolRequest { metadata: metadata.to_vec(), items: items(all) })
        }
        Mutation::AddItems { items: all } => on_pool!("PoolService/AddItems", AddItemsRequest { items: items(all) }),
        Mutation::RemoveItems { items: all } => {
            on_pool!("PoolService/RemoveItems", RemoveItemsRequest { items: items(all) })
        }
        Mutation::JoinPool { worker, lease_ms, capacity } => {
            let (worker, lease_ms, capacity) = (worker.to_string(), *lease_ms, narrow(*capacity));
            on_pool!("PoolService/JoinPool", JoinPoolRequest { worker, lease_ms, capacity })
        }
        Mutation::LeavePool { worker } => {
            on_pool!("PoolService/LeavePool", LeavePoolRequest { worker: worker.to_string() })
        }
        Mutation::Lock { name, worker, lease_ms } => {
            let (name, lease_ms) = (name.bytes.to_vec(), *lease_ms);
            let lock =
                v1::LockRequest { tenant, name, op_id, worker: worker.to_string(), lease_ms, ..Default::default() };
            call!("LockService/Lock", lock => |response: GrantResponse| granted(response, worker)?)
        }
        Mutation::SetQuotas(change) => {
            let quota = Some(v1::Amounts { bytes: change.bytes, shards: change.shards, runs: change.runs });
            let change = v1::SetQuotasRequest { tenant, op_id, quota, cluster_quota: None };
            call!("QuotaService/SetQuotas", change => |response: SetQuotasResponse| Answer::Done)
        }
        Mutation::Tick { .. } => unreachable!("only a leader proposes ticks"),
    };

    let write = write.ok_or_else(|| Failed::wrong(format!("the response to {rpc} has no log position")))?;
    Ok(Answered { rpc, answer, write })
}

fn narrow(number: Option<u64>) -> Option<u32> {
    number.map(|number| number.try_into().unwrap_or(u32::MAX))
}

fn range(range: Option<v1::Range>) -> model::Range {
    let v1::Range { start, end } = range.unwrap_or_default();
    model::Range { start: start.into(), end: end.into() }
}

fn child(child: v1::ChildShard) -> NewShard {
    NewShard { shard: child.shard.into(), range: range(child.range) }
}

fn run_answer(run: v1::Run) -> Outcome<Answer> {
    let status = Status::ALL.into_iter().find(|status| run_status(*status) == run.status);
    let status = status.ok_or_else(|| Failed::wrong(format!("a run has the status {}", run.status)))?;
    let v1::ShardCounts { active, parked, done, split, cancelled, .. } = run.counts.unwrap_or_default();
    Ok(Answer::Run(RunView { status, roots: run.roots, counts: [active, parked, done, split, cancelled] }))
}

fn granted(grant: v1::GrantResponse, worker: &str) -> Outcome<Answer> {
    let lease = grant.lease.unwrap_or_default();
    if lease.worker != worker {
        return Err(Failed::wrong(format!("the lease was granted to {}", lease.worker)));
    }
    Ok(Answer::Granted(model::Grant {
        shard: lease.shard.into(),
        worker: lease.worker.into(),
        fence: lease.fence,
        granted: grant.granted_ms,
        deadline: grant.deadline_ms,
        range: range(grant.range),
        cursor: grant.cursor.map(|cursor| model::Cursor { key: cursor.key.into(), token: cursor.token.into() }),
        metadata: grant.metadata.into(),
    }))
}
