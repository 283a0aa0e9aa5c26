//! What the nemesis will do, decided before the run: a list of (offset, action, nodes) drawn from the seed alone.
//!
//! One thing is left open on purpose: who leads at that moment. A step may aim [`Who::Leader`]; the history then names the
//! node that was hit, and the schedule names the node that is hit when no leader is known.

mod build;
mod edn;
mod infer;
mod overlap;
mod parse;
mod planner;

use std::borrow::Cow;

use sha2::{Digest, Sha256};

pub use build::Shape;
pub use edn::node_name;
pub use planner::Planner;

/// Every nemesis, with what it does. The names are the same at the local and the Jepsen tier.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Nemesis {
    /// Nothing: the control run.
    None,
    /// A random majority against the rest.
    PartitionRandomHalves,
    /// One node alone.
    PartitionRandomNode,
    /// Messages pass one way only between two sides, or one node sees two sides that do not see each other.
    PartitionAsymmetric,
    /// SIGKILL, later a restart on the same data.
    KillRandomNode,
    /// SIGSTOP for longer than a lease; holders of leases stall as well.
    PauseRandomNode,
    /// Wall clocks jump, monotonic rates are off by less than the drift margin.
    ClockSkew,
    /// Wall clocks jump, monotonic rates are off by more than the drift margin: beliefs may overlap, fences must hold.
    ClockSkewStrong,
    /// Nodes leave and come back.
    Membership,
    /// Answers are lost after the commit, requests arrive twice, links are slow or torn.
    FlakyLinks,
    /// Kills, pauses, partitions, membership changes, clock skew and client faults, each on its own schedule.
    Combined,
    /// SIGKILL, then a flipped bit or a cut file: the node must refuse its disk, and is replaced by an empty one.
    DamageDisk,
    /// One node, a majority or all nodes lose everything that they have not synced, often while syncs are slow.
    PowerLoss,
    /// Node after node goes from one build to another and back; at the end all go on to the new one.
    Upgrade,
    /// Several by turns.
    Turns(Set),
}

/// Some nemeses, by their places in the list of all.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Set(u16);

impl Nemesis {
    /// All that need nothing but one build.
    pub const ALL: [Nemesis; 13] = [
        Nemesis::None,
        Nemesis::PartitionRandomHalves,
        Nemesis::PartitionRandomNode,
        Nemesis::PartitionAsymmetric,
        Nemesis::KillRandomNode,
        Nemesis::PauseRandomNode,
        Nemesis::ClockSkew,
        Nemesis::ClockSkewStrong,
        Nemesis::Membership,
        Nemesis::FlakyLinks,
        Nemesis::Combined,
        Nemesis::DamageDisk,
        Nemesis::PowerLoss,
    ];

    /// Those that can have a turn beside others.
    fn single() -> impl Iterator<Item = Nemesis> {
        Nemesis::ALL.into_iter().chain([Nemesis::Upgrade])
    }

    /// Short names, as Jepsen's own suites have them.
    const SHORT: [(&str, Nemesis); 6] = [
        ("partition", Nemesis::PartitionRandomHalves),
        ("kill", Nemesis::KillRandomNode),
        ("pause", Nemesis::PauseRandomNode),
        ("clock", Nemesis::ClockSkew),
        ("member", Nemesis::Membership),
        ("disk", Nemesis::DamageDisk),
    ];

