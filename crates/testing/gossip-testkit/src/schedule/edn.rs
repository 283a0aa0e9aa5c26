//! The EDN format of schedules and of their steps in a history.

use std::fmt::Write as _;

use gossip_check::faults::Fault;
use gossip_check::history::Value;

use super::{
    Action, Change, ClientFault, CustomStep, Damage, FaultTarget, LinkFault, PartitionShape, Schedule, Skew, SlowNodes,
};

/// `n1` for node 0.
pub fn node_name(index: usize) -> String {
    format!("n{}", index + 1)
}

impl Schedule {
    /// One step per line: `{:at 2500 :f :pause :value {...}}`, `:at` in milliseconds since the load began.
    pub fn to_edn(&self) -> String {
        let mut text = String::from("[");
        for (i, step) in self.steps.iter().enumerate() {
            let gap = if i == 0 { "" } else { "\n " };
            let _ = write!(text, "{gap}{{:at {} :f :{} :value {}}}", step.at_ms, step.action.f(), step.action.value());
        }
        text.push_str("]\n");
        text
    }
}

impl Action {
    /// The `:f` of the nemesis operation.
    pub fn f(&self) -> &'static str {
        match self {
            Action::StartPartition(..) => Fault::Partition.start(),
            Action::StopPartition => Fault::Partition.stop(),
            Action::NarrowLinks(_) => Fault::NarrowLinks.start(),
            Action::WidenLinks => Fault::NarrowLinks.stop(),
            Action::ArmPoint(_) => Fault::Point.start(),
            Action::ReleasePoint => Fault::Point.stop(),
            Action::Kill(_) => Fault::Kill.start(),
            Action::Start | Action::StartFollowers => Fault::Kill.stop(),
            Action::PowerLoss(_) => Fault::PowerLoss.start(),
            Action::SlowSync(..) => Fault::SlowSync.start(),
            Action::ResetSync => Fault::SlowSync.stop(),
            Action::SlowDisk(..) => Fault::SlowDisk.start(),
            Action::ResetDisk => Fault::SlowDisk.stop(),
            Action::Pause(_) | Action::PauseWorkers(_) => Fault::Pause.start(),
            Action::Resume | Action::ResumeWorkers => Fault::Pause.stop(),
            Action::Skew(_) => Fault::Skew.start(),
            Action::ResetClock => Fault::Skew.stop(),
            Action::Shrink(_) => Fault::Shrink.start(),
            Action::DamageDisk(..) => Fault::DamageDisk.start(),
            Action::Upgrade(_) => Fault::Upgrade.start(),
            Action::Downgrade(_) => Fault::Upgrade.stop(),
            Action::Grow => Fault::Shrink.stop(),
            Action::StartClientFault(..) => Fault::Client.start(),
            Action::StopClientFault => Fault::Client.stop(),
            Action::Custom(_) => Fault::Custom.start(),
            Action::Reconfigure(change) => change.f(),
        }
    }

    /// The planned `:value`, as EDN.
    pub fn value(&self) -> String {
        match self {
            Action::StartPartition(cut, how) => format!("{{:cut {} :how {}}}", cut.edn(), how.edn()),
            Action::NarrowLinks(rate) => format!("{{:bytes-per-second {rate}}}"),
            Action::ArmPoint(point) => format!("{{:point :{}}}", point.name()),
            Action::Custom(step) => step.edn(),
            Action::Reconfigure(change) => change.edn(),
            Action::StartFollowers => ":followers".into(),
            Action::SlowSync(nodes, millis) | Action::SlowDisk(nodes, millis) => {
                format!("{{:nodes {} :ms {millis}}}", nodes.edn())
            }
            Action::Kill(who)
            | Action::PowerLoss(who)
            | Action::Pause(who)
            | Action::Upgrade(who)
            | Action::Downgrade(who) => list(who.iter().map(|w| w.edn())),
            Action::PauseWorkers(workers) => format!("{{:workers {}}}", list(workers.iter().map(usize::to_string))),
            Action::ResumeWorkers => "{:workers :all}".into(),
            Action::Skew(skews) => {
                format!("{{{}}}", joined(skews.iter().map(|(w, s)| format!("{} {}", w.edn(), s.edn()))))
            }
            Action::Shrink(who) => list([who.edn()].into_iter()),
            Action::DamageDisk(who, damage) => format!("{{:node {} :how {}}}", who.edn(), damage.edn()),
            Action::StartClientFault(who, fault) => format!("{{:node {} :how {}}}", who.edn(), fault.edn()),
            Action::StopPartition
            | Action::WidenLinks
            | Action::ReleasePoint
            | Action::Start
            | Action::Resume
            | Action::ResetClock
            | Action::ResetSync
            | Action::ResetDisk
            | Action::Grow
            | Action::StopClientFault => "nil".into(),
        }
    }
}

