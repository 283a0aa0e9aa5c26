//! Each planted broadcast bug violates a tested property, which shows that the other tests can fail.

use gossip_core::mutants::{Mutant, Planted};

use crate::{lost_under_loss, missing_without_hub, repair};

/// The number of seeds, out of 20, for which `shows` is true.
fn seen(mut shows: impl FnMut(u64) -> bool) -> usize {
    (1..=20).filter(|seed| shows(*seed)).count()
}

#[test]
fn a_gap_that_is_acknowledged_is_never_filled() {
    assert!(seen(|seed| lost_under_loss(seed, Mutant::GapAcknowledged.into()) > 0) >= 15);
}

/// Digests repair the loss, but only after seconds.
#[test]
fn without_retransmission_payloads_arrive_late() {
    assert_eq!(seen(|seed| repair(seed, Planted::NONE) >= 5000), 0);
    assert!(seen(|seed| repair(seed, Mutant::UnacknowledgedNotResent.into()) >= 5000) >= 10);
}

#[test]
fn without_failover_payloads_are_not_delivered() {
    assert!(seen(|seed| missing_without_hub(seed, Mutant::HubNeverReplaced.into()) > 0) >= 15);
}
