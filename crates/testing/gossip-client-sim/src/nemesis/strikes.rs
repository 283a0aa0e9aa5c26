//! Faults that strike a node as soon as it has a rare event. Some last until another node has one.
//!
//! Many bugs need a fault within milliseconds of such an event, which a schedule almost never has.

use gossip_testkit::schedule::{Action, FaultTarget, LinkFault, PartitionShape, SlowNodes};

use super::Nemesis;
use crate::world::network::LINK_FAULTS;
use crate::world::nodes::{self, HUNG_SYNC};
use crate::world::random::{chance, index, pick, within};
use crate::world::rare::{self, Occurrence};
use crate::world::stress::Stress;
use crate::world::time::{Millis, now, sleep, sleep_until};

/// Longer than the bounds of A1 and A3, so that a leader that is not replaced fails them.
const LONGEST: Millis = 5_000;

impl Nemesis<'_> {
    /// Waits until this time, and strikes meanwhile.
    /// Each kind of event gets only one chance, so that the frequent ones hide no others.
    pub(crate) async fn strike_until(&mut self, end: Millis) {
        // Fault points cannot overlap with other faults.
        while Stress::Strikes.is_on() && !self.scenario.schedule.arms_points() && now() < end {
            let Some(occurrence) = rare::next(end - now(), |occurrence| self.may_strike(occurrence)).await else {
                break;
            };
            self.seen_events.insert(occurrence.event);
            if chance(70) {
                self.strike(occurrence).await;
            }
        }
        sleep_until(end).await;
    }

    fn may_strike(&self, Occurrence { event, node, .. }: &Occurrence) -> bool {
        !self.seen_events.contains(event) && nodes::with(*node, |node| node.steady_process().is_some())
    }

    async fn strike(&mut self, Occurrence { event, node, .. }: Occurrence) {
        tracing::info!("strikes at the event `{event}`");
        Stress::Strikes.count(1);
        let (begin, end) = draw(FaultTarget::Node(node));
        self.step(begin).await;

        if chance(30) {
            rare::next(LONGEST, |other| other.node != node && self.may_strike(other)).await;
        } else {
            sleep(within(0, pick(&[0, 500, LONGEST]))).await;
        }
        self.step(end).await;
    }
}

/// The actions that begin and end a fault of this node.
fn draw(target: FaultTarget) -> (Action, Action) {
    // A second partition would replace the first.
    let has_partition = LINK_FAULTS.with_borrow(|faults| !faults.peers.is_empty());

    match index(8) {
        0..=2 => (Action::Kill(vec![target]), Action::Start),
        3 | 4 => (Action::PowerLoss(vec![target]), Action::Start),
        5 => (Action::SlowDisk(SlowNodes::One(target), HUNG_SYNC), Action::ResetDisk),
        6 if !has_partition => {
            (Action::StartPartition(PartitionShape::Isolate(target), LinkFault::Drop), Action::StopPartition)
        }
        _ => (Action::Pause(vec![target]), Action::Resume),
    }
}
