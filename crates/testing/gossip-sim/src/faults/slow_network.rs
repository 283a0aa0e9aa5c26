//! Faults that slow all links alike. No node is a better leader than another, so they must cause no election.

use gossip_testkit::rng::Stream;

use super::Fault;
use super::options::Options;
use super::permanent::LIVENESS_LOAD;
use super::schedule::{Action, Planned};
use crate::subject::Subject;
use crate::time::{MILLI, Nanos, SECOND};

/// The time for the cluster to recover from the fault phase.
const RECOVERY: Nanos = 3 * SECOND;

fn draw_fault(rng: &mut Stream, at: Nanos, lasts: Nanos) -> Planned {
    if rng.chance_ppm(500_000) {
        // Low rates, so that entries which take seconds are still cheap to simulate.
        let bytes_per_second = rng.between(80, 250) << 10;
        Planned { at, lasts, fault: Fault::NarrowLinks, action: Action::Narrow(bytes_per_second) }
    } else {
        Planned { at, lasts, fault: Fault::DistantLinks, action: Action::Distant(rng.between(50, 500) * MILLI) }
    }
}

/// In some seeds, one such fault among the others of the fault phase.
pub(super) fn draw_mixed(options: &Options) -> Option<Planned> {
    let mut rng = Subject::SlowNetwork.stream(options.seed);
    let at = rng.between(0, options.fault_phase / 2);
    let lasts = rng.between(0, options.fault_phase / 2);
    let planned = draw_fault(&mut rng, at, lasts);
    (rng.chance_ppm(150_000) && options.faults.has(planned.fault)).then_some(planned)
}

/// In some seeds, the only fault of the liveness phase. A transfer may follow, to show that an election still works.
pub(super) fn draw_permanent(options: &Options) -> Option<Vec<Planned>> {
    let mut rng = Subject::SlowNetwork.stream(!options.seed);
    let at = options.fault_phase + RECOVERY;
    let planned = draw_fault(&mut rng, at, 0);
    if !rng.chance_ppm(250_000) || !options.faults.has(planned.fault) {
        return None;
    }
    let mut schedule = vec![planned];
    if rng.chance_ppm(400_000) && options.faults.has(Fault::TransferLeader) {
        let action = Action::Transfer(rng.index(options.nodes));
        schedule.push(Planned {
            at: at + rng.between(0, LIVENESS_LOAD / 4),
            lasts: 0,
            fault: Fault::TransferLeader,
            action,
        });
    }
    Some(schedule)
}
