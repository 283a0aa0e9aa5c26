//! Converts the core's types to those of the history checker's model.

use gossip_check::model::{self, Grant, LeaseId, Mutation, NewShard, Request, Root, RunView, Shard, Status, Write};
use gossip_core::coordination::answer::{ChildShard, LeaseView};
use gossip_core::coordination::{Answer, Command, Cursor, Item, Op, OpId, Range, ShardSpec, ShardView};

/// Converts an error reason to the format used in histories.
pub fn in_history(reason: &str) -> String {
    let mut name = reason.replace('_', "-");
    name.make_ascii_lowercase();
    name
}

/// Equals the op id's text, without the cost of formatting.
fn op_id(OpId(number): OpId) -> model::Id {
    let mut digits = [0; 32];
    hex::encode_to_slice(number.to_be_bytes(), &mut digits).expect("each byte has two digits");
    str::from_utf8(&digits).expect("hexadecimal digits are ASCII").into()
}

fn range(range: &Range) -> model::Range {
    model::Range { start: range.start[..].into(), end: range.end[..].into() }
}

fn cursor(cursor: &Cursor) -> model::Cursor {
    model::Cursor { key: cursor.key[..].into(), token: cursor.token[..].into() }
}

fn status(name: &str) -> Status {
    Status::ALL.into_iter().find(|status| status.name() == name).unwrap_or(Status::Active)
}

fn root(spec: &ShardSpec) -> Root {
    Root { shard: spec.shard.as_str().into(), range: range(&spec.range), metadata: spec.metadata[..].into() }
}

fn item(item: &Item) -> model::Item {
    model::Item { shard: item.shard().as_str().into(), bytes: item.0[..].into() }
}

fn part(child: &ChildShard) -> NewShard {
    NewShard { shard: child.shard.as_str().into(), range: range(&child.range) }
}

/// Converts a command.
pub fn request(command: &Command) -> Request {
    let mutation = match &command.op {
        Op::CreateRun { metadata } => Mutation::CreateRun { metadata: metadata[..].into() },
        Op::RegisterShards { shards, start } => {
            Mutation::Register { shards: shards.iter().map(root).collect(), start: *start }
        }
        Op::StartRun => Mutation::StartRun,
        Op::CompleteRun => Mutation::CompleteRun,
        Op::FailRun { reason } => Mutation::FailRun { reason: reason[..].into() },
        Op::CancelRun { reason } => Mutation::CancelRun { reason: reason[..].into() },
        Op::DeleteRun => Mutation::DeleteRun,
        Op::Acquire { shard, worker, lease_ms } => {
            Mutation::Acquire { shard: shard.as_str().into(), worker: worker.as_str().into(), lease_ms: *lease_ms }
        }
        Op::Claim { worker, lease_ms } => Mutation::Claim { worker: worker.as_str().into(), lease_ms: *lease_ms },
        Op::Unpark { shard } => Mutation::Unpark { shard: shard.as_str().into() },
        Op::Skip { shard } => Mutation::Skip { shard: shard.as_str().into() },
        Op::SetRunLimit { limit } => Mutation::SetRunLimit { limit: limit.map(u64::from) },
        Op::Renew { lease_ms, .. } => write(command, Write::Renew { lease_ms: *lease_ms }),
        Op::Checkpoint { cursor: to, .. } => write(command, Write::Checkpoint(cursor(to))),
        Op::Release { .. } => write(command, Write::Release),
        Op::Complete { cursor: to, .. } => write(command, Write::Complete(to.as_ref().map(cursor))),
        Op::Park { reason, .. } => write(command, Write::Park { reason: reason[..].into() }),
        Op::SplitReplace { cuts, .. } => {
            write(command, Write::SplitReplace { cuts: cuts.iter().map(|cut| cut[..].into()).collect() })
        }
        Op::SplitResidual { at, .. } => write(command, Write::SplitResidual { at: at[..].into() }),
        Op::ReportItem { reason, .. } => write(command, Write::ReportItem { reason: reason[..].into() }),
        Op::SetRunRetention { retention_ms } => Mutation::SetRunRetention { retention_ms: *retention_ms },
        Op::SetQuotas(change) => Mutation::SetQuotas(model::QuotaChange {
            is_for_tenant: change.is_for_tenant,
            cluster_bytes: change.cluster_bytes,
            bytes: change.bytes,
            shards: change.shards,
            runs: change.runs,
        }),
        Op::Tick { default_quota } => Mutation::Tick { default_quota: *default_quota, is_disk_low: false },
        Op::LowDiskTick { default_quota } => Mutation::Tick { default_quota: *default_quota, is_disk_low: true },
        Op::CreatePool { metadata, items } => {
            Mutation::CreatePool { metadata: metadata[..].into(), items: items.iter().map(item).collect() }
        }
        Op::AddItems { items } => Mutation::AddItems { items: items.iter().map(item).collect() },
        Op::RemoveItems { items } => Mutation::RemoveItems { items: items.iter().map(item).collect() },
        Op::JoinPool { worker, lease_ms, capacity } => Mutation::JoinPool {
            worker: worker.as_str().into(),
            lease_ms: *lease_ms,
            capacity: capacity.map(u64::from),
        },
        Op::LeavePool { worker } => Mutation::LeavePool { worker: worker.as_str().into() },
        // The time waited only orders the leader's queue, and may differ between retries.
        Op::Lock { name, worker, lease_ms, waited_ms: _ } => {
            Mutation::Lock { name: item(name), worker: worker.as_str().into(), lease_ms: *lease_ms }
        }
    };
    let run = command.run.as_str().into();
    Request { tenant: command.tenant.as_str().into(), run, op_id: op_id(command.op_id), mutation }
}

