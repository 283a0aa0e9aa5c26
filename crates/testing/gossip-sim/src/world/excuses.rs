//! What this simulator allows in addition to the [common bounds](gossip_check::bounds).

use strum::VariantArray;

use super::World;
use super::queue::{MILLI, Nanos, SECOND};

/// A reason for which a check accepts what it would otherwise report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, VariantArray)]
pub enum Excuse {
    /// A node is down or paused, or its disk is hung, full or damaged. It has no A2, and completes no majority.
    NodeFault,
    /// A node has a slow disk. The cluster has no A5, and the node has no A2 while a majority has fast disks.
    SlowDisk,
    /// A link is cut, slow or held. The cluster has no A2 and no A5.
    FaultyLink,
    /// Single messages are lost or overtaken. The cluster has no A5.
    LossyLinks,
    /// A clock is beyond the margin. No bound applies, because that node may lead without the default timeouts.
    WildClock,
    /// A node has lost data, or is being replaced. It has no A2 and completes no majority, and the cluster has no A5.
    Replacement,
    /// A new node does not know that it votes. It completes no majority.
    Learner,
    /// Outside the liveness phase, any delay may include an election. Within it, slow disks affect only a minority,
    /// and a slow network meets no other fault.
    Election,
    /// A node has entries that it has not applied. It may end a wait as late as a write.
    UnappliedEntries,
    /// A node's disk is damaged. The node may refuse to start, or stop.
    DamagedDisk,
    /// A node's disk was rolled back. The node may stop, and its peers may reject it.
    RolledBackDisk,
    /// The time by which a node may round up the end of a wait.
    WaitRounding,
    /// The time for which a silent voter counts as reachable when another is removed: two election timeouts.
    SilentVoter,
    /// The time after the faults within which every shard must reach a terminal state, and every node must serve.
    Finish,
    /// The time after that within which all gossip views must converge.
    Convergence,
}

impl Excuse {
    /// It is 0 for an exemption, which lasts while [`World::is_excused`] holds.
    pub(super) fn length(self) -> Nanos {
        match self {
            Excuse::WaitRounding => MILLI,
            Excuse::SilentVoter => 400 * MILLI,
            Excuse::Finish => 40 * SECOND,
            Excuse::Convergence => 30 * SECOND,
            _ => 0,
        }
    }
}

impl World {
    /// Whether this exemption applies because of this machine.
    #[inline]
    pub(super) fn is_excused(&self, excuse: Excuse, place: usize) -> bool {
        let machine = &self.machines[place];

        match excuse {
            Excuse::NodeFault => !machine.is_up() || !machine.disk.is_working(),
            Excuse::SlowDisk => machine.disk.injected_sync_time() > 0,
            Excuse::FaultyLink => self.unreachable_from(place) != 0,
            Excuse::LossyLinks => self.net.is_lossy(),
            Excuse::WildClock => machine.clock.is_wild(),
            Excuse::Replacement => self.needs_replacement(place),
            Excuse::Learner => machine.id as usize > self.machines.len() && self.is_learner(place),
            Excuse::Election => !self.liveness.is_active(),
            Excuse::UnappliedEntries => self.status(place).is_some_and(|status| status.applied != status.last_index),
            Excuse::DamagedDisk => machine.disk.is_damaged(),
            Excuse::RolledBackDisk => machine.set_back,
            Excuse::WaitRounding | Excuse::SilentVoter | Excuse::Finish | Excuse::Convergence => false,
        }
    }

    /// Whether this exemption applies because of any machine.
    pub(super) fn is_any_excused(&self, excuse: Excuse) -> bool {
        (0..self.machines.len()).any(|place| self.is_excused(excuse, place))
    }
}