    /// As on the command line.
    pub fn name(self) -> Cow<'static, str> {
        let name = match self {
            Nemesis::None => "none",
            Nemesis::PartitionRandomHalves => "partition-random-halves",
            Nemesis::PartitionRandomNode => "partition-random-node",
            Nemesis::PartitionAsymmetric => "partition-asymmetric",
            Nemesis::KillRandomNode => "kill-random-node",
            Nemesis::PauseRandomNode => "pause-random-node",
            Nemesis::ClockSkew => "clock-skew",
            Nemesis::ClockSkewStrong => "clock-skew-strong",
            Nemesis::Membership => "membership",
            Nemesis::FlakyLinks => "flaky-links",
            Nemesis::Combined => "combined",
            Nemesis::DamageDisk => "damage-disk",
            Nemesis::PowerLoss => "power-loss",
            Nemesis::Upgrade => "upgrade",
            Nemesis::Turns(_) => {
                return self.parts().iter().map(|part| part.name()).collect::<Vec<_>>().join(",").into();
            }
        };
        name.into()
    }

    /// The nemesis of this name.
    pub fn named(name: &str) -> Option<Nemesis> {
        let short = Nemesis::SHORT.into_iter().find(|(short, _)| *short == name).map(|(_, nemesis)| nemesis);
        short.or_else(|| Nemesis::single().find(|n| n.name() == name))
    }

    /// Every name that [`Nemesis::named`] knows.
    pub fn names() -> Vec<Cow<'static, str>> {
        Nemesis::single().map(Nemesis::name).chain(Nemesis::SHORT.map(|(short, _)| short.into())).collect()
    }

    /// Several by turns, whatever their order; one where there is only one beside `none`.
    pub fn turns(parts: &[Nemesis]) -> Nemesis {
        let is_wanted = |n: &Nemesis| *n != Nemesis::None && parts.contains(n);
        let wanted = (0..).zip(Nemesis::single()).filter(|(_, n)| is_wanted(n));
        let several = Nemesis::Turns(Set(wanted.fold(0_u16, |set, (place, _)| set | 1 << place)));
        match several.parts()[..] {
            [] => Nemesis::None,
            [one] => one,
            _ => several,
        }
    }

    /// Those that it does by turns: itself, where it is one.
    pub fn parts(self) -> Vec<Nemesis> {
        let Nemesis::Turns(Set(places)) = self else { return vec![self] };
        (0..).zip(Nemesis::single()).filter(|(place, _)| places & (1 << place) != 0).map(|(_, part)| part).collect()
    }

    /// Whether it needs more than one node: a partition of one node, or a group that shrinks to none, means nothing.
    pub fn needs_peers(self) -> bool {
        use Nemesis as N;
        self.parts().into_iter().any(|part| {
            matches!(
                part,
                N::PartitionRandomHalves
                    | N::PartitionRandomNode
                    | N::PartitionAsymmetric
                    | N::Membership
                    | N::Combined
                    | N::DamageDisk
                    | N::Upgrade
            )
        })
    }

    /// Whether monotonic rates stay within the drift margin, so that holders' beliefs must not overlap.
    pub fn rates_are_sane(self) -> bool {
        !self.parts().contains(&Nemesis::ClockSkewStrong)
    }
}

/// A node to be hit. Nodes count from 0; node 0 is called `n1`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Who {
    /// This one.
    Node(usize),
    /// The current leader, or this node if there is none.
    Leader(usize),
}

/// Which links a partition cuts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cut {
    /// These nodes against all others.
    Halves(Vec<usize>),
    /// One node against all others.
    Isolate(Who),
    /// The node can send but not receive.
    Deaf(Who),
    /// The node can receive but not send.
    Mute(Who),
    /// The node sees both sides, which do not see each other.
    Bridge(Who),
}

/// What a cut link does to bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum How {
    /// They vanish; a connection that lost some is reset when the link heals.
    Drop,
    /// Like [`How::Drop`], after a connection was torn in the middle of a message.
    Tear {
        /// Bytes that still pass.
        after: u64,
    },
    /// They arrive late.
    Delay {
        /// By so much.
        millis: u64,
    },
    /// They arrive slowly.
    Throttle {
        /// At this rate.
        bytes_per_second: u64,
    },
}

/// What happens between clients and one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientFault {
    /// Requests arrive, answers vanish.
    LoseAnswers,
    /// Answers arrive late.
    DelayAnswers {
        /// By so much.
        millis: u64,
    },
    /// Each mutation is sent a second time, over another way and perhaps much later.
    Duplicate,
    /// Connections are accepted and never answered.
    Hang,
}

/// What becomes of the database's file while its node is down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Damage {
    /// One bit is another.
    Flip {
        /// At so many thousandths of what was written.
        at: u64,
    },
    /// The end is gone.
    Cut {
        /// From there on.
        at: u64,
    },
}

/// The nodes whose syncs become slow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SlowNodes {
    /// Every node.
    All,
    /// Every node but the current leader.
    Followers,
    /// A single node.
    One(Who),
}

/// A clock off from the truth.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Skew {
    /// The wall clock is ahead by so much.
    pub wall_ms: i64,
    /// The monotonic clock runs at this rate, in parts per million of the true one.
    pub rate_ppm: u32,
}

