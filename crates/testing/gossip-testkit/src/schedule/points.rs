//! Plans faults that hit an exchange at one of the nodes' fault points.

use super::build::{EXTENDED_CALM_MS, Plan};
use super::{Action, FaultTarget, LinkFault, PartitionShape};

/// How long a node stays removed before it returns for a snapshot.
const REMOVED_MS: u64 = 500;

/// A point at which a leader can hold an exchange. `gossip_server::fault_points` has the same names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Point {
    /// A write that another node has forwarded has taken effect, and its response is not sent yet.
    Forwarded,
    /// A snapshot transfer has begun, and is not complete.
    Snapshot,
    /// A client's write has taken effect, and its response is not sent yet.
    Unanswered,
}

impl Point {
    /// In the order in which a run visits them. A new cluster has no snapshot yet.
    pub const ALL: [Point; 3] = [Point::Forwarded, Point::Unanswered, Point::Snapshot];

    /// The name in schedules and histories.
    pub fn name(self) -> &'static str {
        match self {
            Point::Forwarded => "forwarded",
            Point::Snapshot => "snapshot",
            Point::Unanswered => "unanswered",
        }
    }

    /// The point with this name.
    pub fn named(name: &str) -> Option<Point> {
        Point::ALL.into_iter().find(|point| point.name() == name)
    }
}

impl Plan {
    /// Kills, pauses or cuts off the leader that owes a response, or the node that receives a snapshot.
    pub(super) fn fault_at_point(&mut self, begin: u64) -> u64 {
        let point = Point::ALL[self.round as usize % Point::ALL.len()];
        let node = self.rng.below(self.shape.nodes as u64) as usize;
        let length = self.past_a_lease();
        if point != Point::Snapshot {
            self.step(begin, Action::ArmPoint(point));
            self.hit(begin, length, FaultTarget::Leader(node));
            return length;
        }
        let returns = begin + REMOVED_MS;
        self.step(begin, Action::Shrink(FaultTarget::Node(node)));
        self.step(returns, Action::ArmPoint(point));
        self.step(returns, Action::Grow);
        self.hit(returns, length, FaultTarget::Node(node));
        // The next leader would repeat the transfer, and so hide that this one is stuck.
        REMOVED_MS + length + EXTENDED_CALM_MS
    }

    fn hit(&mut self, at: u64, length: u64, who: FaultTarget) {
        let cut = Action::StartPartition(PartitionShape::Isolate(who), LinkFault::Tear { after: 0 });
        let (start, stop) = match self.rng.below(4) {
            0 => (Action::Pause(vec![who]), Action::Resume),
            1 => (cut, Action::StopPartition),
            _ => (Action::Kill(vec![who]), Action::Start),
        };
        self.during(at, length, start, stop);
        self.step(at, Action::ReleasePoint);
    }
}
