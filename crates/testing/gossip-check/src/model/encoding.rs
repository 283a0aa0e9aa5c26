//! Converts requests and responses to and from history values. All Rust recorders and the checker use this module.

use super::request::{
    Answer, Bytes, Cursor, Id, LeaseId, Mutation, NewShard, Range, Request, Root, RunView, Status, Write,
};
use super::shard::Shard;
use crate::history::{Call, HistoryError, Value};

/// A missing key, without which a call cannot be checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Missing(pub &'static str);

impl Missing {
    /// The error for the call that lacks the key.
    pub(crate) fn of(self, call: &Call<'_>) -> HistoryError {
        HistoryError {
            line: call.invoke.index + 1,
            index: Some(call.invoke.index),
            field: Some(self.0.to_owned()),
            message: format!("is missing from a call to :{}", call.f()),
            is_truncated: false,
            source: None,
        }
    }
}

type Read<T> = Result<T, Missing>;

/// Empty bytes, which mean that the range is unbounded on that side, become `nil`.
fn bytes(bytes: &[u8]) -> Value {
    if bytes.is_empty() { Value::Nil } else { Value::hex_key(bytes) }
}

fn number(number: u64) -> Value {
    Value::Int(i64::try_from(number).unwrap_or(i64::MAX))
}

/// A cursor without a token is written as its key.
pub(super) fn cursor(cursor: Option<&Cursor>) -> Value {
    match cursor {
        Some(Cursor { key, token }) if !token.is_empty() => {
            Value::map([("key", bytes(key)), ("token", Value::hex_key(token))])
        }
        cursor => cursor.map_or(Value::Nil, |cursor| bytes(&cursor.key)),
    }
}

fn ranged(shard: &str, range: &Range) -> Value {
    Value::map([("shard", Value::from(shard)), ("start", bytes(&range.start)), ("end", bytes(&range.end))])
}

fn part(part: &NewShard) -> Value {
    ranged(&part.shard, &part.range)
}

fn with_metadata(value: Value, metadata: &[u8]) -> Value {
    if metadata.is_empty() { value } else { value.with("metadata", Value::hex_key(metadata)) }
}

/// A shard's record as returned by reads.
pub fn record(name: &str, shard: &Shard) -> Value {
    let lease = shard.lease.as_ref();
    ranged(name, &shard.range)
        .with("status", Value::keyword(shard.status.name()))
        .with("fence", number(shard.fence))
        .with("worker", lease.map_or(Value::Nil, |lease| Value::from(&lease.worker[..])))
        .with("deadline", lease.map_or(Value::Nil, |lease| number(lease.deadline)))
        .with("cursor", cursor(shard.cursor.as_ref()))
}

