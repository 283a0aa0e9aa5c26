//! Spreads work over several clusters of containers, because a run mostly waits.

use std::sync::{Mutex, PoisonError};
use std::thread;

use anyhow::{Result, ensure};

use super::Runner;
use crate::process;
use crate::settings::{BadInput, number};

/// The limit of `docker/compose`.
const MAX_CLUSTERS: u64 = 9;

/// A runner for each cluster. A cluster starts with its first run.
#[derive(Debug)]
pub(crate) struct Clusters(Vec<Runner>);

impl Clusters {
    pub(crate) fn from_environment() -> Result<Clusters> {
        let processors = thread::available_parallelism().map_or(1, |count| count.get() as u64);
        let count = number("JEPSEN_CLUSTERS", processors.min(4))?;
        ensure!(count <= MAX_CLUSTERS, BadInput(format!("JEPSEN_CLUSTERS={count}: must be at most {MAX_CLUSTERS}")));
        (1..=count).map(Runner::from_environment).collect::<Result<_>>().map(Clusters)
    }

    /// Calls `work` for each item on the next free cluster, and `finish` with the result before that cluster continues.
    /// After a signal, or an error of `finish`, the remaining items are not started.
    pub(crate) fn run<T: Send, R>(
        &mut self,
        items: Vec<T>,
        work: impl Fn(&mut Runner, T) -> R + Sync,
        finish: impl FnMut(R) -> Result<()> + Send,
    ) -> Result<()> {
        let queue = Mutex::new(Queue { items: items.into_iter(), finish, status: Ok(()) });
        let lock = || queue.lock().unwrap_or_else(PoisonError::into_inner);
        let next = || lock().next();
        thread::scope(|scope| {
            for runner in &mut self.0 {
                scope.spawn(|| {
                    while let Some(item) = next() {
                        let result = work(runner, item);
                        lock().finish(result);
                    }
                });
            }
        });
        queue.into_inner().unwrap_or_else(PoisonError::into_inner).status
    }
}

/// The state that the clusters' threads share.
struct Queue<T, F> {
    items: std::vec::IntoIter<T>,
    finish: F,
    /// The first error of `finish`.
    status: Result<()>,
}

impl<T, F> Queue<T, F> {
    fn next(&mut self) -> Option<T> {
        self.items.next().filter(|_| self.status.is_ok() && !process::is_interrupted())
    }

    fn finish<R>(&mut self, result: R)
    where
        F: FnMut(R) -> Result<()>,
    {
        let status = (self.finish)(result);
        if self.status.is_ok() {
            self.status = status;
        }
    }
}
