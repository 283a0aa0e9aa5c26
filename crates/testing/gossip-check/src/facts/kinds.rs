//! Classifies calls.

use crate::faults::LARGE_WRITE;
use crate::history::{Call, Value};
use crate::operations::Effect;

pub(crate) fn is_grant(f: &str) -> bool {
    Effect::of(f) == Some(Effect::Grants)
}

pub(crate) fn is_lease_write(f: &str) -> bool {
    matches!(Effect::of(f), Some(Effect::KeepsLease | Effect::EndsLease))
}

pub(crate) fn is_lease_end(f: &str) -> bool {
    Effect::of(f) == Some(Effect::EndsLease)
}

pub(crate) fn is_run_end(f: &str) -> bool {
    Effect::of(f) == Some(Effect::EndsRun)
}

pub(crate) fn is_run_maker(f: &str) -> bool {
    Effect::of(f) == Some(Effect::CreatesRun)
}

/// Calls that change a run or its shards.
pub(crate) fn is_change(f: &str) -> bool {
    !matches!(Effect::of(f), None | Some(Effect::DeletesRun | Effect::Unrecorded))
}

/// Service calls that operate on runs and shards.
pub(crate) fn is_of_service(f: &str) -> bool {
    is_change(f) || matches!(f, "delete-run" | "read-run" | "read-shard")
}

/// Whether any check uses this call.
pub(crate) fn is_judged(f: &str) -> bool {
    is_of_service(f)
        || matches!(
            f,
            "section" | "wait" | LARGE_WRITE | "publish" | "read-view" | "plant" | "read-report" | "read-job"
        )
        || matches!(f, "update-set" | "read-set" | "change-pool" | "read-owners" | "read-journal")
}

pub(crate) fn is_terminal(status: &str) -> bool {
    matches!(status, "done" | "split" | "cancelled")
}

pub(crate) fn is_final(call: &Call<'_>) -> bool {
    call.input("final?").is_some_and(Value::is_truthy)
}

/// Whether a read must return the newest state, unlike a stale read.
pub(crate) fn is_fresh(call: &Call<'_>) -> bool {
    ["stale", "stale?"].into_iter().all(|key| !call.output(key).is_some_and(Value::is_truthy))
}

/// Whether the service responded that the run or shard does not exist.
pub(crate) fn finds_nothing(call: &Call<'_>) -> bool {
    call.failed() && matches!(call.reason().as_deref(), Some("run-not-found" | "shard-not-found"))
}

/// The rejection reason, if the state machine rejected the call based on its state.
/// It ignores unknown reasons.
pub(crate) fn refusal(call: &Call<'_>) -> Option<String> {
    const OF_THE_STATE: [&str; 9] =
        ["run-", "shard-", "lease-", "cursor-", "fence-", "split-", "op-id-conflict", "no-shard-free", "not-owner"];
    call.reason().filter(|reason| call.failed() && OF_THE_STATE.iter().any(|start| reason.starts_with(start)))
}
