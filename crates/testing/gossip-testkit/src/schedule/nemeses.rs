//! The table of nemeses. The pass criteria and the help texts of local and Jepsen runs derive from it.
//! `docker/check-names` reads the names from this file.

use std::borrow::Cow;

use gossip_check::faults::Fault;

use super::reconfigure;

/// The smallest cluster with a ring partition. On three nodes, a ring cuts no link.
pub const RING_NODES: usize = 5;

/// A sequence of faults that must not overlap each other.
/// Tracks are planned in this order, because membership changes depend on the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Track {
    Links,
    Kills,
    Pauses,
    Clocks,
    Clients,
    Disks,
    Custom,
    Members,
}

/// The definition of one nemesis.
#[derive(Clone, Copy, Debug)]
pub struct Row {
    /// The name used on the command line.
    pub name: &'static str,
    /// The name that Jepsen's own suites use.
    pub short: Option<&'static str>,
    /// One line for the help.
    pub description: &'static str,
    /// From each of these lists, one nemesis op must take effect. Otherwise the verdict is unknown.
    pub must_take_effect: &'static [&'static [&'static str]],
    /// The smallest cluster.
    pub min_nodes: usize,
    /// Whether the nodes must start on an older build.
    pub needs_old_bin: bool,
    /// Whether only the Jepsen tier can run it.
    pub needs_jepsen: bool,
    /// The track on which its faults are planned if they overlap with others.
    pub(super) track: Option<Track>,
}

const DEFAULT: Row = Row {
    name: "",
    short: None,
    description: "",
    must_take_effect: &[],
    min_nodes: 1,
    needs_old_bin: false,
    needs_jepsen: false,
    track: None,
};

const PARTITION: Row =
    Row { must_take_effect: &[&[Fault::Partition.start()]], min_nodes: 3, track: Some(Track::Links), ..DEFAULT };

const SKEW: Row = Row { must_take_effect: &[&[Fault::Skew.start()]], track: Some(Track::Clocks), ..DEFAULT };

macro_rules! nemeses {
    ($($nemesis:ident: $row:expr,)*) => {
        /// The fault injectors (nemeses). They have the same names in local and Jepsen runs.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Nemesis {
            $(#[doc = "See its [`Row`]."] $nemesis,)*
            /// Several nemeses that alternate.
            Turns(Set),
        }

        /// Every nemesis that is not a list.
        pub const TABLE: &[(Nemesis, Row)] = &[$((Nemesis::$nemesis, $row)),*];
    };
}

// A list of nemeses is named and planned in this order, so stored seeds depend on it. A new row can go anywhere.
nemeses! {
    None: Row { name: "none", description: "No faults: the control run.", ..DEFAULT },
    PartitionRandomHalves: Row {
        name: "partition-random-halves",
        short: Some("partition"),
        description: "Separates a random majority from the other nodes.",
        ..PARTITION
    },
    PartitionRandomNode: Row {
        name: "partition-random-node",
        description: "Separates one node from all others.",
        ..PARTITION
    },
    PartitionAsymmetric: Row {
        name: "partition-asymmetric",
        description: "Lets one node only send or only receive, or makes it the only link between two sides.",
        ..PARTITION
    },
    PartitionRing: Row {
        name: "partition-ring",
        description: "Arranges five nodes in a ring, in which each reaches only its two neighbours.",
        min_nodes: RING_NODES,
        ..PARTITION
    },
    KillRandomNode: Row {
        name: "kill-random-node",
        short: Some("kill"),
        description: "Kills one, several or all nodes with SIGKILL, and restarts them on the same data.",
        must_take_effect: &[&[Fault::Kill.start()]],
        track: Some(Track::Kills),
        ..DEFAULT
    },
    PauseRandomNode: Row {
        name: "pause-random-node",
        short: Some("pause"),
        description: "Pauses a node with SIGSTOP for longer than a lease. Also pauses workers that hold leases.",
        must_take_effect: &[&[Fault::Pause.start()]],
        track: Some(Track::Pauses),
        ..DEFAULT
    },
    ClockSkew: Row {
        name: "clock-skew",
        short: Some("clock"),
        description: "Makes wall clocks jump, and changes clock rates by less than the drift margin.",
        ..SKEW
    },
    ClockSkewStrong: Row {
        name: "clock-skew-strong",
        description: "Like clock-skew, with rates beyond the drift margin. Leases may overlap, but fencing must work.",
        ..SKEW
    },
    Membership: Row {
        name: "membership",
        short: Some("member"),
        description: "Removes a node from the cluster, and adds it again without its data.",
        must_take_effect: &[&[Fault::Shrink.start()], &[Fault::Shrink.stop()]],
        min_nodes: 3,
        track: Some(Track::Members),
        ..DEFAULT
    },
    FlakyLinks: Row {
        name: "flaky-links",
        description: "Drops or delays responses, sends requests twice, and slows the links between nodes.",
        must_take_effect: &[&[Fault::Client.start(), Fault::Partition.start()]],
        track: Some(Track::Links),
        ..DEFAULT
    },
    Combined: Row {
        name: "combined",
        description: "Overlaps kills, pauses, partitions, membership changes, clock skew, client faults and slow disks.",
        must_take_effect: &[&[
            Fault::Kill.start(),
            Fault::Pause.start(),
            Fault::Partition.start(),
            Fault::Shrink.start(),
            Fault::Skew.start(),
            Fault::Client.start(),
            Fault::SlowDisk.start(),
        ]],
        min_nodes: 3,
        ..DEFAULT
    },
    DamageDisk: Row {
        name: "damage-disk",
        short: Some("disk"),
        description: "Kills a node, and corrupts, truncates or partly reverts a file. The node must detect that, and is replaced.",
        must_take_effect: &[&[Fault::DamageDisk.start()], &[Fault::DamageDisk.stop()]],
        min_nodes: 3,
        track: Some(Track::Members),
        ..DEFAULT
    },
    PowerLoss: Row {
        name: "power-loss",
        description: "Kills one node, a majority or all nodes, and discards the writes that they have not synced.",
        must_take_effect: &[&[Fault::PowerLoss.start()]],
        track: Some(Track::Kills),
        ..DEFAULT
    },
    Upgrade: Row {
        name: "upgrade",
        description: "Upgrades nodes from an older build and rolls them back, one by one. Upgrades all at the end.",
        must_take_effect: &[&[Fault::Upgrade.start()], &[Fault::Upgrade.stop()]],
        min_nodes: 3,
        needs_old_bin: true,
        track: Some(Track::Members),
        ..DEFAULT
    },
    Custom: Row {
        name: "custom",
        description: "Stands for the nemeses that are written in Clojure.",
        // The suite requires an effect of each of its nemeses, whose ops only it knows.
        must_take_effect: &[],
        track: Some(Track::Custom),
        ..DEFAULT
    },
    FaultPoints: Row {
        name: "fault-points",
        description: "Kills, pauses or cuts off a node inside an exchange: before a response, or in a snapshot transfer.",
        must_take_effect: &[&[Fault::Point.start()]],
        min_nodes: 3,
        ..DEFAULT
    },
    Reconfigure: Row {
        name: "reconfigure",
        description: "Founds the cluster with one node. Then adds, removes, wipes and replaces nodes, as an operator would.",
        must_take_effect: &[
            &[Fault::RemoveNode.start()],
            &[Fault::RemoveNode.stop()],
            &[Fault::WipeNode.start()],
            &[Fault::WipeNode.stop()],
        ],
        min_nodes: reconfigure::MIN_NODES,
        needs_jepsen: true,
        ..DEFAULT
    },
    // These are last, because their faults may take the rest of a short run.
    NarrowLinks: Row {
        name: "narrow-links",
        description: "Limits all links between nodes to 2 to 8 Mbit/s, and adds requests that take seconds to cross them.",
        must_take_effect: &[&[Fault::NarrowLinks.start()]],
        min_nodes: 3,
        track: Some(Track::Links),
        ..DEFAULT
    },
    SlowDisk: Row {
        name: "slow-disk",
        description: "Delays each sync by 50 ms to 2 s: on the leader, on all nodes, or on a follower.",
        must_take_effect: &[&[Fault::SlowDisk.start()]],
        track: Some(Track::Disks),
        ..DEFAULT
    },
}

/// A set of nemeses, with one bit for each row of [`TABLE`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Set(u64);

const _: () = assert!(TABLE.len() <= u64::BITS as usize, "a set needs one bit for each nemesis");

impl Nemesis {
    /// The rows that can be named on the command line.
    pub fn built_in() -> impl Iterator<Item = &'static (Nemesis, Row)> {
        TABLE.iter().filter(|(nemesis, _)| *nemesis != Nemesis::Custom)
    }