/// One thing that the nemesis does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Cuts peer links.
    StartPartition(Cut, How),
    /// All peer links pass again.
    StopPartition,
    /// SIGKILL.
    Kill(Vec<Who>),
    /// Starts every node that is down, on its data.
    Start,
    /// SIGKILL, and the loss of everything unsynced.
    PowerLoss(Vec<Who>),
    /// Like [`Action::Start`], but the node that led at the last power loss stays down.
    StartFollowers,
    /// Each sync of these nodes takes this many milliseconds longer.
    SlowSync(SlowNodes, u64),
    /// Syncs are fast again.
    ResetSync,
    /// SIGSTOP.
    Pause(Vec<Who>),
    /// SIGCONT to every paused node.
    Resume,
    /// These harness workers stop between deciding on a write and sending it.
    PauseWorkers(Vec<usize>),
    /// They go on.
    ResumeWorkers,
    /// These nodes' clocks go wrong.
    Skew(Vec<(Who, Skew)>),
    /// All clocks are right again.
    ResetClock,
    /// Removes a node from the group and wipes it.
    Shrink(Who),
    /// Stops these nodes one after the other and starts them on their data in the newer build.
    Upgrade(Vec<Who>),
    /// And back in the older one.
    Downgrade(Vec<Who>),
    /// Damages a node's disk while it is down. One that refuses it leaves the group, until [`Action::Grow`].
    DamageDisk(Who, Damage),
    /// Adds removed nodes again, empty.
    Grow,
    /// Spoils the way between clients and a node.
    StartClientFault(Who, ClientFault),
    /// Clients reach all nodes again.
    StopClientFault,
}

/// An action and when it is due.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// Milliseconds since the load began.
    pub at_ms: u64,
    /// What to do.
    pub action: Action,
}

/// The whole plan of one run's faults.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Schedule {
    /// In order of time.
    pub steps: Vec<Step>,
}

impl Action {
    /// Whether it begins a fault; else it ends some.
    pub fn begins(&self) -> bool {
        !matches!(
            self,
            Action::StopPartition
                | Action::Start
                | Action::StartFollowers
                | Action::ResetSync
                | Action::Resume
                | Action::ResumeWorkers
                | Action::ResetClock
                | Action::Grow
                | Action::Downgrade(_)
                | Action::StopClientFault
        )
    }

    /// Whether this action ends the fault that `begin` began.
    fn ends(&self, begin: &Action) -> bool {
        use Action as A;
        match (begin, self) {
            (A::Upgrade(upgraded), A::Downgrade(downgraded)) => upgraded == downgraded,
            (A::StartPartition(..), A::StopPartition)
            | (A::Kill(_) | A::PowerLoss(_), A::Start)
            | (A::SlowSync(..), A::ResetSync)
            | (A::Pause(_), A::Resume)
            | (A::PauseWorkers(_), A::ResumeWorkers)
            | (A::Skew(_), A::ResetClock)
            | (A::Shrink(_) | A::DamageDisk(..), A::Grow)
            | (A::StartClientFault(..), A::StopClientFault) => true,
            _ => false,
        }
    }
}

impl Schedule {
    /// How many faults it has.
    pub fn faults(&self) -> usize {
        self.steps.iter().filter(|step| step.action.begins()).count()
    }

    /// For each step that ends a fault, the index of the step that began it.
    pub fn beginnings(&self) -> Vec<Option<usize>> {
        let mut active: Vec<usize> = Vec::new();
        let mut beginnings = Vec::new();
        for (index, step) in self.steps.iter().enumerate() {
            let is_ended = |begin: &usize| step.action.ends(&self.steps[*begin].action);
            beginnings.push(active.iter().copied().rfind(is_ended));
            active.retain(|begin| !is_ended(begin));
            if step.action.begins() {
                active.push(index);
            }
        }
        beginnings
    }

    /// Whether any step's action matches.
    pub fn has(&self, matches: impl Fn(&Action) -> bool) -> bool {
        self.steps.iter().any(|step| matches(&step.action))
    }

    /// Whether the nodes must run on disks that can lose power.
    pub fn records_syncs(&self) -> bool {
        self.has(|action| matches!(action, Action::PowerLoss(_) | Action::SlowSync(..) | Action::ResetSync))
    }

    /// Keeps the faults of these numbers, counted from 0. Ends without a beginning change nothing.
    pub fn keep(&mut self, kept: &[usize]) {
        let mut number = 0..;
        self.steps.retain(|step| !step.action.begins() || number.next().is_some_and(|number| kept.contains(&number)));
    }

    /// A short hash over the schedule and over `intents`, the operations that the workload will try: two runs with the same
    /// digest did the same faults at the same offsets and meant to do the same operations.
    pub fn digest(&self, intents: &str) -> String {
        let hash = Sha256::new().chain_update(self.to_edn()).chain_update(intents).finalize();
        hash[..8].iter().map(|b| format!("{b:02x}")).collect()
    }
}
