//! Spreads work over several threads.

use std::sync::{Mutex, PoisonError};
use std::thread;

use anyhow::Result;

use crate::process;

/// Whether the remaining items are started. Those that are running always finish.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Next {
    Continue,
    Stop,
}

/// Calls `work` for each item on the next free worker, and `finish` with the result before that worker continues.
/// After a signal, or an error of `finish`, the remaining items are not started.
fn run<W: Send, T: Send, R>(
    workers: &mut [W],
    items: Vec<T>,
    work: impl Fn(&mut W, T) -> R + Sync,
    finish: impl FnMut(R) -> Result<Next> + Send,
) -> Result<()> {
    let threads = items.len();
    let queue = Mutex::new(Queue { items: items.into_iter(), finish, error: None });
    let lock = || queue.lock().unwrap_or_else(PoisonError::into_inner);
    let next = || lock().items.next().filter(|_| !process::is_interrupted());

    thread::scope(|scope| {
        for worker in workers.iter_mut().take(threads) {
            scope.spawn(|| {
                while let Some(item) = next() {
                    let result = work(worker, item);
                    lock().finish(result);
                }
            });
        }
    });
    queue.into_inner().unwrap_or_else(PoisonError::into_inner).error.map_or(Ok(()), Err)
}

/// Like [`run`], but the items that `runs_alone` selects come last, one at a time.
pub(crate) fn run_some_alone<W: Send, T: Send, R>(
    workers: &mut [W],
    items: Vec<T>,
    runs_alone: impl Fn(&T) -> bool,
    work: impl Fn(&mut W, T) -> R + Sync,
    mut finish: impl FnMut(R) -> Result<Next> + Send,
) -> Result<()> {
    let (mut alone, concurrent): (Vec<T>, Vec<T>) = items.into_iter().partition(runs_alone);

    run(workers, concurrent, &work, |result| {
        let next = finish(result)?;
        if matches!(next, Next::Stop) {
            alone.clear();
        }
        Ok(next)
    })?;
    run(&mut workers[..1], alone, work, finish)
}

/// The state that the threads share.
struct Queue<T, F> {
    items: std::vec::IntoIter<T>,
    finish: F,
    /// The first error of `finish`.
    error: Option<anyhow::Error>,
}

impl<T, F> Queue<T, F> {
    fn finish<R>(&mut self, result: R)
    where
        F: FnMut(R) -> Result<Next>,
    {
        let next = (self.finish)(result);
        if !matches!(next, Ok(Next::Continue)) {
            self.items = Vec::new().into_iter();
        }
        if self.error.is_none() {
            self.error = next.err();
        }
    }
}
