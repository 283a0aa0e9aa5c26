//! Checks the work of `for_each`: one worker at a time has a key, and no key counts as done before it is.

use gossip_core::coordination::Op;

use super::evidence::{Evidence, for_each};
use super::outages::Conditions;
use crate::load::keys::{KEYS, TENANT};
use crate::record::KeyWork;
use crate::world::findings::{Checked, ensure};
use crate::world::rules::Rule;

pub(super) fn check_sharing(evidence: &Evidence, _: &Conditions<'_>) -> Checked {
    let all = &evidence.record.key_work;
    for_each(all, |work| {
        let is_rival = |other: &&KeyWork| other.worker != work.worker && other.run == work.run && other.key == work.key;
        let rival = all.iter().filter(is_rival).find(|other| other.from < work.to && work.from < other.to);
        ensure(rival.is_none(), Rule::KeyHasTwoWorkers, || format!("it overlaps {rival:?}"))
    })
}

pub(super) fn check_progress(evidence: &Evidence, _: &Conditions<'_>) -> Checked {
    for entry in evidence.log.entries.values() {
        let command = &entry.command;
        if !entry.took_effect || command.tenant.as_str() != TENANT {
            continue;
        }
        let run = command.run.as_str();
        let counted: Vec<&str> = match &command.op {
            Op::Checkpoint { cursor, .. } => KEYS.into_iter().filter(|key| key.as_bytes() == &cursor.key[..]).collect(),
            Op::CompleteRun => KEYS.into(),
            _ => Vec::new(),
        };

        let finished = evidence.record.key_work.iter().filter(|work| work.is_finished && work.to <= entry.at);
        let finished: Vec<&str> = finished.filter(|work| work.run == run).map(|work| work.key).collect();
        let skipped = counted.iter().find(|key| !finished.contains(key));
        ensure(skipped.is_none(), Rule::KeySkipped, || {
            format!("{skipped:?} of {run} was not processed before {command:?}")
        })
        .and_then(|()| {
            let is_parked = matches!(command.op, Op::Park { .. });
            ensure(!is_parked, Rule::KeysStop, || format!("no key has failed, but the log has {command:?}"))
        })
        .map_err(|finding| finding.at(entry.at, entry.by))?;
    }
    Ok(())
}
