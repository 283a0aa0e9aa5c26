//! The simulated machines, and which of them is running. Each has a tokio runtime of its own.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::IpAddr;

use gossip_testkit::schedule::node_name;
use tokio::runtime::{Handle, Id};
use tokio::time::Instant;

pub(crate) const WORKERS: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Host {
    Node(usize),
    Worker(usize),
    /// It runs the nemesis, and the load that does not use leases.
    Operator,
}

thread_local! {
    /// Each host's runtime, and the start of the run on that runtime's clock.
    static RUNTIMES: RefCell<BTreeMap<Host, (Id, Instant)>> = RefCell::default();
}

impl Host {
    pub(crate) fn clients() -> impl Iterator<Item = Host> {
        (0..WORKERS).map(Host::Worker).chain([Host::Operator])
    }

    pub(crate) fn name(self) -> String {
        match self {
            Host::Node(node) => node_name(node),
            Host::Worker(worker) => format!("w{worker}"),
            Host::Operator => "operator".into(),
        }
    }

    pub(super) fn at(address: IpAddr) -> Host {
        let mut all = Host::clients().chain((0..).map(Host::Node));
        all.find(|host| turmoil::lookup(host.name()) == address).expect("each address belongs to a host")
    }

    /// Records that the current runtime is this host's.
    pub(crate) fn boot(self) {
        let start = Instant::now() - turmoil::sim_elapsed().expect("a host is running");
        RUNTIMES.with_borrow_mut(|runtimes| runtimes.insert(self, (Handle::current().id(), start)));
    }
}

/// The running host, and the start of the run on its clock. `None` between two steps of the simulation.
pub(crate) fn current() -> Option<(Host, Instant)> {
    let running = Handle::try_current().ok()?.id();
    RUNTIMES.with(|runtimes| {
        // The allocator may read the clock while a host is being added.
        let runtimes = runtimes.try_borrow().ok()?;
        runtimes.iter().find_map(|(host, (runtime, start))| (*runtime == running).then_some((*host, *start)))
    })
}

pub(super) fn current_node() -> Option<usize> {
    match current()? {
        (Host::Node(node), _) => Some(node),
        _ => None,
    }
}
