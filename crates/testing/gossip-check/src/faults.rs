//! The table of faults. Each row has the nemesis ops that start and stop one fault, and the fault's effects.
//!
//! Checks, reports and pass criteria select faults by their effects, so a new row needs no change in them.

pub(crate) mod spans;

use crate::history::{Name, Op, Value, name};

/// The nemesis op that stops every fault.
pub const HEAL: &str = "heal";

/// The client op that sends one request of `:bytes` through the log, to fill narrow links.
pub const LARGE_WRITE: &str = "large-write";

/// An effect of a fault while it is active.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The node's process is gone until the stop op starts it.
    StopsNode,
    /// The node's process exists, but does not run.
    PausesNode,
    /// Both the start op and the stop op restart the node.
    RestartsNode,
    /// The node may be unreachable or unresponsive. Only a [custom](Fault::Custom) step has this effect.
    InterruptsNode,
    /// The node leaves the group, and the stop op adds it again.
    RemovesNode,
    /// From a successful start op until the stop op begins, the node is no member, so a majority needs fewer nodes.
    ShrinksCluster,
    /// Messages between nodes are lost or delayed.
    CutsLinks,
    /// The node loses some or all of its stored data.
    LosesData,
    /// A stored file is damaged. The node's removal is recorded as a fault of its own.
    CorruptsData,
    SkewsClocks,
    /// Each sync takes longer, by the start op's `:ms`.
    SlowsSyncs,
    /// Every link between nodes carries only the start op's `:bytes-per-second`.
    NarrowsLinks,
    /// One exchange waits at the start op's `:point`, so that the next fault hits it there.
    HoldsExchange,
    /// Messages between clients and a node are lost, delayed or duplicated.
    DisruptsClients,
    /// Scanners stop or lose their connections. The workload injects these faults, so no schedule contains them.
    DisruptsScanners,
}

impl Effect {
    /// The effects that keep a node from exchanging messages with its peers.
    pub const DISCONNECTING: [Effect; 3] = [Effect::StopsNode, Effect::PausesNode, Effect::CutsLinks];

    /// The effects that a [custom](Fault::Custom) step can declare. A nemesis in Clojure with other effects records
    /// the ops of the built-in fault that has them, and adds its `:name`.
    pub const DECLARABLE: [Effect; 2] = [Effect::RestartsNode, Effect::InterruptsNode];

    /// The keyword in `gossip-verify catalog`.
    pub fn name(self) -> &'static str {
        match self {
            Effect::StopsNode => "stops-node",
            Effect::PausesNode => "pauses-node",
            Effect::RestartsNode => "restarts-node",
            Effect::InterruptsNode => "interrupts-node",
            Effect::RemovesNode => "removes-node",
            Effect::ShrinksCluster => "shrinks-cluster",
            Effect::CutsLinks => "cuts-links",
            Effect::LosesData => "loses-data",
            Effect::CorruptsData => "corrupts-data",
            Effect::SkewsClocks => "skews-clocks",
            Effect::SlowsSyncs => "slows-syncs",
            Effect::NarrowsLinks => "narrows-links",
            Effect::HoldsExchange => "holds-exchange",
            Effect::DisruptsClients => "disrupts-clients",
            Effect::DisruptsScanners => "disrupts-scanners",
        }
    }
}

macro_rules! faults {
    ($($fault:ident: $name:literal, $start:literal, $stop:literal, [$($effect:ident),*];)*) => {
        /// A kind of fault.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Fault {
            $($fault,)*
        }

        impl Fault {
            pub const ALL: &[Fault] = &[$(Fault::$fault),*];

            pub const fn name(self) -> &'static str {
                match self { $(Fault::$fault => $name,)* }
            }

            /// The `:f` of the op that starts the fault.
            pub const fn start(self) -> &'static str {
                match self { $(Fault::$fault => $start,)* }
            }

            /// The `:f` of the op that stops the fault. Several faults may share it.
            pub const fn stop(self) -> &'static str {
                match self { $(Fault::$fault => $stop,)* }
            }

            pub const fn effects(self) -> &'static [Effect] {
                match self { $(Fault::$fault => &[$(Effect::$effect),*],)* }
            }
        }
    };
}

