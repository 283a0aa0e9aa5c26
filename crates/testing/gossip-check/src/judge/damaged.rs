//! Checks recordings that may be damaged. A corrupt line, a malformed call or a bug in a check must not hide a
//! violation.

use std::collections::HashMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use super::{Diagnostics, Options, Validity, Verdict, judge};
use crate::facts::is_of_service;
use crate::history::{self, Call, FileError, HistoryError, Map, Name, Op, OpType, Recording, name};
use crate::model::Request;
use crate::replay::check_answer_keys;

/// Checks as much of a recording as possible. If the verdict has an [`error`](Verdict::error), it shows nothing but
/// violations.
pub fn judge_recording(recording: &Recording, options: &Options) -> Verdict {
    let is_incomplete = recording.truncated.is_some() || recording.damage.is_some();
    let options = Options { truncated: options.truncated || is_incomplete, ..options.clone() };
    let (mut verdict, error) = match without_panic(&recording.ops, &options) {
        Ok(verdict) => (verdict, None),
        Err(error) => (violations_despite(&error, &recording.ops, options), Some(describe(error, recording))),
    };
    verdict.error = recording.damage.clone().or(error);
    let harness =
        verdict.error.iter().map(|error| format!("only a part of the history was checked: {error}")).collect();
    let missing_evidence = recording.warning().into_iter().collect();
    verdict.with_diagnostics(Diagnostics { harness, missing_evidence, ..Diagnostics::default() })
}

/// Reads and checks a history file from any test tier. A truncated history is checked up to its end, and is never
/// reported as valid.
///
/// # Errors
///
/// The file is missing, or is damaged and shows no violation.
pub fn check_file(path: &Path, options: &Options) -> Result<(Vec<Op>, Verdict), FileError> {
    let recording = history::load(path)?;
    let verdict = judge_recording(&recording, options);
    verdict.ensure_conclusive()?;
    Ok((recording.ops, verdict))
}

impl Verdict {
    /// # Errors
    /// The history could not be checked, and nothing shows a violation.
    pub fn ensure_conclusive(&self) -> Result<(), FileError> {
        match &self.error {
            Some(error) if self.validity != Validity::False => Err(FileError::Damaged(error.clone())),
            _ => Ok(()),
        }
    }
}

enum Failure {
    Malformed(HistoryError),
    Panic,
}

fn without_panic(ops: &[Op], options: &Options) -> Result<Verdict, Failure> {
    catch_unwind(AssertUnwindSafe(|| judge(ops, options))).map_err(|_| Failure::Panic)?.map_err(Failure::Malformed)
}

fn describe(failure: Failure, recording: &Recording) -> String {
    match (failure, &recording.path) {
        (Failure::Panic, _) => "the checker panicked".to_owned(),
        (Failure::Malformed(error), None) => error.to_string(),
        (Failure::Malformed(error), Some(path)) => {
            format!("{}: {}", path.display(), HistoryError { line: line_of(path, &error), ..error })
        }
    }
}

/// Checks the history without its malformed calls, and then ever shorter beginnings of it.
fn violations_despite(failure: &Failure, ops: &[Op], options: Options) -> Verdict {
    let options = Options { truncated: true, checks_errors: false, ..options };
    // Calls that count as unanswered here would look like an outage.
    let of_safety = Options { availability_of: None, ..options.clone() };
    let repaired = without_malformed_calls(ops).and_then(|ops| without_panic(&ops, &of_safety).ok());
    if let Some(verdict) = repaired.filter(|verdict| verdict.validity == Validity::False) {
        return verdict;
    }
    let mut part = before(failure, ops);
    while !part.is_empty() {
        match without_panic(part, &options) {
            Ok(verdict) => return verdict,
            Err(failure) => part = before(&failure, part),
        }
    }
    judge(&[], &options).expect("an empty history is well-formed")
}

/// The ops before the malformed one, or the first half if that one is unknown.
fn before<'o>(failure: &Failure, ops: &'o [Op]) -> &'o [Op] {
    let malformed = match failure {
        Failure::Malformed(error) => ops.iter().position(|op| Some(op.index) == error.index),
        Failure::Panic => None,
    };
    &ops[..malformed.unwrap_or(ops.len() / 2)]
}

/// Drops each incomplete request, and treats each incomplete response as lost. If such a request succeeded, its effect
/// is unknown, so all later responses about its run count as lost too. `None` for a history without log positions, in
/// which requests may be incomplete.
fn without_malformed_calls(ops: &[Op]) -> Option<Vec<Op>> {
    fn run_of<'a>(call: &Call<'a>) -> Option<Name<'a>> {
        call.input("run").map(name)
    }
    let mut calls = history::calls(ops).ok()?;
    calls.retain(|call| is_of_service(call.f()));
    calls.iter().find_map(|call| call.completion?.ext.get("log"))?;
    let is_incomplete = |call: &Call<'_>| Request::read(call.f(), &call.invoke.value).is_err();
    let mut unknown_from = HashMap::new();
    for call in calls.iter().filter(|call| call.ok() && is_incomplete(call)) {
        // A deletion changes the fences of other runs.
        let scope = run_of(call).filter(|_| call.f() != "delete-run");
        unknown_from.entry(scope).or_insert(call.at);
    }
    let mut repaired: Vec<Option<Op>> = ops.iter().cloned().map(Some).collect();
    for call in &calls {
        if is_incomplete(call) {
            call.completed_at.into_iter().chain([call.at]).for_each(|at| repaired[at] = None);
        } else if let Some((at, op)) = call.completed_at.zip(call.completion) {
            let is_after_unknown_effect =
                [run_of(call), None].iter().any(|scope| unknown_from.get(scope).is_some_and(|from| *from < at));
            if is_after_unknown_effect || check_answer_keys(call).is_err() {
                repaired[at] = Some(Op { typ: OpType::Info, error: None, ext: Map::new(), ..op.clone() });
            }
        }
    }
    Some(repaired.into_iter().flatten().collect())
}

/// The line number of the op that caused an error. It rereads the file, so that ops need not store their lines.
fn line_of(path: &Path, error: &HistoryError) -> u64 {
    let Some((index, mut ops)) = error.index.zip(history::open(path).ok()) else { return error.line };
    while let Some(Ok(op)) = ops.next() {
        if op.index == index {
            return ops.op_line();
        }
    }
    error.line
}
