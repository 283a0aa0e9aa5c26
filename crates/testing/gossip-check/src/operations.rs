//! The table of the service's mutations, by their names in histories.

/// How the checks treat a mutation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// It may create a run. Older histories record only the shard registration.
    CreatesRun,
    /// It ends a run.
    EndsRun,
    /// It deletes a run.
    DeletesRun,
    /// It grants a lease.
    Grants,
    /// It writes under a lease, which continues.
    KeepsLease,
    /// It writes under a lease, and ends it.
    EndsLease,
    /// It changes a run or a shard in another way, without a lease.
    Changes,
    /// No history has it. The simulator and the contract load compare it with the model directly.
    Unrecorded,
}

impl Effect {
    /// The effect of the mutation with this name, or `None` for any other call.
    pub fn of(name: &str) -> Option<Effect> {
        Some(match name {
            "create-run" | "register" => Effect::CreatesRun,
            "complete-run" | "fail-run" | "cancel-run" => Effect::EndsRun,
            "delete-run" => Effect::DeletesRun,
            "acquire" | "claim" => Effect::Grants,
            "renew" | "checkpoint" | "split-residual" => Effect::KeepsLease,
            "complete" | "release" | "park" | "split-replace" => Effect::EndsLease,
            "unpark" | "skip" | "start-run" | "set-run-limit" => Effect::Changes,
            "set-run-retention" | "set-quotas" | "tick" | "lock" => Effect::Unrecorded,
            "create-pool" | "add-items" | "remove-items" => Effect::Unrecorded,
            "join-pool" | "leave-pool" | "report-item" => Effect::Unrecorded,
            _ => return None,
        })
    }
}