impl Request {
    /// The `:value` of the request's invocation.
    pub fn to_value(&self) -> Value {
        let value = Value::map([("run", &self.run[..]), ("op-id", &self.op_id[..])]);
        let leased = |value: Value, worker: &Id, lease_ms: u64| {
            value.with("worker", &worker[..]).with("lease-ms", number(lease_ms))
        };

        match &self.mutation {
            Mutation::CreateRun { metadata } => with_metadata(value, metadata),
            Mutation::Register { shards, start } => {
                let root = |root: &Root| with_metadata(ranged(&root.shard, &root.range), &root.metadata);
                let shards: Vec<Value> = shards.iter().map(root).collect();
                value.with("shards", shards).with("start?", *start)
            }
            Mutation::StartRun | Mutation::CompleteRun | Mutation::DeleteRun => value,
            Mutation::FailRun { reason } | Mutation::CancelRun { reason } => value.with("reason", &reason[..]),
            Mutation::Acquire { shard, worker, lease_ms } => leased(value.with("shard", &shard[..]), worker, *lease_ms),
            Mutation::Claim { worker, lease_ms } => leased(value, worker, *lease_ms),
            Mutation::Unpark { shard } | Mutation::Skip { shard } => value.with("shard", &shard[..]),
            Mutation::SetRunLimit { limit } => value.with("limit", limit.map(number)),
            // No history records these.
            Mutation::SetRunRetention { .. }
            | Mutation::SetQuotas(_)
            | Mutation::Tick { .. }
            | Mutation::CreatePool { .. }
            | Mutation::AddItems { .. }
            | Mutation::RemoveItems { .. }
            | Mutation::JoinPool { .. }
            | Mutation::LeavePool { .. }
            | Mutation::Lock { .. } => value,
            Mutation::Write(held, write) => {
                let value = value.with("shard", &held.shard[..]).with("worker", &held.worker[..]);
                let value = value.with("fence", number(held.fence));
                match write {
                    Write::Renew { lease_ms } => value.with("lease-ms", number(*lease_ms)),
                    Write::Checkpoint(to) => value.with("cursor", cursor(Some(to))),
                    Write::Release => value,
                    Write::Complete(to) => value.with("cursor", cursor(to.as_ref())),
                    Write::Park { reason } | Write::ReportItem { reason } => value.with("reason", &reason[..]),
                    Write::SplitReplace { cuts } => {
                        value.with("cuts", cuts.iter().map(|cut| bytes(cut)).collect::<Vec<_>>())
                    }
                    Write::SplitResidual { at } => value.with("at", bytes(at)),
                }
            }
        }
    }

    /// Parses an invocation. Returns `None` if it is not a mutation.
    ///
    /// # Errors
    /// The key that is missing.
    pub fn read(f: &str, value: &Value) -> Read<Option<Request>> {
        let Some(mutation) = Mutation::read(f, value)? else { return Ok(None) };
        Ok(Some(Request { tenant: Id::from(""), run: text(value, "run")?, op_id: text(value, "op-id")?, mutation }))
    }
}

impl Mutation {
    /// As [`Request::read`], without run and op id.
    pub(crate) fn read(f: &str, value: &Value) -> Read<Option<Mutation>> {
        let text = |key| text(value, key);
        let held = || -> Read<LeaseId> {
            Ok(LeaseId { shard: text("shard")?, worker: text("worker")?, fence: int(value, "fence")? })
        };
        let reason = || Id::from(value.some("reason").and_then(Value::name).unwrap_or_default());
        let write = |write| -> Read<Mutation> { Ok(Mutation::Write(held()?, write)) };
        let moved = || read_cursor(value);

        let mutation = match f {
            "create-run" => Mutation::CreateRun { metadata: read_bytes(value.get("metadata")) },
            "register" => {
                let listed = value.get("shards").and_then(Value::items).ok_or(Missing("shards"))?;
                let shards = listed.iter().map(read_root).collect::<Read<_>>()?;
                Mutation::Register { shards, start: value.some("start?").is_some_and(Value::is_truthy) }
            }
            "start-run" => Mutation::StartRun,
            "complete-run" => Mutation::CompleteRun,
            "fail-run" => Mutation::FailRun { reason: reason() },
            "cancel-run" => Mutation::CancelRun { reason: reason() },
            "delete-run" => Mutation::DeleteRun,
            "acquire" => {
                Mutation::Acquire { shard: text("shard")?, worker: text("worker")?, lease_ms: int(value, "lease-ms")? }
            }
            "claim" => Mutation::Claim { worker: text("worker")?, lease_ms: int(value, "lease-ms")? },
            "unpark" => Mutation::Unpark { shard: text("shard")? },
            "skip" => Mutation::Skip { shard: text("shard")? },
            "set-run-limit" => {
                Mutation::SetRunLimit { limit: value.some("limit").map(|_| int(value, "limit")).transpose()? }
            }
            "renew" => write(Write::Renew { lease_ms: int(value, "lease-ms")? })?,
            "checkpoint" => write(Write::Checkpoint(moved().ok_or(Missing("cursor"))?))?,
            "release" => write(Write::Release)?,
            "complete" => write(Write::Complete(moved()))?,
            "park" => write(Write::Park { reason: reason() })?,
            "split-replace" => {
                let cuts = value.get("cuts").and_then(Value::items).ok_or(Missing("cuts"))?;
                write(Write::SplitReplace { cuts: cuts.iter().map(|cut| read_bytes(Some(cut))).collect() })?
            }
            "split-residual" => {
                write(Write::SplitResidual { at: read_bytes(Some(value.some("at").ok_or(Missing("at"))?)) })?
            }
            _ => return Ok(None),
        };
        Ok(Some(mutation))
    }
}

