//! The messages of `work --persistent`: one JSON line to the command for each batch, and one back.

use std::ffi::OsString;
use std::ops::Range;

use base64::prelude::{BASE64_STANDARD, Engine};
use gossip_client::LeaseGuard;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::Value;

use super::items::Items;
use crate::job::sequence::Sequence;
use crate::work::environment::{self, Variables};
use crate::work::messages::Invocation;
use crate::work::worker::Worker;

/// A request lists its items, so their number is limited.
const MAX_BATCH: u64 = 100_000;

/// The length limit of an answer, in bytes.
pub(super) const MAX_ANSWER: usize = 256 << 20;

#[derive(Serialize)]
struct Request<'a> {
    id: u64,
    shard: &'a str,
    fence: u64,
    /// `None` for an item that is not UTF-8.
    items: Vec<Option<&'a str>>,
    /// The bytes of all items, if any of them is not UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    hex: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    fields: Option<Vec<Fields>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    from: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    to: Option<String>,
}

/// An item's fields in the order of the input. A [`Value`] alone would sort them.
struct Fields {
    value: Value,
    keys: Vec<String>,
}

impl Fields {
    fn of(items: &Items, position: u64) -> Option<Fields> {
        let Items::Lines(block) = items else { return None };
        Some(Fields { value: items.fields(position)?, keys: block.layout()?.keys(block.item(position))? })
    }
}

impl Serialize for Fields {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match &self.value {
            Value::Object(members) => serializer.collect_map(self.keys.iter().map(|key| (key, members.get(key)))),
            value => value.serialize(serializer),
        }
    }
}

/// Unknown keys are rejected, because a misspelled `output` would lose results.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct AnswerLine {
    id: u64,
    ok: bool,
    output: Option<String>,
    base64: Option<String>,
    error: Option<String>,
    retry: Option<bool>,
}

#[derive(Debug)]
pub(super) struct Answer {
    pub(super) ok: bool,
    /// It takes the place of a command's stdout.
    pub(super) output: Vec<u8>,
    pub(super) error: Option<String>,
    pub(super) retry: Option<bool>,
}

pub(super) fn validate(command: &[OsString], batch: u64) -> Result<(), String> {
    // Braces inside a longer argument may be code, such as an empty object.
    let has_placeholder = |word: &str| ["{}", "{from}", "{to}"].contains(&word) || word.contains("{%}");
    if let Some(word) = command.iter().find(|word| has_placeholder(&word.to_string_lossy())) {
        return Err(format!(
            "with --persistent, {} is not replaced. The command reads its items from stdin, and its slot from GOSSIP_SLOT",
            word.display()
        ));
    }
    if batch > MAX_BATCH { Err(format!("with --persistent, --batch can be at most {MAX_BATCH}")) } else { Ok(()) }
}

pub(super) fn invocation(worker: &Worker, slot: u16) -> Invocation {
    let mut variables: Variables = vec![
        ("GOSSIP_RUN".into(), Some(worker.run().into())),
        ("GOSSIP_WORKER".into(), Some(worker.name.as_str().into())),
        environment::of_slot(slot),
    ];
    // These change with each request, and must not be inherited from an outer command.
    variables.extend(["SHARD", "FENCE", "ITEM", "FROM", "TO"].map(|name| (format!("GOSSIP_{name}"), None)));
    Invocation { command: worker.args.command.clone(), variables }
}

/// The line that asks for the items at `positions`.
pub(super) fn request(id: u64, items: &Items, positions: &Range<u64>, guard: &LeaseGuard, fence: u64) -> String {
    let values: Vec<_> = positions.clone().map(|position| items.value(position)).collect();
    let texts: Vec<_> = values.iter().map(|value| value.to_str()).collect();
    let sequence: Option<Sequence> = if let Items::Sequence(sequence) = items { Some(*sequence) } else { None };
    let request = Request {
        id,
        shard: &guard.lease().shard,
        fence,
        hex: texts.contains(&None).then(|| values.iter().map(|value| hex::encode(value.as_encoded_bytes())).collect()),
        items: texts,
        fields: positions.clone().map(|position| Fields::of(items, position)).collect(),
        from: sequence.map(|sequence| sequence.value(positions.start)),
        to: sequence.map(|sequence| sequence.value(positions.end)),
    };
    serde_json::to_string(&request).expect("a request is always serializable") + "\n"
}

/// Parses the answer to the request `id`.
pub(super) fn answer(line: &str, id: u64, needs_output: bool) -> Result<Answer, String> {
    if line.len() > MAX_ANSWER {
        return Err(format!("it is longer than {} MiB", MAX_ANSWER >> 20));
    }
    let start = || line.trim_end().chars().take(200).collect::<String>();
    let answer: AnswerLine = serde_json::from_str(line).map_err(|error| format!("{error}: {}", start()))?;
    if answer.id != id {
        return Err(format!("its id is {}, but the request's is {id}", answer.id));
    }
    if answer.ok && answer.error.is_some() {
        return Err("it has an `error`, but `ok` is true".into());
    }
    let output = match (answer.output, answer.base64) {
        (Some(_), Some(_)) => return Err("it has both `output` and `base64`".into()),
        (None, None) if answer.ok && needs_output => return Err("it has no `output`, which --results needs".into()),
        (None, Some(text)) => BASE64_STANDARD.decode(text).map_err(|error| format!("`base64` is invalid: {error}"))?,
        (text, None) => text.unwrap_or_default().into_bytes(),
    };
    Ok(Answer { ok: answer.ok, output, error: answer.error, retry: answer.retry })
}
