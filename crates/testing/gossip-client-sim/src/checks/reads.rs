//! Checks reads, backups, and the streams of slow readers. The history checker compares the records of shards.

use super::evidence::{Evidence, for_each, write_bound};
use super::outages::Conditions;
use crate::record::{Content, Read, ReadKind};
use crate::world::findings::{Checked, count, ensure};
use crate::world::hosts::Host;
use crate::world::log::Log;
use crate::world::rules::{Exemption, Rule};

pub(super) fn check_reads(Evidence { record, log, .. }: &Evidence, conditions: &Conditions<'_>) -> Checked {
    for_each(&record.reads, |read| {
        count(&format!("reads: {:?}", read.kind), read.outcome.is_ok().into());
        check_content(read, log)?;

        // A single node may be unable to serve, and a backup also waits for those of others.
        if read.node.is_some() || read.kind == ReadKind::Backup {
            return Ok(());
        }
        let Host::Worker(worker) = read.host else { return Ok(()) };

        let served = conditions.service[worker].longest_service(read.from, read.to);
        ensure(served <= write_bound(), Rule::LateRead, || {
            format!("no response although the cluster served for {served} ms")
        })
    })
}

fn check_content(read: &Read, log: &Log) -> Checked {
    let Ok(observed) = &read.outcome else { return Ok(()) };
    ensure(observed.corruption.is_none(), Rule::BackupUnreadable, || "a backup cannot be read".into())?;
    ensure(observed.applied >= read.required, Rule::StaleRead, || {
        format!("it read entry {} after entry {}", observed.applied, read.required)
    })?;

    let Some(changed_at) = observed.changed_at else { return Ok(()) };
    let changes = log.changes_of(&read.run).map(|(index, _)| index);
    let last_change = changes.take_while(|index| *index <= observed.applied).last().unwrap_or(0);
    ensure(changed_at == last_change, Rule::WrongStateOfRun, || {
        format!("at entry {}, the run's last change is {last_change}, and not {changed_at}", observed.applied)
    })
}

/// Nothing may be missing from a stream that ends without an error.
pub(super) fn check_slow_streams(evidence: &Evidence, _: &Conditions<'_>) -> Checked {
    for_each(&evidence.record.slow_streams, |stream| match &stream.content {
        Content::Watch { changes, has_end, node_may_have_stopped } => {
            ensure(changes.is_sorted_by(|a, b| a < b), Rule::SlowWatchGoesBack, || "a watch went back".into())?;
            let may_end = *has_end || Exemption::StoppingNode.applies(*node_may_have_stopped);
            ensure(may_end, Rule::SlowWatchEndsEarly, || "a watch ended before its run".into())
        }
        Content::Pipeline { requests, responses } => {
            let is_complete = responses.iter().copied().eq(0..*requests);
            ensure(is_complete, Rule::PipelineMissesResponse, || "a pipeline did not answer each request once".into())
        }
    })
}
