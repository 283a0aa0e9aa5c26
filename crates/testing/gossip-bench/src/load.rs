//! The load generator: every worker runs lease cycles until the time is up; each step is one operation.

use std::future::Future;
use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::Result;
use hdrhistogram::Histogram;
use tokio::task::JoinSet;

/// The number of checkpoints in one cycle.
pub(crate) const CHECKPOINTS: u64 = 8;

/// One operation of a cycle.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Step {
    /// Take the lease.
    Acquire,
    /// Write the nth checkpoint.
    Checkpoint(u64),
    /// Release the lease.
    Release,
}

/// A worker that can run the steps against some service.
pub(crate) trait Cycle: Send + 'static {
    /// Runs one step and returns when the service has acknowledged it as durable.
    fn step(&mut self, step: Step) -> impl Future<Output = Result<()>> + Send;
}

/// The results of one measurement.
#[derive(Debug)]
pub(crate) struct Figures {
    /// Operations in the measured time.
    pub(crate) operations: u64,
    /// The measured time.
    pub(crate) elapsed: Duration,
    /// Latencies in microseconds.
    pub(crate) latency: Histogram<u64>,
}

impl Figures {
    pub(crate) fn per_second(&self) -> f64 {
        self.operations as f64 / self.elapsed.as_secs_f64()
    }

    /// The latency at `quantile`, in milliseconds.
    pub(crate) fn quantile(&self, quantile: f64) -> f64 {
        self.latency.value_at_quantile(quantile) as f64 / 1000.0
    }
}

/// Runs cycles on every worker for `warm_up`, which is not measured, and then for `measured`.
pub(crate) async fn run<C: Cycle>(workers: Vec<C>, warm_up: Duration, measured: Duration) -> Result<Figures> {
    let start = Instant::now() + warm_up;
    let end = start + measured;
    let mut tasks = JoinSet::new();
    for worker in workers {
        tasks.spawn(cycles(worker, start, end));
    }
    let mut latency = Histogram::new_with_bounds(1, 60_000_000, 3)?;
    while let Some(done) = tasks.join_next().await {
        latency.add(done??)?;
    }
    Ok(Figures { operations: latency.len(), elapsed: measured, latency })
}

/// The steps of a worker's cycle with this number.
pub(crate) fn steps(cycle: u64) -> impl Iterator<Item = Step> {
    let checkpoints = (cycle * CHECKPOINTS..(cycle + 1) * CHECKPOINTS).map(Step::Checkpoint);
    [Step::Acquire].into_iter().chain(checkpoints).chain([Step::Release])
}

/// Runs these cycles, with an average of `interval` or more for each step. Returns the number of operations.
pub(crate) async fn run_paced(worker: &mut impl Cycle, cycles: Range<u64>, interval: Duration) -> Result<u32> {
    let started = Instant::now();
    let mut operations = 0;
    for step in cycles.flat_map(steps) {
        worker.step(step).await?;
        operations += 1;
        if let Some(pause) = (interval * operations).checked_sub(started.elapsed()) {
            tokio::time::sleep(pause).await;
        }
    }
    Ok(operations)
}

async fn cycles<C: Cycle>(mut worker: C, start: Instant, end: Instant) -> Result<Histogram<u64>> {
    let mut latency = Histogram::new_with_bounds(1, 60_000_000, 3)?;
    let mut cycle = 0;
    while Instant::now() < end {
        for step in steps(cycle) {
            let sent = Instant::now();
            worker.step(step).await?;
            let done = Instant::now();
            if sent >= start && done <= end {
                latency.record((done - sent).as_micros() as u64)?;
            }
        }
        cycle += 1;
    }
    Ok(latency)
}