faults! {
    // The name, the start op, the stop op and the effects.
    Partition: "partition", "start-partition", "stop-partition", [CutsLinks];
    Kill: "kill", "kill", "start", [StopsNode];
    PowerLoss: "power-loss", "power-loss", "start", [StopsNode, LosesData];
    SlowSync: "slow-sync", "slow-sync", "reset-sync", [SlowsSyncs];
    SlowDisk: "slow-disk", "slow-disk", "reset-disk", [SlowsSyncs];
    NarrowLinks: "narrow-links", "narrow-links", "widen-links", [NarrowsLinks];
    Point: "fault-point", "arm-point", "release-point", [HoldsExchange];
    Pause: "pause", "pause", "resume", [PausesNode];
    Skew: "skew", "skew", "reset-clock", [SkewsClocks];
    Shrink: "shrink", "shrink", "grow", [StopsNode, RemovesNode, LosesData];
    DamageDisk: "damage-disk", "damage-disk", "grow", [StopsNode, RemovesNode, LosesData, CorruptsData];
    // Recorded before the load. Its value lists the nodes that are not members yet.
    FoundAlone: "found-alone", "found-alone", "add-node", [StopsNode, RemovesNode, ShrinksCluster];
    RemoveNode: "remove-node", "remove-node", "add-node", [StopsNode, RemovesNode, ShrinksCluster, LosesData];
    WipeNode: "wipe-node", "wipe-node", "replace-node", [StopsNode, RemovesNode, LosesData];
    Upgrade: "upgrade", "upgrade", "downgrade", [RestartsNode];
    Client: "client-fault", "start-client-fault", "stop-client-fault", [DisruptsClients];
    KillScanner: "kill-scanner", "kill-scanner", "start-scanner", [DisruptsScanners];
    PauseScanner: "pause-scanner", "pause-scanner", "resume-scanner", [DisruptsScanners];
    CutScanners: "cut-scanners", "cut-scanners", "mend-scanners", [DisruptsScanners, DisruptsClients];
    // A step that a Clojure nemesis executes.
    // Its value has its `:name`, `:nodes` and `:effects`, which end with the step.
    Custom: "custom", "custom", "heal", [];
}

impl Fault {
    /// The fault that an op with this `:f` starts.
    pub fn started_by(f: &str) -> Option<Fault> {
        Fault::ALL.iter().copied().find(|fault| fault.start() == f)
    }

    /// The built-in faults that a schedule can contain.
    pub fn scheduled() -> impl Iterator<Item = Fault> {
        Fault::ALL.iter().copied().filter(|fault| *fault != Fault::Custom && !fault.has(&[Effect::DisruptsScanners]))
    }

    /// Whether the fault has any of these effects.
    pub fn has(self, effects: &[Effect]) -> bool {
        self.effects().iter().any(|effect| effects.contains(effect))
    }
}

/// The times at which a node had a fault, in nanoseconds. The periods may overlap.
pub fn node_fault_periods(ops: &[Op]) -> Vec<std::ops::Range<i64>> {
    spans::spans(ops).iter().filter(|span| span.node.is_some()).map(|span| span.from..span.to).collect()
}

/// Whether an op with this `:f` starts a fault that has any of these effects.
pub fn starts(f: &str, effects: &[Effect]) -> bool {
    Fault::started_by(f).is_some_and(|fault| fault.has(effects))
}

/// Whether an op with this `:f` stops a fault that has any of these effects. [`HEAL`] is not included.
pub fn stops(f: &str, effects: &[Effect]) -> bool {
    Fault::ALL.iter().any(|fault| fault.stop() == f && fault.has(effects))
}

/// The stop op, for faults whose effect is only known when they stop.
pub(crate) fn confirming_stop(f: &str) -> Option<&'static str> {
    let counted =
        [Effect::CutsLinks, Effect::DisruptsClients, Effect::SlowsSyncs, Effect::NarrowsLinks, Effect::HoldsExchange];
    Fault::started_by(f).filter(|fault| fault.has(&counted)).map(Fault::stop)
}

pub(crate) fn is_custom(op: &Op) -> bool {
    op.f == Fault::Custom.start()
}

/// The name of the nemesis in Clojure that executed this op, if any.
pub(crate) fn custom_name(op: &Op) -> Option<&str> {
    op.ext.get("name").or(op.value.get("name"))?.name()
}

/// Whether this op is a custom step that declares any of these effects.
pub(crate) fn declares(op: &Op, effects: &[Effect]) -> bool {
    let declared = op.value.get("effects").and_then(Value::items).unwrap_or_default();
    is_custom(op) && effects.iter().any(|effect| declared.iter().any(|other| other.name() == Some(effect.name())))
}

/// The nodes that a nemesis op names, as `["n1" "n2"]` or as `{:node "n1"}`. A planned `[:leader "n1"]` names no node.
pub(crate) fn targets(op: &Op) -> Vec<Name<'_>> {
    let listed = op.value.items().unwrap_or_default().iter().chain(op.value.get("node"));
    listed.filter(|node| node.name().is_some()).map(name).collect()
}

/// How much longer each sync takes after this nemesis op, in nanoseconds. `None` unless the op slows syncs.
pub(crate) fn sync_delay(op: &Op) -> Option<i64> {
    let millis = op.value.get("ms").and_then(Value::as_i64).filter(|_| starts(&op.f, &[Effect::SlowsSyncs]))?;
    Some(millis.clamp(0, i32::MAX.into()) * 1_000_000)
}

/// Whether `op` is the second record of the step that `before` began.
///
/// Jepsen records each step twice, under one `:step`. In histories without steps the values are equal,
/// or the first targets `:leader` and the second contains the actual node.
pub(crate) fn completes(before: &Op, op: &Op) -> bool {
    let same_step = op.ext.get("step").is_some_and(|step| before.ext.get("step") == Some(step));
    before.f == op.f && (same_step || before.value == op.value || before.value.to_string().contains(":leader"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_op_starts_one_fault_and_never_also_stops_one() {
        for &fault in Fault::ALL {
            assert_eq!(Fault::started_by(fault.start()), Some(fault));
            assert_eq!(Fault::started_by(fault.stop()), None);
            assert_eq!(Fault::ALL.iter().filter(|other| other.name() == fault.name()).count(), 1);
        }
    }
}
