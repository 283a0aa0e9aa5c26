//! The rows of the client's calls and watches, and of the bounds of A1 and A3.

use gossip_check::bounds::{self, Bound};
use gossip_client::Error;

use super::{NODES, Rows, Run, error, first};
use crate::record::{Call, CallEnd, Watch};
use crate::world::hosts::Host;
use crate::world::incidents::Incident;
use crate::world::nodes::Membership;
use crate::world::rules::{Excuse, Exemption, Rule};
use crate::world::time::{Millis, duration};

const WORKER: usize = 0;

pub(super) fn add_rows(rows: &mut Rows<'_>) {
    responses(rows);
    deadlines(rows);
    late_responses(rows);
    watches(rows);
    late_changes(rows);
}

impl Run {
    /// A call that was granted a lease.
    fn call(&mut self) -> &mut Call {
        let is_grant = |call: &Call| call.end.as_ref().is_some_and(|end| end.believed_until.is_some());
        first(&mut self.evidence.record.calls, is_grant)
    }

    fn response(&mut self) -> &mut CallEnd {
        self.call().end.as_mut().expect("it has a response")
    }

    /// Moves the call to the appended steps, where it takes this long. Returns its start.
    fn delay_response(&mut self, delay: Millis) -> Millis {
        let from = self.later;
        let call = self.call();
        call.worker = WORKER;
        call.from = from;
        call.wait = 0;
        self.response().at = from + delay;
        from
    }

    /// Lets the call fail this long before its deadline of 5 s.
    fn give_up(&mut self, early: Millis, error: Error) {
        self.delay_response(5_000 - early);
        self.response().place = None;
        self.response().outcome = Err(error);
    }

    fn watch(&mut self) -> &mut Watch {
        first(&mut self.evidence.record.watches, |watch| watch.seen.len() > 1 && watch.error.is_none())
    }

    /// Moves the watch to the appended steps, where it sees all changes after this time. Returns its start.
    fn delay_changes(&mut self, delay: Millis) -> Millis {
        let from = self.later;
        let watch = self.watch();
        watch.worker = WORKER;
        watch.from = from;
        watch.to = from + delay;
        watch.seen.iter_mut().for_each(|(at, _)| *at = from + delay);
        from
    }
}

fn responses(rows: &mut Rows<'_>) {
    rows.rule(Rule::ForeignResponse, |run| run.response().place.iter_mut().for_each(|place| place.index = 0));
    rows.rule(Rule::UnfoundedDefiniteError, |run| {
        run.response().outcome = Err(Error { definite: true, ..error("NOT_LEADER") });
    });
    rows.rule(Rule::UnknownOpId, |run| {
        let op_id = run.call().op_id;
        run.evidence.record.calls.retain(|call| call.op_id != op_id);
    });
    rows.exact(Rule::BeliefOutlastsLease, [0, 1], |run, excess| {
        let place = run.response().place.expect("a grant has a place");
        let expiry = run.evidence.log.entries[&place.effect_index].expiry();
        run.response().believed_until = expiry.map(|expiry| expiry + excess);
    });
}

fn deadlines(rows: &mut Rows<'_>) {
    rows.limit(Excuse::RoundTrips, Rule::CallOutlastsDeadline, [5_290, 5_310], |run, delay| {
        run.delay_response(delay);
    });

    // The cluster has no majority, or the call would be late.
    let without_majority = |run: &mut Run| run.kill_followers(3, run.later..Millis::MAX);
    rows.limit(Excuse::RoundTrips, Rule::CallGivesUpEarly, [290, 310], |run, early| {
        without_majority(run);
        run.give_up(early, error("NOT_LEADER"));
    });
    rows.limit(Excuse::RetryDelay, Rule::CallGivesUpEarly, [1_240, 1_260], |run, early| {
        without_majority(run);
        run.give_up(early, Error { retry_after: Some(duration(50_000)), ..error("OVERLOADED") });
    });

    rows.limit(Excuse::RetryDelay, Rule::LongRetryDelay, [1_000, 1_010], |run, retry_after| {
        run.evidence.record.overloads[0].retry_after = retry_after;
    });

    rows.limit(bounds::Excuse::EarlyEnd, Rule::WaitEndsEarly, [990, 1_010], |run, early| {
        run.delay_response(2_500 - early);
        run.call().wait = 2_500;
        run.response().outcome = Err(error("LEASE_HELD"));
    });
}

