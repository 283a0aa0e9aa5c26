//! Checks the limits on disk space and memory against the log.

use gossip_core::coordination::{Op, Rejection};

use super::evidence::Evidence;
use super::outages::Conditions;
use crate::record::FLOODING_TENANT;
use crate::scenario::SMALL_BUDGET;
use crate::world::findings::{Checked, ensure};
use crate::world::log::Entry;
use crate::world::rules::{Excuse, Rule};

/// New data is accepted if a majority has space for it, and refused if no node has.
pub(super) fn check_disks(evidence: &Evidence, conditions: &Conditions<'_>) -> Checked {
    let notice = Excuse::SpaceMeasurement.amount();
    for Entry { at, by, command, outcome, took_effect, .. } in evidence.own_entries() {
        if let Err(refusal @ Rejection::LimitExceeded { .. }) = outcome {
            ensure(!conditions.ample_space.is_clear_before(*at, notice), Rule::RefusedDespiteSpace, || {
                format!("a majority had space, but a {} was refused: {refusal}", command.op.name())
            })
            .map_err(|finding| finding.at(*at, *by))?;
        }
        if *took_effect && matches!(command.op, Op::CreateRun { .. }) {
            ensure(!conditions.no_space.is_clear_before(*at, notice), Rule::AcceptedWithoutSpace, || {
                "no node had space, but a run was created".into()
            })
            .map_err(|finding| finding.at(*at, *by))?;
        }
    }
    Ok(())
}

/// Entries with one stamp were in the leader's memory together.
pub(super) fn check_memory(evidence: &Evidence, _: &Conditions<'_>) -> Checked {
    let flood: Vec<&Entry> =
        evidence.own_entries().filter(|entry| entry.command.tenant.as_str() == FLOODING_TENANT).collect();
    flood.chunk_by(|a, b| a.stamp == b.stamp).try_for_each(|entries| {
        let bytes: usize = entries.iter().map(|entry| entry.command.size()).sum();
        ensure(bytes <= SMALL_BUDGET as usize, Rule::BudgetExceeded, || {
            format!("the leader held {bytes} bytes of one tenant's requests")
        })
        .map_err(|finding| finding.at(entries[0].at, entries[0].by))
    })
}