fn write(command: &Command, write: Write) -> Mutation {
    let (shard, worker, fence) =
        command.op.lease().map_or(("", "", 0), |lease| (lease.shard.as_str(), lease.worker.as_str(), lease.fence.0));
    Mutation::Write(LeaseId { shard: shard.into(), worker: worker.into(), fence }, write)
}

/// Converts a response.
pub fn answer(answer: &Answer) -> model::Answer {
    match answer {
        Answer::Run(run) => {
            let counts = run.counts;
            let counts = [counts.active, counts.parked, counts.done, counts.split, counts.cancelled];
            model::Answer::Run(RunView { status: status(run.status.name()), roots: run.roots, counts })
        }
        Answer::RunDeleted => model::Answer::Deleted,
        Answer::Granted(grant) => model::Answer::Granted(Grant {
            shard: grant.shard.as_str().into(),
            worker: grant.worker.as_str().into(),
            fence: grant.fence.0,
            granted: grant.granted.0,
            deadline: grant.deadline.0,
            range: range(&grant.range),
            cursor: grant.cursor.as_ref().map(cursor),
            metadata: grant.metadata[..].into(),
        }),
        Answer::Renewed { granted, deadline } => model::Answer::Renewed { granted: granted.0, deadline: deadline.0 },
        Answer::Checkpointed { .. }
        | Answer::Released
        | Answer::Completed
        | Answer::Parked
        | Answer::Skipped
        | Answer::Done => model::Answer::Done,
        Answer::Unparked { fence } => model::Answer::Unparked { fence: fence.0 },
        Answer::Replaced { children } => model::Answer::Replaced(children.iter().map(part).collect()),
        Answer::Split { residual } => model::Answer::Split(part(residual)),
    }
}

/// Converts a shard's record.
pub fn shard(view: &ShardView) -> Shard {
    let lease = |lease: &LeaseView| model::Lease {
        worker: lease.worker.as_str().into(),
        granted: lease.granted.0,
        deadline: lease.deadline.0,
        latest: lease.deadline.0,
    };
    Shard {
        range: range(&view.range),
        status: status(view.status.name()),
        fence: view.fence.0,
        lease: view.lease.as_ref().map(lease),
        cursor: view.cursor.as_ref().map(cursor),
        metadata: view.metadata[..].into(),
        skipped: view.skipped,
    }
}