fn joined(items: impl Iterator<Item = String>) -> String {
    items.collect::<Vec<_>>().join(" ")
}

fn list(items: impl Iterator<Item = String>) -> String {
    format!("[{}]", joined(items))
}

fn names(nodes: &[usize]) -> String {
    list(nodes.iter().map(|&node| FaultTarget::Node(node).edn()))
}

impl FaultTarget {
    fn edn(self) -> String {
        match self {
            FaultTarget::Node(node) => format!("{:?}", node_name(node)),
            FaultTarget::Leader(otherwise) => format!("[:leader {:?}]", node_name(otherwise)),
            FaultTarget::Follower(node) => format!("[:follower {:?}]", node_name(node)),
        }
    }
}

impl CustomStep {
    fn edn(&self) -> String {
        let name = Value::from(self.name.as_deref());
        let nodes = list(self.nodes.iter().map(|node| node.edn()));
        let effects = list(self.effects.iter().map(|effect| format!(":{}", effect.name())));
        format!("{{:name {name} :round {} :ms {} :nodes {nodes} :effects {effects}}}", self.round, self.millis)
    }
}

impl Change {
    fn edn(self) -> String {
        match self {
            Change::Add { size, first } | Change::Remove { size, first } => {
                format!("{{:size {size} :first {}}}", first.edn())
            }
            Change::Wipe { first, start } => format!("{{:first {} :start :{}}}", first.edn(), start.name()),
            Change::Replace => "nil".into(),
        }
    }
}

impl SlowNodes {
    fn edn(self) -> String {
        match self {
            SlowNodes::All => ":all".into(),
            SlowNodes::Followers => ":followers".into(),
            SlowNodes::One(who) => who.edn(),
        }
    }
}

impl PartitionShape {
    /// The EDN form used in a history, which lists the cut links of a cluster of this size.
    pub fn recorded_edn(&self, how: LinkFault, nodes: usize) -> String {
        let shape = if matches!(self, PartitionShape::Halves(_)) { ":halves".into() } else { self.edn() };
        let links = list(self.links(nodes).into_iter().map(|(from, to)| names(&[from, to])));
        format!("{{:shape {shape} :how {} :cut {links}}}", how.edn())
    }

    /// The EDN form used in the schedule.
    pub fn edn(&self) -> String {
        match self {
            PartitionShape::Halves(nodes) => format!("[:halves {}]", names(nodes)),
            PartitionShape::Ring(nodes) => format!("[:ring {}]", names(nodes)),
            PartitionShape::Isolate(who) => format!("[:isolate {}]", who.edn()),
            PartitionShape::Deaf(who) => format!("[:deaf {}]", who.edn()),
            PartitionShape::Mute(who) => format!("[:mute {}]", who.edn()),
            PartitionShape::Bridge(who) => format!("[:bridge {}]", who.edn()),
        }
    }
}

impl LinkFault {
    /// The EDN form used in the schedule.
    pub fn edn(self) -> String {
        match self {
            LinkFault::Drop => ":drop".into(),
            LinkFault::Tear { after } => format!("[:tear {after}]"),
            LinkFault::Delay { millis } => format!("[:delay {millis}]"),
            LinkFault::Throttle { bytes_per_second } => format!("[:throttle {bytes_per_second}]"),
        }
    }
}

impl ClientFault {
    /// The EDN form used in the schedule.
    pub fn edn(self) -> String {
        match self {
            ClientFault::LoseAnswers => ":lose-answers".into(),
            ClientFault::DelayAnswers { millis } => format!("[:delay-answers {millis}]"),
            ClientFault::Duplicate => ":duplicate".into(),
            ClientFault::Hang => ":hang".into(),
        }
    }
}

impl Damage {
    /// The EDN form used in the schedule.
    pub fn edn(self) -> String {
        match self {
            Damage::Flip { at } => format!("[:flip {at}]"),
            Damage::Truncate { at } => format!("[:cut {at}]"),
            Damage::Copy { at } => format!("[:copy {at}]"),
            Damage::Restore { at } => format!("[:restore {at}]"),
        }
    }
}

impl Skew {
    /// The EDN form used in the schedule.
    pub fn edn(self) -> String {
        format!("{{:wall-ms {} :rate-ppm {}}}", self.wall_ms, self.rate_ppm)
    }
}
