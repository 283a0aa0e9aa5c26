//! Compares a response with the model's, and identifies the invariant that a difference violates.

use super::encoding::{cursor, read_cursor};
use super::{Answer, Expected, Logged, Service};
use crate::guarantees::Invariant::{self, L, S1, S2, S3, S4, S5, S7, S8};
use crate::history::Value;

/// A response that differs from the model's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mismatch {
    /// The violated invariant.
    pub id: Invariant,
    pub what: String,
}

pub type Checked = Result<(), Mismatch>;

/// The recorded outcome of a mutation.
#[derive(Clone, Copy, Debug)]
pub enum Response<'a> {
    /// The response, and the index of the entry in which the mutation took effect.
    /// The index is 0 if the service has discarded it.
    Answer(&'a Value, u64),
    /// The same, for a caller that has the response in the model's own type.
    Typed(&'a Answer, u64),
    Refusal(&'a str),
    /// The mutation took effect, but no response arrived.
    Nothing,
}

/// The compared fields, each with the invariant that a difference violates. The first difference is reported.
const KEYS: [(&str, Invariant); 14] = [
    ("status", S3),
    ("counts", S3),
    ("shard", S4),
    ("fence", S2),
    ("cursor", S7),
    ("start", S4),
    ("end", S4),
    ("children", S4),
    ("residual", S4),
    ("roots", S4),
    ("metadata", S4),
    ("worker", S1),
    ("granted", S1),
    ("deadline", S1),
];

pub fn wrong(id: Invariant, what: impl Into<String>) -> Checked {
    Err(Mismatch { id, what: what.into() })
}

/// Compares an actual value with the expected one.
///
/// # Errors
/// The first difference.
pub fn same(expected: &Value, seen: &Value) -> Checked {
    for (key, id) in KEYS {
        let Some(must) = expected.get(key) else { continue };
        let with_token = (key == "cursor").then(|| cursor(read_cursor(seen).as_ref()));
        let is = with_token.as_ref().or(seen.get(key)).unwrap_or(&Value::Nil);
        if must != is {
            return wrong(id, format!(":{key} is {is}, but must be {must}"));
        }
    }
    Ok(())
}

impl Response<'_> {
    /// Compares the response's fields, if it has any, with the expected ones.
    fn compare(self, expected: &Answer) -> Checked {
        match self {
            Response::Answer(value, _) => same(&expected.to_value(Value::Nil), value),
            Response::Typed(answer, _) if answer != expected => {
                same(&expected.to_value(Value::Nil), &answer.to_value(Value::Nil))
            }
            Response::Typed(..) | Response::Refusal(_) | Response::Nothing => Ok(()),
        }
    }
}

impl Service {
    /// Checks the outcome of the next entry, and applies the entry if it took effect.
    ///
    /// # Errors
    /// The difference from the model.
    pub fn check(&mut self, logged: &Logged<'_>, response: Response<'_>) -> Checked {
        let expected = self.expected(logged);
        match response {
            Response::Refusal(reason) => return refused(reason, &expected),
            Response::Answer(_, effect) | Response::Typed(_, effect) if effect != logged.index => {
                return repeated(effect, &expected, response);
            }
            _ => {}
        }
        match expected {
            Expected::Refused(why) => {
                wrong(broken_by(why[0]), format!("the call succeeded, but must be rejected with {}", why[0]))
            }
            Expected::Repeated(_, first) => wrong(S5, format!("the call took effect again, after entry {first}")),
            Expected::New => response.compare(&self.execute(logged)),
        }
    }
}

/// The invariant that is violated if a call succeeds although it should be rejected for this reason.
pub(crate) fn broken_by(refusal: &str) -> Invariant {
    match refusal {
        "lease-held" | "lease-expired" | "no-shard-free" | "not-owner" => S1,
        "fence-mismatch" => S2,
        "op-id-conflict" => S5,
        "cursor-regression" | "cursor-out-of-range" => S7,
        "split-point-invalid" | "shard-exists" | "shard-overlap" | "run-not-found" | "shard-not-found" => S4,
        "limit-exceeded" | "invalid-argument" | "wrong-run-kind" => L,
        _ => S3,
    }
}

fn refused(reason: &str, expected: &Expected) -> Checked {
    match expected {
        Expected::Refused(why) if why.contains(&reason) => Ok(()),
        Expected::Refused(why) => {
            wrong(broken_by(why[0]), format!("the call was rejected with {reason}, but the reason must be {}", why[0]))
        }
        Expected::Repeated(_, first) => {
            wrong(S5, format!("the call was rejected with {reason}, but it succeeded at entry {first}"))
        }
        Expected::New => {
            let absent = matches!(reason, "run-not-found" | "shard-not-found");
            let id = if absent { S8 } else { L };
            wrong(id, format!("the call was rejected with {reason}, but must succeed"))
        }
    }
}

/// Checks a replayed response. `effect` is 0 if the service has discarded the original entry's index.
fn repeated(effect: u64, expected: &Expected, response: Response<'_>) -> Checked {
    match expected {
        Expected::Repeated(first, index) if effect == 0 || effect == *index => response.compare(first),
        Expected::Repeated(_, index) => {
            wrong(S5, format!("the call took effect at entry {index}, but the response reports entry {effect}"))
        }
        // A retried deletion counts as successful if the run no longer exists.
        Expected::Refused(why) if effect == 0 && why[0] == "run-not-found" => Ok(()),
        _ => wrong(S5, format!("the response repeats entry {effect}, but the op log has no such response")),
    }
}
