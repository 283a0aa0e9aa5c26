//! Runs jobs on several threads, and delivers their results in the order of the jobs.

use std::collections::BTreeMap;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// How many jobs the fastest thread may be ahead of the slowest. Buffered results use memory.
const MAX_AHEAD: u64 = 20_000;

/// The consumer is woken once this many results are ready. With fewer results, it is woken after at most [`MAX_DELAY`].
const WAKE_THRESHOLD: usize = 64;
const MAX_DELAY: Duration = Duration::from_millis(20);

/// A thread doubles its batch size while a batch takes less time than this. Batches reduce lock contention on small files.
const BATCH_TIME: Duration = Duration::from_millis(2);
const MAX_BATCH: usize = 32;

struct Queue<R> {
    /// The job whose result comes next.
    next: u64,
    results: BTreeMap<u64, R>,
    /// The number of running threads.
    busy: usize,
    stop: bool,
}

impl<R> Queue<R> {
    fn should_wake(&self) -> bool {
        self.results.len() >= WAKE_THRESHOLD && self.results.contains_key(&self.next)
    }
}

/// Runs the jobs on `threads` threads, and calls `sink` on the current thread, in order. Stops at the sink's first error.
pub(crate) fn in_order<J, R: Send, S, E>(
    jobs: impl Iterator<Item = J> + Send,
    threads: usize,
    start: impl Fn() -> S + Sync,
    work: impl Fn(&mut S, J) -> R + Sync,
    mut sink: impl FnMut(R) -> Result<(), E>,
) -> Result<(), E> {
    let jobs = Mutex::new(jobs.zip(0u64..));
    let queue = Mutex::new(Queue { next: 0, results: BTreeMap::new(), busy: threads, stop: false });
    let has_results = Condvar::new();
    let has_space = Condvar::new();
    let worker = || {
        // Also records the exit of a thread that panics.
        let _guard = ExitGuard { queue: &queue, has_results: &has_results, has_space: &has_space };
        let mut state = start();
        let mut batch_size = 1;
        loop {
            let batch: Vec<(J, u64)> = lock(&jobs).by_ref().take(batch_size).collect();
            let Some(&(_, first)) = batch.first() else { return };
            let waits = |queue: &mut Queue<R>| !queue.stop && first >= queue.next + MAX_AHEAD;
            if has_space.wait_while(lock(&queue), waits).unwrap_or_else(PoisonError::into_inner).stop {
                return;
            }
            let started = Instant::now();
            let results: Vec<(u64, R)> =
                batch.into_iter().map(|(job, number)| (number, work(&mut state, job))).collect();
            batch_size =
                if started.elapsed() < BATCH_TIME { (batch_size * 2).min(MAX_BATCH) } else { (batch_size / 2).max(1) };
            let mut waiting = lock(&queue);
            waiting.results.extend(results);
            let due = waiting.should_wake();
            drop(waiting);
            if due {
                has_results.notify_one();
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(worker);
        }
        loop {
            let waits = |queue: &mut Queue<R>| queue.busy > 0 && !queue.should_wake();
            let (mut waiting, _) =
                has_results.wait_timeout_while(lock(&queue), MAX_DELAY, waits).unwrap_or_else(PoisonError::into_inner);
            let mut ready = Vec::new();
            while let Some(result) = {
                let next = waiting.next;
                waiting.results.remove(&next)
            } {
                ready.push(result);
                waiting.next += 1;
            }
            let ended = waiting.busy == 0;
            drop(waiting);
            if ready.is_empty() {
                if ended {
                    return Ok(());
                }
                continue;
            }
            has_space.notify_all();
            for result in ready {
                if let Err(error) = sink(result) {
                    lock(&queue).stop = true;
                    has_space.notify_all();
                    return Err(error);
                }
            }
        }
    })
}

/// Poisoning can be ignored, because the scope propagates a thread's panic.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

struct ExitGuard<'a, R> {
    queue: &'a Mutex<Queue<R>>,
    has_results: &'a Condvar,
    has_space: &'a Condvar,
}

impl<R> Drop for ExitGuard<'_, R> {
    fn drop(&mut self) {
        let mut queue = lock(self.queue);
        queue.busy -= 1;
        // The other threads must not wait for this thread's result.
        queue.stop |= std::thread::panicking();
        drop(queue);
        self.has_results.notify_one();
        self.has_space.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_arrive_in_order_and_an_error_stops_the_work() {
        for threads in [1, 2, 8] {
            let mut seen = Vec::new();
            let work = |_: &mut (), job: u64| {
                (0..job % 7 * 100).for_each(|turn| _ = std::hint::black_box(turn));
                job
            };
            let all: Result<(), ()> = in_order(
                0..50_000u64,
                threads,
                || (),
                work,
                |result| {
                    seen.push(result);
                    Ok(())
                },
            );
            assert!(all.is_ok() && seen.len() == 50_000 && seen.is_sorted());
            let stopped =
                in_order(0u64.., threads, || (), work, |result| if result == 100 { Err(result) } else { Ok(()) });
            assert_eq!(stopped, Err(100));
        }
    }
}
