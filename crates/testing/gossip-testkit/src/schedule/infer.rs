//! Infers the nemeses of a stored schedule, so that a report never lists a fault that was not injected.

use gossip_check::DRIFT_MARGIN_PPM;

use super::{Action, LinkFault, Nemesis, PartitionShape, Schedule};

impl Action {
    /// The nemesis that injects this kind of fault.
    fn nemesis(&self) -> Option<Nemesis> {
        use Nemesis as N;
        Some(match self {
            Action::StartClientFault(..)
            | Action::StartPartition(_, LinkFault::Delay { .. } | LinkFault::Throttle { .. }) => N::FlakyLinks,
            Action::StartPartition(PartitionShape::Halves(_), _) => N::PartitionRandomHalves,
            Action::StartPartition(PartitionShape::Isolate(_), _) => N::PartitionRandomNode,
            Action::StartPartition(PartitionShape::Ring(_), _) => N::PartitionRing,
            Action::StartPartition(..) => N::PartitionAsymmetric,
            Action::NarrowLinks(_) => N::NarrowLinks,
            Action::ArmPoint(_) => N::FaultPoints,
            Action::Kill(_) => N::KillRandomNode,
            Action::PowerLoss(_) => N::PowerLoss,
            Action::SlowDisk(..) => N::SlowDisk,
            Action::Pause(_) | Action::PauseWorkers(_) => N::PauseRandomNode,
            Action::Skew(skews) => {
                let is_mild = |rate_ppm: u32| u64::from(rate_ppm.abs_diff(1_000_000)) <= DRIFT_MARGIN_PPM / 2;
                if skews.iter().all(|(_, skew)| is_mild(skew.rate_ppm)) { N::ClockSkew } else { N::ClockSkewStrong }
            }
            Action::Shrink(_) => N::Membership,
            Action::DamageDisk(..) => N::DamageDisk,
            Action::Upgrade(_) => N::Upgrade,
            Action::Custom(_) => N::Custom,
            Action::Reconfigure(_) => N::Reconfigure,
            _ => return None,
        })
    }
}

impl Schedule {
    /// The list of the nemeses whose faults occur in this schedule.
    pub fn nemesis(&self) -> Nemesis {
        let mut parts = Vec::new();
        let mut is_armed = false;
        for (number, step) in self.steps.iter().enumerate() {
            // The faults at a point belong to its nemesis, and so does the removal that causes a snapshot transfer.
            let next = self.steps.get(number + 1).map(|next| &next.action);
            let prepares = matches!((&step.action, next), (Action::Shrink(_), Some(Action::ArmPoint(_))));
            parts.extend(step.action.nemesis().filter(|_| !is_armed && !prepares));
            is_armed = matches!(step.action, Action::ArmPoint(_)) || (is_armed && step.action != Action::ReleasePoint);
        }
        Nemesis::turns(&parts)
    }

    /// Whether a run of this schedule may be reported as a run of this nemesis.
    pub fn is_of(&self, nemesis: Nemesis) -> bool {
        let own = self.nemesis();
        own == nemesis || (nemesis.parts().contains(&Nemesis::Combined) && own.parts().len() > 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schedule::{Planner, Shape};

    #[test]
    fn a_planned_schedule_matches_only_its_own_nemesis() {
        let shape = Shape { nodes: 5, workers: 10, time_limit_ms: 30_000, lease_ms: 2_000 };
        for (nemesis, seed) in Nemesis::matrix().zip(0..) {
            let schedule = Planner::default().build(nemesis, seed, shape);
            for other in Nemesis::matrix() {
                assert_eq!(schedule.is_of(other), other == nemesis, "{} as {}", nemesis.name(), other.name());
            }
        }
    }
}
