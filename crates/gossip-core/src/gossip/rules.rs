//! The gossip rules that a planted bug can disable.

use crate::mutants::{Mutant, Planted};

/// An older metadata entry never replaces a newer one.
pub(super) fn newer_fact_wins(planted: Planted) -> bool {
    !planted.is(Mutant::OlderFactOverwrites)
}

/// A node forwards the metadata that other nodes published.
pub(super) fn relays_facts(planted: Planted) -> bool {
    !planted.is(Mutant::GossipOwnFactsOnly)
}

/// A new value replaces the stored one.
pub(super) fn applies_updates(planted: Planted) -> bool {
    !planted.is(Mutant::GossipIgnoresUpdates)
}

/// Metadata is sent at the configured intervals.
pub(super) fn interval_factor(planted: Planted) -> u32 {
    if planted.is(Mutant::GossipTooRare) { 60 } else { 1 }
}

/// Each confirmation shortens a suspicion.
pub(super) fn counts_confirmations(planted: Planted) -> bool {
    !planted.is(Mutant::SuspicionIgnoresConfirmations)
}

/// A member that is reported dead first gets a chance to refute it.
pub(super) fn delays_reported_death(planted: Planted) -> bool {
    !planted.is(Mutant::DeathBelievedUnheard)
}

/// Status reports from a member that is considered dead are ignored.
pub(super) fn ignores_dead_members(planted: Planted) -> bool {
    !planted.is(Mutant::DeadAreHeard)
}

/// A node raises its incarnation when it refutes a membership update.
pub(super) fn refutation_raises_incarnation(planted: Planted) -> bool {
    !planted.is(Mutant::RefutationKeepsIncarnation)
}

/// Each start of a node uses distinct incarnation numbers.
pub(super) fn marks_incarnations(planted: Planted) -> bool {
    !planted.is(Mutant::LivesShareIncarnations)
}

/// A slow node waits longer before it suspects others.
pub(super) fn tracks_own_health(planted: Planted) -> bool {
    !planted.is(Mutant::NoLocalHealth)
}

/// A node notices that it was paused.
pub(super) fn detects_stalls(planted: Planted) -> bool {
    !planted.is(Mutant::NoStallDetection)
}

/// A forwarded suspicion still identifies the node that first raised it.
pub(super) fn names_accuser(planted: Planted) -> bool {
    !planted.is(Mutant::HearsayConfirms)
}

/// An indirect probe's ack is accepted even if the relaying node sent a nack before.
pub(super) fn remembers_helpers(planted: Planted) -> bool {
    !planted.is(Mutant::NackForgetsHelper)
}
