//! The workload catalogue.

mod asymmetric_partition;
mod checkpoint_fence;
mod concurrent_acquisition;
mod crash_recovery;
mod full_lifecycle;
mod full_partition;
mod gossip_convergence;
mod job_with_failures;
mod lease_exclusivity;
mod lock;
mod process_pause;
mod rebalance;
mod scan_exactly_once;
mod session;
mod shard_acquisition;
mod split_correctness;

pub use session::{Extra, Finish, Mix, Session};

use gossip_check::guarantees::Invariant;

use crate::schedule::Nemesis;

/// A workload. The header of its file describes its operations and violations.
#[derive(Clone, Copy, Debug)]
struct Workload {
    /// The name used on the command line.
    name: &'static str,
    /// One line for the help.
    description: &'static str,
    /// The nemesis that runs when none is specified.
    nemesis: Nemesis,
    /// The minimum number of workers.
    least_workers: usize,
    /// The checks that must make at least one comparison, in addition to the checks required for every workload.
    required: &'static [Invariant],
    /// Whether a lease must expire.
    leases_run_out: bool,
    /// Whether a second cluster is restored from a backup at the end.
    restores: bool,
    /// The workload's longest lease duration. Faults are planned to last longer than that.
    lease_ms: u64,
    mix: Mix,
}

impl Workload {
    const USUAL: Workload = Workload {
        name: "",
        description: "",
        nemesis: Nemesis::None,
        least_workers: 2,
        required: &[],
        leases_run_out: false,
        restores: false,
        lease_ms: 2_000,
        mix: Mix::EMPTY,
    };
}

/// To add a workload, write its file, and list it here and in the module declarations.
macro_rules! workloads {
    ($($kind:ident: $file:ident,)*) => {
        /// Every workload.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Kind {
            $(#[doc = concat!("See `", stringify!($file), ".rs`.")] $kind,)*
        }

        impl Kind {
            /// All workloads.
            pub const ALL: &[Kind] = &[$(Kind::$kind),*];

            fn workload(self) -> &'static Workload {
                match self { $(Kind::$kind => &$file::WORKLOAD,)* }
            }
        }
    };
}

workloads! {
    ShardAcquisition: shard_acquisition,
    LeaseExclusivity: lease_exclusivity,
    CheckpointFence: checkpoint_fence,
    SplitCorrectness: split_correctness,
    ConcurrentAcquisition: concurrent_acquisition,
    CrashRecovery: crash_recovery,
    FullPartition: full_partition,
    AsymmetricPartition: asymmetric_partition,
    ProcessPause: process_pause,
    GossipConvergence: gossip_convergence,
    FullLifecycle: full_lifecycle,
    ScanExactlyOnce: scan_exactly_once,
    JobWithFailures: job_with_failures,
    Lock: lock,
    Rebalance: rebalance,
}

impl Kind {
    /// The name used on the command line.
    pub fn name(self) -> &'static str {
        self.workload().name
    }

    /// One line for the help.
    pub fn description(self) -> &'static str {
        self.workload().description
    }

    /// The workload with this name.
    pub fn named(name: &str) -> Option<Kind> {
        Kind::ALL.iter().copied().find(|kind| kind.name() == name)
    }

    /// The nemesis that runs when none is specified.
    pub fn default_nemesis(self) -> Nemesis {
        self.workload().nemesis
    }

    /// The minimum number of workers.
    pub fn min_concurrency(self) -> usize {
        self.workload().least_workers
    }

    /// The distribution of the workload's sessions.
    pub fn mix(self) -> Mix {
        self.workload().mix
    }

    /// The checks that must make at least one comparison. Otherwise the verdict is unknown.
    pub fn required(self) -> Vec<Invariant> {
        use Invariant as I;
        [&[I::S1, I::S2, I::S3, I::S4, I::S6, I::S7, I::S8][..], self.workload().required].concat()
    }

    /// Whether the workload runs real `gossipctl` processes.
    pub fn uses_gossipctl(self) -> bool {
        matches!(self, Kind::JobWithFailures | Kind::Lock | Kind::Rebalance)
    }

    /// Whether the verdict is unknown unless a lease expires.
    pub fn lets_leases_run_out(self) -> bool {
        self.workload().leases_run_out
    }

    /// Whether a second cluster is restored from a backup at the end.
    pub fn restores(self) -> bool {
        self.workload().restores
    }

    /// The workload's longest lease duration. Faults are planned to last longer than that.
    pub fn lease_ms(self) -> u64 {
        self.workload().lease_ms
    }
}
