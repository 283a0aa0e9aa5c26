//! The rows of guards and locks.

use gossip_client::Lost;
use gossip_core::coordination::{Answer, Cursor, Op};
use gossip_core::ids::{RunId, TenantId};

use super::{NODES, Rows, Run, error, first};
use crate::checks::leases::entries_of;
use crate::load::keys::TENANT;
use crate::record::{Denial, Effect, Hold, HoldEnd, KeyWork, LockCall};
use crate::world::hosts::Host;
use crate::world::log::{Entry, SentRenewal};
use crate::world::rules::{Excuse, Exemption, Rule};
use crate::world::time::{Millis, TICK};

pub(super) fn add_rows(rows: &mut Rows<'_>) {
    guards(rows);
    denials(rows);
    orphans(rows);
    locks(rows);
    keys(rows);
}

impl Run {
    /// Selects a hold that was released, and had no rejection. Returns the indexes of its grant and its release.
    fn select_hold(&mut self) -> (u64, u64) {
        let log = &self.evidence.log;
        let index_of = |entry: &Entry| log.entries.iter().find(|(_, other)| std::ptr::eq(*other, entry));
        let indexes = |hold: &Hold| {
            let entries = entries_of(&hold.lease, log);
            let is_usable = hold.end == HoldEnd::GivenUp && hold.to > hold.from + 2 * TICK;
            let has_rejection = entries.iter().any(|entry| entry.outcome.is_err());
            let release = entries.last().filter(|entry| entry.outcome == Ok(Answer::Released) && entry.took_effect)?;
            (is_usable && !has_rejection).then_some((*index_of(entries[0])?.0, *index_of(release)?.0))
        };

        let holds = &mut self.evidence.record.holds;
        let position = holds.iter().position(|hold| indexes(hold).is_some()).expect("the run has such a hold");
        holds.swap(0, position);
        indexes(&holds[0]).expect("it was just found")
    }

    fn hold(&mut self) -> &mut Hold {
        &mut self.evidence.record.holds[0]
    }

    fn entry(&mut self, index: u64) -> &mut Entry {
        self.evidence.log.entries.get_mut(&index).expect("the log has this entry")
    }

    /// Appends a renewal of the lease that this entry has released.
    fn add_renewal(&mut self, release: u64, at: Millis) -> &mut Entry {
        let mut renewal = Entry { at, took_effect: false, ..self.entry(release).clone() };
        let lease = renewal.command.op.lease().expect("a release names its lease").clone();
        renewal.command.op = Op::Renew { lease, lease_ms: 1_500 };

        let log = &mut self.evidence.log;
        log.attempts.entry(renewal.command.op_id).and_modify(|attempts| attempts.received[0] = at);
        log.entries.entry(log.newest() + 1).or_insert(renewal)
    }

    /// The holder stops this long before the lease is released. Returns that time.
    fn stop_before_release(&mut self, time: Millis) -> Millis {
        let (_, release) = self.select_hold();
        self.hold().to = self.entry(release).at - time;
        self.hold().to
    }

    /// Keeps only a waiter that got the lock, and adds one that came this long before. Returns when that came.
    fn add_earlier_waiter(&mut self, time: Millis) -> Millis {
        let record = &mut self.evidence.record;
        let is_granted = |call: &LockCall| record.holds.iter().any(|hold| hold.lease.worker == call.holder);
        let granted = first(&mut record.lock_calls, is_granted).clone();

        let from = granted.from - time;
        let earlier = LockCall { holder: "earlier".into(), from, to: granted.to + 1_000, ..granted.clone() };
        record.lock_calls = vec![earlier, granted];
        from
    }
}

