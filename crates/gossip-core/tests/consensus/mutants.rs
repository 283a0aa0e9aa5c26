//! Each planted consensus bug makes a test in the other files fail, with the expected message.

use std::panic::{AssertUnwindSafe, catch_unwind};

use gossip_core::mutants::{Mutant, Planted};

use crate::members::{crash_after_a_removal, inherit_its_own_removal};
use crate::reads::{Repeat, read_at_a_replaced_leader};
use crate::{answer_and_refuse_at_once, cut_off_while_its_snapshot_is_written, join_with_a_disk_that_takes_seconds};

/// Runs the test with this planted bug, and returns its panic message.
fn failure(mutant: Mutant, test: impl Fn(Planted)) -> Option<String> {
    let panic = catch_unwind(AssertUnwindSafe(|| test(Planted::from(mutant)))).err()?;
    panic.downcast_ref::<String>().cloned().or_else(|| panic.downcast_ref::<&str>().map(ToString::to_string))
}

fn fails(mutant: Mutant, test: impl Fn(Planted), words: &str) {
    let said = failure(mutant, test);
    assert!(said.as_ref().is_some_and(|said| said.contains(words)), "{}: {said:?}", mutant.name());
}

#[test]
fn campaigning_before_a_snapshot_is_durable_is_detected() {
    let words = "unexpected error getting unapplied entries";
    fails(Mutant::CampaignsWhileInstalling, cut_off_while_its_snapshot_is_written, words);
}

#[test]
fn promoting_an_empty_learner_is_detected() {
    fails(Mutant::EmptyLearnerVotes, join_with_a_disk_that_takes_seconds, "an empty learner was promoted");
}

#[test]
fn a_removed_leader_that_keeps_leading_is_detected() {
    fails(Mutant::RemovedLeaderStays, inherit_its_own_removal, "left: Leader");
}

#[test]
fn a_removal_that_a_crash_undoes_is_detected() {
    fails(Mutant::ChangeCommitNotStored, crash_after_a_removal, "timed out waiting for a leader");
}

#[test]
fn merging_non_consecutive_entries_is_detected() {
    fails(Mutant::EntriesJoinedUnfollowed, answer_and_refuse_at_once, "the group rejects its own messages");
}

#[test]
fn a_reused_read_context_causes_a_stale_read() {
    for repeat in Repeat::ALL {
        fails(Mutant::ReadContextReused, |planted| read_at_a_replaced_leader(repeat, planted), "stale read");
    }
}
