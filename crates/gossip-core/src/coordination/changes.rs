//! The runs that changed most recently, so that a node can wake only their watchers. This list is not replicated.

use std::collections::VecDeque;

use super::ids::{RunId, TenantId};

/// More than a node usually applies between two calls of [`Changes::since`].
const KEPT: usize = 4_096;

/// The latest changes of a state.
#[derive(Clone, Debug, Default)]
pub struct Changes {
    count: u64,
    /// Oldest first.
    latest: VecDeque<(TenantId, RunId)>,
}

impl Changes {
    /// The number of changes so far.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// The run of each change after the first `count`. `None` if any run may have changed.
    pub fn since(&self, count: u64) -> Option<impl Iterator<Item = &(TenantId, RunId)>> {
        let new = usize::try_from(self.count.checked_sub(count)?).ok()?;
        Some(self.latest.range(self.latest.len().checked_sub(new)?..))
    }

    pub(super) fn record(&mut self, tenant: &TenantId, run: &RunId) {
        if self.latest.len() == KEPT {
            self.latest.pop_front();
        }
        self.latest.push_back((tenant.clone(), run.clone()));
        self.count += 1;
    }

    /// The changes after a snapshot has replaced the state.
    pub(super) fn after_snapshot(&self) -> Changes {
        Changes { count: self.count + 1, latest: VecDeque::new() }
    }
}