    /// The nemeses of the test matrix: all that both tiers can run without a second, older build.
    pub fn matrix() -> impl Iterator<Item = Nemesis> {
        Self::built_in().filter(|(_, row)| !row.needs_old_bin && !row.needs_jepsen).map(|(nemesis, _)| *nemesis)
    }

    fn entries(self) -> impl Iterator<Item = &'static (Nemesis, Row)> {
        let contains = move |place: usize, nemesis: Nemesis| match self {
            Nemesis::Turns(Set(places)) => places & (1 << place) != 0,
            _ => nemesis == self,
        };
        TABLE.iter().enumerate().filter(move |(place, entry)| contains(*place, entry.0)).map(|(_, entry)| entry)
    }

    /// The nemeses that this one alternates between, or only itself.
    pub fn parts(self) -> Vec<Nemesis> {
        self.entries().map(|(nemesis, _)| *nemesis).collect()
    }

    /// The row of each part.
    pub fn rows(self) -> impl Iterator<Item = &'static Row> {
        self.entries().map(|(_, row)| row)
    }

    /// The name used on the command line.
    pub fn name(self) -> Cow<'static, str> {
        self.rows().map(|row| row.name).collect::<Vec<_>>().join(",").into()
    }

    /// The nemesis with this name or short name.
    pub fn named(name: &str) -> Option<Nemesis> {
        TABLE.iter().find(|(_, row)| row.name == name || row.short == Some(name)).map(|(nemesis, _)| *nemesis)
    }

    /// The names and short names of the built-in nemeses.
    pub fn names() -> impl Iterator<Item = &'static str> {
        Self::built_in().map(|(_, row)| row.name).chain(TABLE.iter().filter_map(|(_, row)| row.short))
    }

    /// Combines nemeses that alternate, in any order. `none` is ignored, and a single nemesis is returned as it is.
    pub fn turns(parts: &[Nemesis]) -> Nemesis {
        let wanted = TABLE.iter().enumerate().filter(|(_, (n, _))| *n != Nemesis::None && parts.contains(n));
        let several = Nemesis::Turns(Set(wanted.fold(0, |set, (place, _)| set | 1 << place)));
        match several.parts()[..] {
            [] => Nemesis::None,
            [one] => one,
            _ => several,
        }
    }

    /// The other nemeses of a list that includes `reconfigure`.
    pub(super) fn beside_reconfigure(self) -> Option<Nemesis> {
        let mut parts = self.parts();
        parts.remove(parts.iter().position(|part| *part == Nemesis::Reconfigure)?);
        Some(Nemesis::turns(&parts))
    }

    /// A nemesis that cannot be in this list, because it relies on the members that `reconfigure` changes.
    pub fn conflict_with_reconfigure(self) -> Option<Nemesis> {
        let needs_fixed_members = |(part, row): &&(Nemesis, Row)| {
            row.track == Some(Track::Members)
                || [Nemesis::Combined, Nemesis::FaultPoints, Nemesis::Custom].contains(part)
        };
        self.beside_reconfigure()?.entries().find(needs_fixed_members).map(|(part, _)| *part)
    }

    /// The smallest cluster on which every part can run.
    pub fn min_nodes(self) -> usize {
        self.rows().map(|row| row.min_nodes).max().unwrap_or(1)
    }

    /// The size of the cluster if the user specifies none.
    pub fn default_nodes(self) -> usize {
        self.min_nodes().max(3)
    }

    /// Whether a run must show that the leader stays (A5). Beside other faults, the cluster may never settle.
    ///
    /// Such a run needs the machine to itself. A large write takes the leader tens of milliseconds of CPU time, and
    /// beside other runs that can last longer than the election timeout.
    pub fn requires_stable_leader(self) -> bool {
        self == Nemesis::NarrowLinks
    }

    /// Whether monotonic rates stay within the drift margin,
    /// so that two holders must never rely on their leases at once.
    pub fn rates_are_sane(self) -> bool {
        !self.parts().contains(&Nemesis::ClockSkewStrong)
    }
}
