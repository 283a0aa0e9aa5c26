//! The rows of plain stubs and their streams, and of the nodes' limits.

use gossip_check::bounds::Bound;
use gossip_core::coordination::{Op, Rejection};
use gossip_proto::errors::ErrorDetail;

use super::{NODES, Rows, Run, first};
use crate::load::reads::read_backup;
use crate::record::{Content, FLOODING_TENANT, Observed, Read, ReadKind, StubWrite};
use crate::world::hosts::Host;
use crate::world::incidents::Incident;
use crate::world::log::Entry;
use crate::world::rules::{Excuse, Exemption, Rule};
use crate::world::time::{Millis, TICK};

pub(super) fn add_rows(rows: &mut Rows<'_>) {
    writes(rows);
    failed_writes(rows);
    reads(rows);
    limits(rows);
}

impl Run {
    /// A write that has succeeded.
    fn write(&mut self) -> &mut StubWrite {
        first(&mut self.evidence.record.stub_writes, |write| matches!(write.end, Some((_, Ok(())))))
    }

    /// Repeats a write through the leader, which fails at once, late in the appended steps. Returns that time.
    fn fail_write(&mut self, reason: &str, definite: bool) -> Millis {
        let at = self.later + 9_000;
        let error = ErrorDetail { definite, ..ErrorDetail::new(reason, "") };
        let node = self.leader;

        let failed = StubWrite { node, from: at, end: Some((at, Err(error))), ..*self.write() };
        self.evidence.record.stub_writes.push(failed);
        at
    }

    /// A read that has succeeded.
    fn read(&mut self, kind: ReadKind) -> &mut Read {
        first(&mut self.evidence.record.reads, |read| read.kind == kind && read.outcome.is_ok())
    }

    fn observed(&mut self, kind: ReadKind) -> &mut Observed {
        self.read(kind).outcome.as_mut().expect("it has succeeded")
    }

    /// Applies an edit to each stream.
    fn edit_streams(&mut self, edit: impl Fn(&mut Content)) {
        self.evidence.record.slow_streams.iter_mut().for_each(|stream| edit(&mut stream.content));
    }

    /// Moves an entry that has created a run, late into the appended steps.
    fn creation(&mut self) -> &mut Entry {
        let mut entries = self.evidence.log.entries.values_mut();
        let entry = entries.find(|entry| entry.took_effect && matches!(entry.command.op, Op::CreateRun { .. }));
        let entry = entry.expect("a run was created");
        entry.at = self.later + 7_000;
        entry
    }
}

fn writes(rows: &mut Rows<'_>) {
    rows.rule(Rule::SuccessNotInLog, |run| run.write().op_id.0 = u128::MAX);
    rows.rule(Rule::RejectionNotInLog, |run| _ = run.fail_write("RUN_EXISTS", true));
    rows.rule(Rule::DefiniteErrorInLog, |run| _ = run.fail_write("NOT_LEADER", true));
    rows.limit(Excuse::RoundTrips, Rule::StubWriteHangs, [1_290, 1_310], |run, delay| {
        let write = run.write();
        write.end = Some((write.from + delay, Ok(())));
    });
}

fn failed_writes(rows: &mut Rows<'_>) {
    let rule = Rule::StubWriteFails;

    rows.limit(Bound::Write, rule, [2_950, 3_050], |run, after_fault| {
        let fault = run.fail_write("TIMEOUT", false) - after_fault;
        run.cut(Host::Operator, run.leader, fault..fault + TICK);
    });
    rows.limit(Excuse::RoundTrips, rule, [280, 320], |run, before_fault| {
        let fault = run.fail_write("TIMEOUT", false) + before_fault;
        run.cut(Host::Operator, run.leader, fault..fault + TICK);
    });

    // The transfer ends late. That change of the leader excuses nothing.
    rows.limit(Excuse::Transfer, rule, [780, 820], |run, after_request| {
        let failure = run.fail_write("NOT_LEADER", false);
        run.add_incident(failure - after_request, Incident::Transfer);
        run.stop_serving(failure..failure + 100);
    });
    // The leader stops, and no other node takes over.
    rows.limit(Bound::Recovery, rule, [7_950, 8_050], |run, after_stop| {
        let stop = run.fail_write("NOT_LEADER", false) - after_stop;
        run.stop_serving(stop..Millis::MAX);
        run.change(&[run.leader], stop..Millis::MAX, |machine| machine.injected.steady_process = None);
        run.evidence.record.stub_writes.last_mut().expect("the failed write").node = run.followers[0];
    });
}