impl Answer {
    /// The `:value` of the completion: `sent` plus the response's fields.
    pub fn to_value(&self, sent: Value) -> Value {
        match self {
            Answer::Run(RunView { status, roots, counts }) => {
                let counts =
                    Status::OF_SHARDS.iter().zip(counts).map(|(status, count)| (status.name(), number(*count)));
                sent.with("status", Value::keyword(status.name()))
                    .with("roots", number(*roots))
                    .with("counts", Value::map(counts))
            }
            Answer::Deleted | Answer::Done => sent,
            Answer::Granted(grant) => {
                let value = sent
                    .with("shard", &grant.shard[..])
                    .with("fence", number(grant.fence))
                    .with("granted", number(grant.granted))
                    .with("deadline", number(grant.deadline))
                    .with("start", bytes(&grant.range.start))
                    .with("end", bytes(&grant.range.end))
                    .with("cursor", cursor(grant.cursor.as_ref()));
                with_metadata(value, &grant.metadata)
            }
            Answer::Renewed { granted, deadline } => {
                sent.with("granted", number(*granted)).with("deadline", number(*deadline))
            }
            Answer::Unparked { fence } => sent.with("fence", number(*fence)),
            Answer::Replaced(children) => sent.with("children", children.iter().map(part).collect::<Vec<_>>()),
            Answer::Split(residual) => sent.with("residual", part(residual)),
        }
    }
}

fn text(value: &Value, key: &'static str) -> Read<Id> {
    value.some(key).map(crate::history::name).map(Id::from).ok_or(Missing(key))
}

fn int(value: &Value, key: &'static str) -> Read<u64> {
    value.get(key).and_then(Value::as_i64).and_then(|number| u64::try_from(number).ok()).ok_or(Missing(key))
}

/// Decodes hex. Any other text is taken as raw bytes.
pub(crate) fn read_bytes(value: Option<&Value>) -> Bytes {
    let text = |value: &Value| value.name().unwrap_or_default().as_bytes().to_vec();
    value.map(|value| value.as_hex_key().unwrap_or_else(|| text(value))).unwrap_or_default().into()
}

/// The cursor of a request, a grant or a shard's record.
/// The Jepsen tier records its token beside it, as the `:ids` that it contains, four bytes each.
pub(crate) fn read_cursor(fields: &Value) -> Option<Cursor> {
    let cursor = fields.some("cursor")?;
    if let Some(key) = cursor.get("key") {
        return Some(Cursor { key: read_bytes(Some(key)), token: read_bytes(cursor.get("token")) });
    }
    let ids = fields.get("ids").and_then(Value::items).unwrap_or_default();
    let token = ids.iter().filter_map(Value::as_i64).flat_map(|id| (id as u32).to_be_bytes()).collect();
    Some(Cursor { key: read_bytes(Some(cursor)), token })
}

pub(crate) fn read_range(value: &Value) -> Range {
    Range { start: read_bytes(value.get("start")), end: read_bytes(value.get("end")) }
}

fn read_root(value: &Value) -> Read<Root> {
    Ok(Root { shard: text(value, "shard")?, range: read_range(value), metadata: read_bytes(value.get("metadata")) })
}
