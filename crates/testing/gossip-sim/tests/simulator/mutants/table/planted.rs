//! The rows whose defect is a planted bug. The control is the same seed without the bug.

use std::collections::BTreeMap;

use gossip_core::mutants::{Mutant as M, Planted};
use gossip_sim::faults::options::Level::{self, AllFaults, CommonFaults, NoFaults};
use gossip_sim::invariants::Rule;
use gossip_sim::run::{Plan, run};
use gossip_sim::sweep::mixed;

use super::super::failing_seeds;
use super::{Check, HISTORY, Rows, is_from};

const SEEDS_FILE: &str = "table.txt";

/// The number of seeds after which a bug counts as missed.
const MAX_SEEDS: u64 = 2_000;

const BUGS: &[(M, Level, Check)] = &[
    (M::AcquireIgnoresLiveLease, NoFaults, (Rule::S1, "")),
    (M::FenceUnchecked, NoFaults, (Rule::S2, "")),
    (M::RestoreKeepsFences, NoFaults, (Rule::S2, "is not above")),
    (M::DoneIsAcquirable, NoFaults, (Rule::S3, "")),
    (M::SplitDropsBoundary, NoFaults, (Rule::S4, "")),
    (M::OpLogForgotten, NoFaults, (Rule::S5, "")),
    (M::CursorMovesBack, NoFaults, (Rule::S7, "")),
    (M::ScanResumesOneKeyLate, NoFaults, (Rule::S9, "")),
    (M::EndedRunForgotten, NoFaults, (HISTORY, "")),
    (M::LeaseLengthUnchecked, NoFaults, (Rule::State, "")),
    (M::CommandBeforeLevel, CommonFaults, (Rule::State, "older nodes cannot decode it")),
    (M::LeaseClockRestarts, CommonFaults, (Rule::LeaseClock, "")),
    (M::SnapshotWithoutOpLog, CommonFaults, (Rule::AppliedPrefix, "the whole state differs")),
    (M::VoteNotPersisted, AllFaults, (Rule::Disk, "before that vote is durable")),
    (M::ChecksumUnchecked, AllFaults, (Rule::Disk, "would start from a corrupt copy")),
    (M::ChecksumUnchecked, AllFaults, (Rule::Disk, "started normally")),
    (M::RecoverySeesAHole, CommonFaults, (Rule::Stopped, "fails to start")),
    (M::EmptyLearnerVotes, AllFaults, (Rule::Voters, "has no data")),
];

pub(super) fn add(rows: &mut Rows) {
    let known = failing_seeds::read(SEEDS_FILE);
    let mut failing = BTreeMap::new();

    for &(mutant, level, check @ (rule, words)) in BUGS {
        let violation = |seed, planted| {
            let plan = Plan::new(seed, level, mixed(seed));
            run(&Plan { planted, scan: rule == Rule::S9, judged: rule == HISTORY, ..plan }).violation
        };

        // One bug may have several rows.
        let name = format!("{} {words}", mutant.name()).trim().replace(' ', "-");
        let mut seeds = known.get(&name).copied().into_iter().chain(1..=MAX_SEEDS);
        let seed = seeds.find(|seed| violation(*seed, mutant.into()).is_some_and(|found| is_from(check, &found)));

        rows.rule(check, |has_defect| violation(seed?, if has_defect { mutant.into() } else { Planted::NONE }));
        failing.extend(seed.map(|seed| (name, seed)));
    }

    failing_seeds::update(SEEDS_FILE, &failing);
}
