//! Decides which of a command's runs may use the machine at the same time.

use std::sync::Arc;

use futures::future::Either;
use gossip_testkit::schedule::Nemesis;
use tokio::sync::{RwLock, RwLockReadGuard, RwLockWriteGuard};

/// A run's shared or exclusive use of the machine, which ends when this is dropped.
type Reservation<'a> = Either<RwLockReadGuard<'a, ()>, RwLockWriteGuard<'a, ()>>;

#[derive(Clone, Debug, Default)]
pub(super) struct Machine(Arc<RwLock<()>>);

impl Machine {
    /// Waits until a run under this nemesis may start.
    pub(super) async fn reserve(&self, nemesis: Nemesis) -> Reservation<'_> {
        if nemesis.requires_stable_leader() {
            Either::Right(self.0.write().await)
        } else {
            Either::Left(self.0.read().await)
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn only_a_run_that_requires_a_stable_leader_excludes_others() {
        let can_overlap = async |first, second| {
            let machine = Machine::default();
            let _first = machine.reserve(first).await;
            machine.reserve(second).now_or_never().is_some()
        };

        assert!(can_overlap(Nemesis::None, Nemesis::Combined).await);
        assert!(!can_overlap(Nemesis::None, Nemesis::NarrowLinks).await);
        assert!(!can_overlap(Nemesis::NarrowLinks, Nemesis::None).await);
        assert!(!can_overlap(Nemesis::NarrowLinks, Nemesis::NarrowLinks).await);
    }
}
