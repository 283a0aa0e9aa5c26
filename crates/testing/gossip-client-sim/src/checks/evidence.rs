//! The input of the checks, and the bounds that they share.

use gossip_check::bounds::{self, Bound};
use gossip_core::coordination::answer::Grant;
use gossip_core::coordination::{Answer, Op};
use gossip_testkit::contract;

use crate::record::{Event, Hold, Record};
use crate::world::findings::{Checked, Finding};
use crate::world::log::{Entry, Log};
use crate::world::rules::Excuse;
use crate::world::time::{Millis, millis};
use crate::world::timeline::Step;

#[derive(Clone)]
pub(crate) struct Evidence {
    pub(crate) record: Record,
    /// The holds in the clusters that this one has replaced.
    pub(crate) earlier_holds: Vec<Hold>,
    pub(crate) log: Log,
    pub(crate) timeline: Vec<Step>,
    pub(crate) fence_floor: u64,
    pub(crate) end: Millis,
    /// Whether all phases ran. Otherwise the record lacks the holds and watches that were in progress.
    pub(crate) is_complete: bool,
}

impl Evidence {
    /// The log without the entries of the contract load, which checks them itself.
    pub(super) fn own_entries(&self) -> impl Iterator<Item = &Entry> {
        self.log.entries.values().filter(|entry| !entry.command.tenant.as_str().starts_with(contract::TENANTS))
    }

    /// The entries that granted a lease, in order.
    pub(super) fn grants(&self) -> impl Iterator<Item = (&Entry, &Grant)> {
        self.own_entries().filter_map(|entry| match &entry.outcome {
            Ok(Answer::Granted(grant)) if entry.took_effect => Some((entry, grant as &Grant)),
            _ => None,
        })
    }

    pub(super) fn cancelled_at(&self, run: &str) -> Option<Millis> {
        let cancels = |entry: &&Entry| matches!(entry.command.op, Op::CancelRun { .. }) && entry.took_effect;
        self.own_entries().filter(cancels).find(|entry| entry.command.run.as_str() == run).map(|entry| entry.at)
    }
}

/// The bound of A1 without faults. While the cluster serves, a client notices any change within this time.
pub(super) fn write_bound() -> Millis {
    millis(Bound::Write.base())
}

/// The time for one attempt that times out, and one that succeeds.
pub(super) fn two_attempts() -> Millis {
    millis(bounds::Excuse::SilentNode.length()) + Excuse::RoundTrips.amount()
}

/// Checks each item, and adds the first one that fails to its finding.
pub(super) fn for_each<T: Event>(items: &[T], mut check: impl FnMut(&T) -> Checked) -> Checked {
    items.iter().try_for_each(|item| {
        let describe = |finding: Finding| Finding { message: format!("{}: {item:?}", finding.message), ..finding };
        check(item).map_err(|finding| describe(finding).at(item.start(), item.host()))
    })
}
