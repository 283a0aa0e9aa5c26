//! Keeps the items that one command has finished from counting as the work of another.

use std::ffi::OsString;
use std::slice;

use gossip_client::LeaseGuard;
use gossip_common::job::{Job, ShardItems, Usage};
use gossip_ctl::failure::Failure;
use gossip_ctl::invoked::GOSSIPCTL;
use gossip_ctl::show::{self, printable};
use serde_json::json;

use crate::args::Work;
use crate::job::progress::Progress;
use crate::work::secrets;
use crate::work::worker::Worker;

/// Returns the stored description of this worker's command.
/// Arguments may contain passwords, so they are only hashed.
pub(super) fn usage(args: &Work) -> Usage {
    let usage = match args.label.first() {
        Some(label) => Usage::new(&label.to_string_lossy(), Usage::hash_of(slice::from_ref(label))),
        None => {
            let program = args.command.first().map(|program| program.to_string_lossy()).unwrap_or_default();
            Usage::new(&secrets::hide(&program), Usage::hash_of(&args.command))
        }
    };
    usage.with_note(args.label_note.as_deref())
}

/// Whether the items that `other` has finished count as this worker's.
fn accepts(args: &Work, other: &Usage) -> bool {
    let Some(own_label) = args.label.first() else { return other.hash == Usage::hash_of(&args.command) };
    let names_other =
        |label: &OsString| other.hash == Usage::hash_of(slice::from_ref(label)) || *label == *other.hash_text();
    let is_named_by_other = other.note.as_deref().is_some_and(|note| own_label == note);
    args.label.iter().any(names_other) || is_named_by_other
}

/// Runs before the first claim.
pub(super) fn check_start(worker: &Worker, progress: &Progress) -> Result<(), Failure> {
    let finishers = progress.finishers();
    refuse_exclusive(worker, finishers)?;
    if let Some(other) = finishers.iter().find(|other| !accepts(&worker.args, other)) {
        let run = worker.run();
        let text = format!("warning: a different command has finished items of {run}: {}", describe(other));
        let json = json!({ "run": run, "warning": "different command", "command": other.command });
        worker.log(&show::done(text, json));
    }
    Ok(())
}

/// Another command may have started together with this one. A checkpoint would replace the shard's record of it.
pub(super) fn check_shard(worker: &Worker, job: &Job, guard: &LeaseGuard) -> Result<(), Failure> {
    let grant = guard.grant();
    let cursor = grant.cursor.as_ref().map(|cursor| (&cursor.key[..], &cursor.token[..]));
    let items = ShardItems::new(job, &grant.range.start, &grant.range.end, cursor, false);
    items.finisher().map_or(Ok(()), |finisher| refuse_exclusive(worker, slice::from_ref(finisher)))
}

/// Runs when the job has ended. Work that only other commands have done is never this worker's success.
pub(super) fn check_end(worker: &Worker, progress: &Progress) -> Result<(), Failure> {
    let finishers = progress.finishers();
    if !finishers.is_empty() && !finishers.iter().any(|other| accepts(&worker.args, other)) {
        return Err(refusal(worker, finishers));
    }
    refuse_exclusive(worker, finishers)
}

fn refuse_exclusive(worker: &Worker, finishers: &[Usage]) -> Result<(), Failure> {
    if finishers.iter().any(|other| other.exclusive && !accepts(&worker.args, other)) {
        return Err(refusal(worker, finishers));
    }
    Ok(())
}

fn refusal(worker: &Worker, finishers: &[Usage]) -> Failure {
    let run = worker.run();
    let others: Vec<_> = finishers.iter().filter(|other| !accepts(&worker.args, other)).map(describe).collect();
    // A label replaces the command in the comparison, so the flags name this worker's own hash too.
    let flags: Vec<_> = finishers.iter().map(|finisher| format!("--label {}", finisher.hash_text())).collect();
    Failure::Incomplete(format!(
        "a different command has finished items of {run}: {}. `{GOSSIPCTL} run reset {run}` makes all items run again. \
         To accept the finished ones, add {}",
        others.join(", "),
        flags.join(" ")
    ))
}

fn describe(usage: &Usage) -> String {
    format!("{} (hash {})", printable(&usage.command), usage.hash_text())
}
