//! The scan of one shard: the scanner's commit loop, run as a future that the simulator polls step by step.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use gossip_core::coordination::answer::Grant;
use gossip_core::coordination::{Cursor, LeaseRef, Op};
use gossip_scan::cluster::commit::{Committer, Granted, Lease, Stop};
use gossip_scan::item::{Item, Key};
use gossip_testkit::rng::Stream;

use super::super::learn::key;

/// The files are numbered from 1 to this value.
pub(super) const FILES: u32 = 60;

/// The result of one step of the scan.
pub(super) enum Step {
    /// The scan made progress and has no request.
    Working,
    /// The scan waits for the outcome of this operation.
    Request(Op),
    Ended(Result<(), Stop>),
}

/// A scan in progress. Dropping it simulates a crash of the scanner.
pub(super) struct ShardScan {
    lease: Rc<SimLease>,
    future: Pin<Box<dyn Future<Output = Result<(), Stop>>>>,
}

impl fmt::Debug for ShardScan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.lease.fmt(f)
    }
}

impl ShardScan {
    /// `misorders` plants a bug: the source lists two files in the wrong order.
    pub(super) fn new(committer: Rc<Committer>, grant: Grant, rng: Stream, misorders: bool) -> Self {
        let lease = Rc::new(SimLease { grant, request: RefCell::default(), is_accepted: Cell::default() });
        let future = Box::pin(scan(committer, Rc::clone(&lease), rng, misorders));
        ShardScan { lease, future }
    }

    pub(super) fn step(&mut self) -> Step {
        match self.future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(result) => Step::Ended(result),
            Poll::Pending => self.lease.request.take().map_or(Step::Working, Step::Request),
        }
    }

    /// Delivers the outcome of the last request.
    pub(super) fn respond(&self, is_accepted: bool) {
        self.lease.is_accepted.set(Some(is_accepted));
    }
}

async fn scan(committer: Rc<Committer>, lease: Rc<SimLease>, mut rng: Stream, misorders: bool) -> Result<(), Stop> {
    let (mut writer, mut remaining) = committer.resume(&*lease)?;
    let file_key = |file: u32| Key(key(file).to_vec());
    let mut files: Vec<u32> = (1..=FILES).collect();
    if misorders {
        files.swap(20, 21);
    }
    for file in files {
        if !remaining.contains(&file_key(file)) {
            continue;
        }
        // The file may have changed since another worker scanned it.
        let item = Item { bytes: rng.below(1_000), ..Item::new(file_key(file)) };
        if writer.push(item, rng.chance_ppm(330_000)).await? {
            if file < FILES && rng.chance_ppm(300_000) {
                let cut = rng.between(u64::from(file) + 1, u64::from(FILES)) as u32;
                writer.split(&mut remaining, file_key(cut)).await?;
            }
            yield_now().await;
        }
    }
    writer.finish().await
}

async fn yield_now() {
    let mut has_yielded = false;
    poll_fn(|_| if std::mem::replace(&mut has_yielded, true) { Poll::Ready(()) } else { Poll::Pending }).await;
}

/// A lease whose writes go through the simulated network.
#[derive(Debug)]
struct SimLease {
    grant: Grant,
    request: RefCell<Option<Op>>,
    is_accepted: Cell<Option<bool>>,
}

impl SimLease {
    async fn call(&self, op: impl FnOnce(LeaseRef) -> Op) -> Result<(), Stop> {
        let Grant { shard, worker, fence, .. } = &self.grant;
        self.request.replace(Some(op(LeaseRef { shard: shard.clone(), worker: worker.clone(), fence: *fence })));
        let is_accepted = poll_fn(|_| self.is_accepted.take().map_or(Poll::Pending, Poll::Ready)).await;
        if is_accepted { Ok(()) } else { Err(Stop::LeaseLost) }
    }
}

impl Lease for SimLease {
    fn granted(&self) -> Granted<'_> {
        let cursor = self.grant.cursor.as_ref().map(|cursor| (&cursor.key[..], &cursor.token[..]));
        Granted { run: "scan", start: &self.grant.range.start, end: &self.grant.range.end, cursor }
    }

    async fn checkpoint(&self, key: &[u8], token: &[u8]) -> Result<(), Stop> {
        self.call(|lease| Op::Checkpoint { lease, cursor: Cursor { key: key.into(), token: token.into() } }).await
    }

    /// After a rejection the scan continues. If the lease is lost, its next write fails.
    async fn split_off(&self, at: &[u8]) -> Result<bool, Stop> {
        Ok(self.call(|lease| Op::SplitResidual { lease, at: at.into() }).await.is_ok())
    }

    async fn complete(&self) -> Result<(), Stop> {
        self.call(|lease| Op::Complete { lease, cursor: None }).await
    }
}
