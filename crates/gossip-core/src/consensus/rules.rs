//! The consensus rules that a planted bug can break.

use std::time::Duration;

use crate::ids::Stamp;
use crate::level::Level;
use crate::mutants::{Mutant, Planted};
use crate::time::Time;

/// The cluster level that a leader proposes: the highest that all members support. `own` is the leader's own limit.
pub(super) fn next_level(agreed: Level, own: Level, planted: Planted) -> Level {
    if planted.is(Mutant::LevelRaisedUnasked) { own } else { agreed }
}

/// Snapshots use the format of the current cluster level.
pub(super) fn form(level: Level, planted: Planted) -> Level {
    if planted.is(Mutant::FormatBeforeLevel) { Level::NEWEST } else { level }
}

/// A node acknowledges an entry, both to its peers and locally, only when it is durable.
pub(super) fn awaits_sync(planted: Planted) -> bool {
    !planted.is(Mutant::AckBeforeSync)
}

/// A new leader's lease clock continues from the last applied timestamp.
pub(super) fn clock_base(last: Stamp, now: Time, planted: Planted) -> Stamp {
    if planted.is(Mutant::LeaseClockRestarts) { Stamp(now.as_millis()) } else { last }
}

/// Timestamps never decrease, except with a planted bug.
pub(super) fn clock_may_fall(planted: Planted) -> bool {
    planted.is(Mutant::LeaseClockRestarts) || planted.is(Mutant::WallClockLease)
}

/// A learner that responds is promoted to voter only if it also has the data.
pub(super) fn may_vote(has_data: bool, planted: Planted) -> bool {
    has_data || planted.is(Mutant::EmptyLearnerVotes)
}

/// A removed leader steps down.
pub(super) fn removed_leader_resigns(planted: Planted) -> bool {
    !planted.is(Mutant::RemovedLeaderStays)
}

/// A change of the members takes effect only where its commit index is durable.
pub(super) fn stores_commit_of_change(planted: Planted) -> bool {
    !planted.is(Mutant::ChangeCommitNotStored)
}

/// A node does not campaign while it installs a snapshot.
pub(super) fn campaigns_while_installing(planted: Planted) -> bool {
    planted.is(Mutant::CampaignsWhileInstalling)
}

/// A linearizable read waits for confirmation by a majority, even on the leader.
pub(super) fn reads_at_once(leads: bool, planted: Planted) -> bool {
    planted.is(Mutant::StaleRead) || (leads && planted.is(Mutant::LeaseBasedRead))
}

/// A leader never uses the context of a ReadIndex request twice.
pub(super) fn read_contexts_are_unique(planted: Planted) -> bool {
    !planted.is(Mutant::ReadContextReused)
}

/// A vote is stored with its term.
pub(super) fn stores_vote(planted: Planted) -> bool {
    !planted.is(Mutant::VoteNotPersisted)
}

/// A restart keeps every stored entry.
pub(super) fn keeps_tail(planted: Planted) -> bool {
    !planted.is(Mutant::RestartDropsTail)
}

/// A leader steps down when no majority responds.
pub(super) fn checks_quorum(planted: Planted) -> bool {
    !planted.is(Mutant::LeaseBasedRead)
}

/// The group merges append messages itself, because raft's batching has a bug.
pub(super) fn joins_entries_itself(planted: Planted) -> bool {
    !planted.is(Mutant::EntriesJoinedUnfollowed)
}

/// A caller gets its response only after the commit.
pub(super) fn awaits_commit(planted: Planted) -> bool {
    !planted.is(Mutant::AckBeforeCommit)
}

/// A lease grant to a queued request is replicated like any other grant.
pub(super) fn logs_waiters(planted: Planted) -> bool {
    !planted.is(Mutant::WaiterGrantedUnasked)
}

/// Leases do not depend on the wall clock.
#[cfg(feature = "mutants")]
pub(super) fn ignores_wall_clock(planted: Planted) -> bool {
    !planted.is(Mutant::WallClockLease)
}

/// A leader is replaced if another node would clearly commit faster.
pub(super) fn replaces_slow_leader(planted: Planted) -> bool {
    !planted.is(Mutant::SlowLeaderStays)
}

/// A slow leader stays if the other nodes are slow too.
pub(super) fn compares_with_peers(planted: Planted) -> bool {
    !planted.is(Mutant::TakeoverUncompared)
}

/// The election timeout follows the speed of the network and the disks.
pub(super) fn adapts_timeout(planted: Planted) -> bool {
    !planted.is(Mutant::ElectionTimeoutFixed)
}

/// The time that a large entry needs on a narrow link does not count against the leader.
pub(super) fn allows_transfer_time(planted: Planted) -> bool {
    !planted.is(Mutant::TransferTimeIgnored)
}

/// Heartbeats and votes do not queue behind entries.
pub(super) fn separates_heartbeats(planted: Planted) -> bool {
    !planted.is(Mutant::HeartbeatsBehindEntries)
}

/// A leader sends many entries without waiting for their acknowledgements.
pub(super) fn pipelines(planted: Planted) -> bool {
    !planted.is(Mutant::StopAndWait)
}

/// The next waiter is retried after the first one was cancelled.
pub(super) fn cancel_unblocks_queue(planted: Planted) -> bool {
    !planted.is(Mutant::CancelBlocksQueue)
}

/// A release makes the leader retry its waiters at once.
pub(super) fn release_wakes_waiters(planted: Planted) -> bool {
    !planted.is(Mutant::ReleaseWakesNoWaiter)
}

/// A follower accepts the leader's report that it does not keep up.
pub(super) fn accepts_health_report(planted: Planted) -> bool {
    !planted.is(Mutant::ReadyWhileBehind)
}

/// A leader keeps sending to a follower, however long ago it last responded.
pub(super) fn keeps_sending(since_response: impl FnOnce() -> Duration, planted: Planted) -> bool {
    !(planted.is(Mutant::FollowerAbandoned) && since_response() > Duration::from_secs(8))
}

/// A caller is queued for as long as it has asked.
pub(super) fn wait(stated: Duration, planted: Planted) -> Duration {
    if planted.is(Mutant::WaitEndsLate) {
        stated * 2
    } else if planted.is(Mutant::WaitEndsEarly) {
        stated / 2
    } else {
        stated
    }
}
