//! Rules of the gossip that a planted bug can break, one sentence each.

use crate::mutants::{Mutant, Planted};

/// An older fact never replaces a newer one.
pub(super) fn newer_fact_wins(planted: Planted) -> bool {
    !planted.is(Mutant::OlderFactOverwrites)
}

/// A node passes on other nodes' facts.
pub(super) fn relays_facts(planted: Planted) -> bool {
    !planted.is(Mutant::GossipOwnFactsOnly)
}

/// Each confirmation shortens a suspicion.
pub(super) fn counts_confirmations(planted: Planted) -> bool {
    !planted.is(Mutant::SuspicionIgnoresConfirmations)
}

/// A member that is reported dead first gets a chance to refute it.
pub(super) fn doubts_reported_death(planted: Planted) -> bool {
    !planted.is(Mutant::DeathBelievedUnheard)
}

/// Claims from a member that counts as dead are ignored.
pub(super) fn ignores_the_dead(planted: Planted) -> bool {
    !planted.is(Mutant::DeadAreHeard)
}

/// A node refutes a claim with a higher incarnation.
pub(super) fn refutation_raises_incarnation(planted: Planted) -> bool {
    !planted.is(Mutant::RefutationKeepsIncarnation)
}

/// Each start of a node has its own incarnations.
pub(super) fn marks_incarnations(planted: Planted) -> bool {
    !planted.is(Mutant::LivesShareIncarnations)
}

/// A node in trouble is slower to suspect others.
pub(super) fn tracks_own_health(planted: Planted) -> bool {
    !planted.is(Mutant::NoLocalHealth)
}

/// A node notices that it was paused.
pub(super) fn detects_stalls(planted: Planted) -> bool {
    !planted.is(Mutant::NoStallDetection)
}

/// A suspicion is passed on in the name of its accuser.
pub(super) fn names_accuser(planted: Planted) -> bool {
    !planted.is(Mutant::HearsayConfirms)
}

/// A helper's ack counts even after its nack.
pub(super) fn remembers_helpers(planted: Planted) -> bool {
    !planted.is(Mutant::NackForgetsHelper)
}
