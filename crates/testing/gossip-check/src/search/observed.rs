//! Reads requests and responses from a history. Older histories omit many fields, and an omitted field matches any
//! value.

use crate::facts::{is_grant, made};
use crate::history::{Call, HistoryError, Value, name};
use crate::model::{Bytes, Cursor, Id, Missing, Mutation, Range, Status, read_bytes, read_cursor, read_range};

/// The shard's fields in a response. An outer `None` means that the field was not recorded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Observed {
    /// The highest lease clock seen on any shard before the call was sent.
    pub(super) clock: u64,
    /// The lease clock of the response. The call took effect no later.
    pub(super) latest: Option<u64>,
    pub(super) status: Option<Option<Status>>,
    pub(super) fence: Option<u64>,
    pub(super) worker: Option<Option<Id>>,
    pub(super) granted: Option<u64>,
    pub(super) deadline: Option<u64>,
    pub(super) cursor: Option<Option<Cursor>>,
    pub(super) start: Option<Bytes>,
    pub(super) end: Option<Bytes>,
    /// The ranges that a split created.
    pub(super) parts: Vec<Range>,
}

impl Observed {
    /// Reads a shard record or a grant.
    pub(super) fn of_record(record: &Value) -> Self {
        let bound = |key| record.get(key).map(|bound| read_bytes(Some(bound)));
        Observed {
            status: record.some("status").map(status),
            fence: natural(record.get("fence")),
            worker: record.get("worker").map(|worker| (!worker.is_nil()).then(|| name(worker).into())),
            deadline: natural(record.get("deadline")),
            cursor: record.get("cursor").map(|_| read_cursor(record)),
            start: bound("start"),
            end: bound("end"),
            ..Observed::default()
        }
    }

    /// Reads the response to a mutation.
    pub(super) fn of_answer(call: &Call<'_>) -> Self {
        let answer = call.completion.map_or(&Value::Nil, |op| &op.value);
        let number = |key| natural(answer.get(key));
        match call.f() {
            f if is_grant(f) => Observed { granted: number("granted"), ..Observed::of_record(answer) },
            "renew" => Observed { granted: number("granted"), deadline: number("deadline"), ..Observed::default() },
            "unpark" => Observed { fence: number("fence"), ..Observed::default() },
            _ => Observed { parts: made(call).map(|(_, part)| read_range(part)).collect(), ..Observed::default() },
        }
    }
}

pub(super) fn natural(value: Option<&Value>) -> Option<u64> {
    value?.as_i64().map(|number| u64::try_from(number).unwrap_or(0))
}

/// Parses a status. Returns `None` if it is unknown.
pub(super) fn status(value: &Value) -> Option<Status> {
    Status::ALL.into_iter().find(|status| name(value).eq_ignore_ascii_case(status.name()))
}

/// The call's mutation, or `None` for a read.
pub(super) fn mutation(call: &Call<'_>) -> Result<Option<Mutation>, HistoryError> {
    let sent = &call.invoke.value;
    let read = Mutation::read(call.f(), sent).or_else(|Missing(_)| {
        // The response gives the lease's length. An empty name matches any worker.
        let worker = call.output("worker").cloned().unwrap_or_else(|| "".into());
        Mutation::read(call.f(), &sent.clone().with("lease-ms", 0).with("worker", worker))
    });
    read.map_err(|key| key.of(call))
}