fn late_responses(rows: &mut Rows<'_>) {
    let rule = Rule::LateResponse;

    // Neither a change of the leader, nor the nodes' own readiness, nor a slow minority extends the bound.
    rows.limit(Bound::Write, rule, [2_950, 3_050], |run, delay| {
        let from = run.delay_response(delay);
        run.stop_serving(from + 1_000..from + 2_000);
    });
    rows.limit(Bound::Write, rule, [2_950, 3_050], |run, delay| {
        let from = run.delay_response(delay);
        run.delay_syncs(&[run.leader], from, 2_000);
    });

    rows.limit(bounds::Excuse::WriteSyncs, rule, [3_350, 3_450], |run, delay| {
        let from = run.delay_response(delay);
        run.delay_syncs(&NODES, from, 100);
    });
    rows.limit(bounds::Excuse::ElectionSyncs, rule, [3_950, 4_050], |run, delay| {
        let from = run.delay_response(delay);
        run.delay_syncs(&NODES, from, 100);
        run.kill_followers(1, from..Millis::MAX);
    });
    rows.limit(bounds::Excuse::SilentNode, rule, [3_950, 4_050], |run, delay| {
        let from = run.delay_response(delay);
        let paused = run.followers[..2].to_vec();
        run.change(&paused, from..Millis::MAX, |machine| machine.injected.is_paused = true);
    });

    rows.limit(Exemption::NoMajority, rule, [3_950, 4_050], |run, delay| {
        let from = run.delay_response(delay);
        run.kill_followers(3, from..from + 990);
    });
    rows.limit(Exemption::HiddenLeader, rule, [3_950, 4_050], |run, delay| {
        let from = run.delay_response(delay);
        run.cut(Host::Worker(WORKER), run.leader, from..from + 1_000);
    });
    // The client knows only one follower, and reaches it after a second.
    rows.limit(Exemption::UnknownMember, rule, [3_950, 4_050], |run, delay| {
        let from = run.delay_response(delay);
        let known = run.followers[0];
        run.steps(from..Millis::MAX).for_each(|step| step.known_to_clients = Some(vec![known]));
        run.cut(Host::Worker(WORKER), known, from..from + 1_000);
    });
    // That follower says that it is not ready, although it has no fault.
    rows.limit(Exemption::UnknownMember, rule, [2_950, 3_050], |run, delay| {
        let from = run.delay_response(delay);
        let known = run.followers[0];
        run.steps(from..Millis::MAX).for_each(|step| step.known_to_clients = Some(vec![known]));
        run.change(&[known], from..Millis::MAX, |machine| machine.is_ready = false);
    });
    // All nodes move 3 s before the call, so the client has one more second to learn their addresses.
    rows.limit(Exemption::UnknownMember, rule, [3_950, 4_050], |run, delay| {
        let moved_at = run.delay_response(3_000 + delay);
        run.call().from = moved_at + 3_000;
        run.change(&NODES, moved_at..Millis::MAX, |machine| machine.has_moved = true);
    });
    // A node that only claims to lead hides no leader.
    rows.limit(Exemption::HiddenLeader, rule, [2_950, 3_050], |run, delay| {
        let from = run.delay_response(delay);
        let follower = run.followers[0];
        run.change(&[follower], from..Millis::MAX, |machine| machine.leads = true);
        run.cut(Host::Worker(WORKER), follower, from..Millis::MAX);
    });
    rows.limit(Excuse::RetryDelay, rule, [4_200, 4_300], |run, delay| {
        let from = run.delay_response(delay);
        run.change(&[run.leader], from..from + 1, |machine| machine.is_flooded = true);
    });
}

fn watches(rows: &mut Rows<'_>) {
    rows.rule(Rule::WatchGoesBack, |run| run.watch().seen.swap(0, 1));
    rows.rule(Rule::WatchMissesChange, |run| run.watch().seen.truncate(1));
    rows.exact(Rule::WatchFails, [2_950, 3_050], |run, served| {
        let from = run.delay_changes(5_000);
        run.watch().error = Some(error("UNREACHABLE"));
        run.kill_followers(3, from + served..Millis::MAX);

        // The changes themselves are not late.
        let watch = first(&mut run.evidence.record.watches, |watch| watch.from == from);
        watch.seen.iter_mut().for_each(|(at, _)| *at = from);
    });
}

fn late_changes(rows: &mut Rows<'_>) {
    let rule = Rule::LateChange;

    rows.limit(Bound::Wait, rule, [2_950, 3_050], |run, delay| {
        run.delay_changes(delay);
    });
    rows.limit(bounds::Excuse::WaitSyncs, rule, [4_150, 4_250], |run, delay| {
        let from = run.delay_changes(delay);
        run.delay_syncs(&NODES, from, 100);
    });
    rows.limit(Exemption::SlowClock, rule, [3_950, 4_050], |run, delay| {
        let from = run.delay_changes(delay);
        let follower = [run.followers[0]];
        run.change(&follower, from..Millis::MAX, |machine| machine.skew.rate_ppm = 750_000);
        run.delay_syncs(&follower, from, 5_000);
    });
    rows.limit(Exemption::RepeatedPause, rule, [3_950, 4_050], |run, delay| {
        let from = run.delay_changes(delay);
        let follower = [run.followers[0]];
        for pause in [from..from + 1_500, from + 1_600..Millis::MAX] {
            run.change(&follower, pause, |machine| machine.injected.is_paused = true);
        }
    });
    // Slow clocks excuse nothing while no node is behind.
    rows.limit(Bound::Wait, rule, [2_950, 3_050], |run, delay| {
        let from = run.delay_changes(delay);
        run.change(&NODES, from..Millis::MAX, |machine| machine.skew.rate_ppm = 750_000);
    });
    rows.limit(Excuse::DeadConnection, rule, [5_950, 6_050], |run, delay| {
        let from = run.delay_changes(delay);
        run.add_incident(from, Incident::DeadConnection(Host::Worker(WORKER), Host::Node(run.leader)));
    });

    // The nodes that restart never become ready.
    rows.limit(Bound::Recovery, rule, [8_050, 8_150], |run, delay| {
        let from = run.delay_changes(delay);
        run.kill_followers(3, from..from + 90);
        run.stop_serving(from..Millis::MAX);
    });
    // The new nodes never learn that they vote.
    rows.limit(bounds::Excuse::Promotion, rule, [10_050, 10_150], |run, delay| {
        let from = run.delay_changes(delay);
        let new = run.followers[..3].to_vec();
        run.change(&new, from..from + 100, |machine| machine.injected.membership = Membership::Removed);
        run.change(&new, from..Millis::MAX, |machine| machine.voters = 2);
    });
}