fn guards(rows: &mut Rows<'_>) {
    rows.rule(Rule::GuardStartsExpired, |run| run.hold().from = run.hold().believed_until);
    rows.rule(Rule::GuardInventsRejection, |run| {
        run.select_hold();
        run.hold().end = HoldEnd::Lost(Lost::Refused(error("FENCE_MISMATCH")));
    });
    rows.rule(Rule::GuardKeepsLease, |run| {
        let (_, release) = run.select_hold();
        run.evidence.log.entries.remove(&release);
    });
    rows.exact(Rule::HoldOutlastsLease, [0, 1], |run, excess| {
        let (_, release) = run.select_hold();
        run.hold().to = run.entry(release).at + excess;
    });
    rows.exact(Rule::StorageFenceDoesNotRise, [0, 1], |run, excess| {
        let hold = run.hold().clone();
        let storage_fence = hold.storage_fence - 1 + excess;
        run.evidence.earlier_holds.push(Hold { storage_fence, from: 0, to: 0, ..hold });
    });
    rows.exact(Rule::GuardKeepsRenewing, [2_990, 3_010], |run, delay| {
        let (_, release) = run.select_hold();
        let at = run.hold().to + delay;
        run.add_renewal(release, at);
    });

    rows.limit(Excuse::RoundTrips, Rule::GuardIgnoresRejection, [1_290, 1_310], |run, delay| {
        let (_, release) = run.select_hold();
        let rejected = run.evidence.log.entries.values().find(|entry| entry.outcome.is_err());
        let outcome = rejected.expect("the run has a rejection").outcome.clone();

        let at = run.hold().to - delay;
        run.add_renewal(release, at).outcome = outcome;
    });
    rows.limit(Excuse::LateWarning, Rule::GuardWarnsLate, [310, 290], |run, remaining| {
        run.select_hold();
        run.hold().length = 6_000;
        run.hold().believed_until = run.hold().to + remaining;
    });

    let lose_lease = |run: &mut Run, outage| {
        run.select_hold();
        let hold = run.hold();
        hold.length = 3_000;
        hold.believed_until = hold.to + 300;
        hold.end = HoldEnd::Lost(Lost::Unconfirmed);

        let to = hold.to;
        run.kill_followers(3, to - outage..to);
    };
    rows.limit(Excuse::RoundTrips, Rule::GuardLosesLease, [1_100, 1_000], lose_lease);
    rows.limit(Excuse::RenewalTimeout, Rule::GuardLosesLease, [600, 500], |run, outage| {
        lose_lease(run, outage);
        let Hold { worker, to, .. } = *run.hold();
        run.cut(Host::Worker(worker), run.leader, to - TICK..to);
        run.evidence.log.renewals =
            vec![SentRenewal { at: to - TICK, from: Host::Worker(worker), to: Host::Node(run.leader) }];
    });
    // The renewal goes to the node whose link is cut, or to another.
    rows.limit(Excuse::RenewalTimeout, Rule::GuardLosesLease, [0, 1], |run, is_other_node| {
        lose_lease(run, 600);
        let Hold { worker, to, .. } = *run.hold();
        let node = [run.leader, run.followers[3]][is_other_node as usize];
        run.cut(Host::Worker(worker), run.leader, to - TICK..to);
        run.evidence.log.renewals =
            vec![SentRenewal { at: to - TICK, from: Host::Worker(worker), to: Host::Node(node) }];
    });
}

fn denials(rows: &mut Rows<'_>) {
    let deny = |run: &mut Run, effect| {
        let denial = Denial { host: Host::Operator, at: run.later, effect, result: String::new() };
        run.evidence.record.denials.push(denial);
    };
    rows.rule(Rule::DeniedEffect, |run| {
        let holder = run.hold().lease.worker.clone();
        deny(run, Effect::Grant(holder));
    });

    // The lease's release becomes another write. In the control, that is a retry without an effect.
    for is_save in [false, true] {
        rows.exact(Rule::DeniedEffect, [0, 1], |run, effects| {
            let (_, release) = run.select_hold();
            let write = run.add_renewal(release, run.later);
            let lease = write.command.op.lease().expect("a renewal names its lease").clone();
            write.took_effect = effects > 0;
            write.command.op = if is_save {
                Op::Checkpoint { lease, cursor: Cursor { key: [].into(), token: [7].into() } }
            } else {
                Op::Complete { lease, cursor: None }
            };

            let lease = run.hold().lease.clone();
            deny(run, if is_save { Effect::Save(lease, vec![7]) } else { Effect::Complete(lease) });
        });
    }
}