fn reads(rows: &mut Rows<'_>) {
    rows.limit(Bound::Wait, Rule::LateEndOfWatch, [2_950, 3_050], |run, delay| {
        let watch = &mut run.evidence.record.stub_watches[0];
        watch.from = run.later;
        watch.to = Some(run.later + delay);
    });

    for kind in [ReadKind::Backup, ReadKind::Run] {
        rows.rule(Rule::StaleRead, |run| {
            let required = run.observed(kind).applied + 1;
            run.read(kind).required = required;
        });
        rows.rule(Rule::WrongStateOfRun, |run| run.observed(kind).changed_at.iter_mut().for_each(|index| *index += 1));
    }
    rows.rule(Rule::BackupUnreadable, |run| *run.observed(ReadKind::Backup) = read_backup(b"gossip-rs backup 1", "r0"));
    rows.exact(Rule::LateRead, [2_990, 3_010], |run, delay| {
        let from = run.later;
        let read = run.read(ReadKind::Run);
        *read = Read { node: None, from, to: from + delay, ..read.clone() };
    });

    rows.rule(Rule::PipelineMissesResponse, |run| {
        run.edit_streams(|content| {
            if let Content::Pipeline { responses, .. } = content {
                responses.pop();
            }
        });
    });
    rows.rule(Rule::SlowWatchGoesBack, |run| {
        run.edit_streams(|content| {
            if let Content::Watch { changes, .. } = content {
                changes.extend(changes.last().copied());
            }
        });
    });
    rows.limit(Exemption::StoppingNode, Rule::SlowWatchEndsEarly, [0, 1], |run, keeps_running| {
        run.edit_streams(|content| {
            if let Content::Watch { has_end, node_may_have_stopped, .. } = content {
                *has_end = false;
                *node_may_have_stopped = keeps_running == 0;
            }
        });
    });
}

fn limits(rows: &mut Rows<'_>) {
    rows.limit(Excuse::SpaceMeasurement, Rule::AcceptedWithoutSpace, [6_450, 6_550], |run, after_filling| {
        let filled = run.creation().at - after_filling;
        run.change(&NODES, filled..Millis::MAX, |machine| machine.is_low_on_space = true);
    });
    rows.limit(Excuse::SpaceMeasurement, Rule::RefusedDespiteSpace, [6_450, 6_550], |run, after_freeing| {
        let entry = run.creation();
        entry.took_effect = false;
        entry.outcome = Err(Rejection::LimitExceeded { field: "quota.disk".into(), max: 0, actual: 1 });

        let freed = entry.at - after_freeing;
        run.change(&NODES, run.later..freed, |machine| machine.is_low_on_space = true);
    });

    // Each request has 32 KiB, and the budget is 256 KiB.
    rows.exact(Rule::BudgetExceeded, [7, 9], |run, requests| {
        let entries = &mut run.evidence.log.entries;
        let is_flood = |entry: &Entry| entry.command.tenant.as_str() == FLOODING_TENANT;
        let request = entries.values().find(|entry| is_flood(entry)).expect("the run has a flood").clone();

        entries.retain(|_, entry| !is_flood(entry));
        entries.extend((0..requests).map(|number| (u64::MAX - number, request.clone())));
    });
}
