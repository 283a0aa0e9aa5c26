//! The errors that have no cause. [`Run::start`] has a successful `:acquire`, but no `:checkpoint`.

use gossip_check::allowances::{Allowance, Exemption};
use gossip_check::bounds::Bound;
use gossip_check::rules::Rule;

use super::Rows;
use super::availability::restart;
use super::run::Run;

/// Consecutive timeouts from 10 s on.
pub(super) fn timeouts(f: &str, count: i64, latency: i64) -> Run {
    Run::start().failures(f, "deadline", 10_000, count, latency)
}

pub(super) fn transport_error(at: i64) -> Run {
    Run::start().failures("acquire", "transport", at, 1, 0)
}

pub(super) fn add(rows: &mut Rows) {
    rows.exemption(Exemption::TransientError, Rule::UncheckedError, ["overloaded", "internal"], |reason| {
        Run::start().failures("acquire", reason, 10_000, 1, 100)
    });

    rows.limit(Allowance::UndecidedWithoutFault, Rule::NeverDecided, [2, 3], |count| {
        timeouts("checkpoint", count, 100)
    });
    rows.limit(Allowance::UndecidedRequests, Rule::NeverDecided, [9, 10], |count| {
        timeouts("checkpoint", count, 100).nemesis(9_000, "kill :value [n1]")
    });

    rows.limit(Bound::Recovery, Rule::TransportError, [4_900, 5_100], |delay| restart(transport_error(10_000 + delay)));
    rows.limit(Allowance::Recording, Rule::TransportError, [900, 1_100], |delay| {
        transport_error(10_000).nemesis(10_000 + delay, "kill :value [n1]")
    });

    rows.limit(Allowance::ErrorsInARow, Rule::StoppedWorking, [3, 4], |count| timeouts("acquire", count, 2_000));
    rows.limit(Bound::Write, Rule::StoppedWorking, [2_900, 3_100], |length| timeouts("acquire", 4, length / 4));

    // The polls go to n3.
    rows.exemption(Exemption::FaultOfPolledNode, Rule::HungNode, ["n3", "n1"], |node| {
        timeouts("publish", 4, 1_000).nemesis(9_000, &format!("pause :value [{node}]"))
    });
}