fn orphans(rows: &mut Rows<'_>) {
    rows.exact(Rule::GrantWithoutHolder, [2_990, 3_010], |run, delay| {
        let (grant, _) = run.select_hold();
        run.hold().from = run.entry(grant).at + delay;
    });
    rows.exact(Rule::LeaseAfterHolder, [2_990, 3_010], |run, time| {
        run.stop_before_release(time);
    });

    rows.limit(Exemption::NewFault, Rule::LeaseAfterHolder, [2_950, 3_050], |run, before_exit| {
        let stopped = run.stop_before_release(4_000);
        run.kill_followers(1, stopped + before_exit..Millis::MAX);
    });
    rows.limit(Exemption::LeftToExpire, Rule::LeaseAfterHolder, [0, 1], |run, is_given_up| {
        run.stop_before_release(4_000);
        run.hold().end = if is_given_up == 1 { HoldEnd::GivenUp } else { HoldEnd::LeftToExpire(0) };
    });
}

fn locks(rows: &mut Rows<'_>) {
    rows.limit(Exemption::NewLockRefused, Rule::LockCallFails, [0, 1], |run, reason| {
        run.evidence.record.lock_calls[0].error = Some(error(["LIMIT_EXCEEDED", "OVERLOADED"][reason as usize]));
    });
    rows.rule(Rule::MinimumHoldCut, |run| {
        let hold = first(&mut run.evidence.record.holds, |hold| hold.lease.shard == "contended");
        hold.end = HoldEnd::LeftToExpire(60_000);
    });

    rows.limit(Excuse::RoundTrips, Rule::WaiterOvertaken, [290, 310], |run, earlier| {
        run.add_earlier_waiter(earlier);
    });
    // The skew ends during the wait, or just before it.
    rows.limit(Exemption::DelayedWaiter, Rule::WaiterOvertaken, [0, 100], |run, earlier| {
        let from = run.add_earlier_waiter(1_000);
        run.change(&NODES, 0..from + 50 - earlier, |machine| machine.skew.wall_ms = 1_000);
    });
}

fn keys(rows: &mut Rows<'_>) {
    let work = |worker, from, to| KeyWork { worker, run: "k0".into(), key: "a", from, to, is_finished: true };
    rows.exact(Rule::KeyHasTwoWorkers, [0, 1], |run, overlap| {
        run.evidence.record.key_work = vec![work(0, 100, 200), work(1, 200 - overlap, 300)];
    });

    // Appends a write on the run of those keys, and returns its time.
    let add_write = |run: &mut Run, op: fn(_) -> Op| {
        let (_, release) = run.select_hold();
        let write = run.add_renewal(release, run.later);
        write.took_effect = true;
        write.command.tenant = TenantId::parse("tenant", TENANT).expect("the name is valid");
        write.command.run = RunId::parse("run", "k0").expect("the name is valid");
        write.command.op = op(write.command.op.lease().expect("a renewal names its lease").clone());
        write.at
    };
    rows.exact(Rule::KeySkipped, [0, 1], |run, delay| {
        let at =
            add_write(run, |lease| Op::Checkpoint { lease, cursor: Cursor { key: (*b"a").into(), token: [].into() } });
        run.evidence.record.key_work = vec![work(0, 100, at + delay)];
    });
    rows.rule(Rule::KeySkipped, |run| {
        let at = add_write(run, |_| Op::CompleteRun);
        run.evidence.record.key_work = vec![work(0, 100, at)];
    });
    rows.rule(Rule::KeysStop, |run| {
        add_write(run, |lease| Op::Park { lease, reason: "it failed".into() });
    });
}
