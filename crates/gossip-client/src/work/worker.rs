//! Runs a complete worker loop in one call.

use std::any::Any;
use std::future::{Future, pending, poll_fn};
use std::iter::successors;
use std::ops::{Bound, RangeBounds};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::time::sleep;

use crate::call::flow::Class;
use crate::client::Client;
use crate::error::Error;
use crate::guard::{Finish, LeaseGuard, LeaseOptions, Lost};
use crate::values::types::{Consistency, Cursor, Range};
use crate::work::backlog::Backlog;

/// Any error from the closure of [`Client::work`]. Create it with `?`, or from a string with `.into()`.
pub type Failure = Box<dyn std::error::Error + Send + Sync>;

/// A shard that this worker holds.
#[derive(Clone, Debug)]
pub struct Shard {
    guard: Arc<LeaseGuard>,
}

/// Counts the shards that one call of [`Client::work`] held, by outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Worked {
    /// Shards that were processed completely.
    pub completed: u64,
    /// Shards that were parked because of an error.
    pub parked: u64,
    /// Shards that were released or lost. Another worker resumes from the last checkpoint.
    pub left: u64,
}

/// The pause after a release, which gives other workers a chance to claim the shard.
const AFTER_RELEASE: Duration = Duration::from_secs(1);

/// The metadata of a job starts with this text.
const JOB_PREFIX: &[u8] = br#"{"gossip_job":"#;

impl Client {
    /// Calls `each` with one claimed shard after another, until the run has ended. It renews the
    /// lease while `each` runs.
    ///
    /// * `Ok(())` completes the shard.
    /// * An error or a panic parks the shard, with the message as the reason.
    /// * A temporary client error, such as an outage, releases the shard. So does [`Shard::release`].
    /// * If the lease is about to be lost, the future of `each` is dropped before another worker can get the shard.
    ///   This stops code only at an `.await`. Blocking code does not delay renewals, but must call
    ///   [`LeaseGuard::check`] itself.
    /// * Repeated losses cause a [warning](Client::on_warning).
    ///
    /// `worker` identifies the caller, for example `host-a/1`. To process shards in parallel, call this several times.
    /// The run must have been started. The worker that finds all shards done completes the run. [`LeaseGuard::next`]
    /// describes how a worker waits.
    ///
    /// # Errors
    /// As for [`LeaseGuard::next`], and `WRONG_RUN_KIND` for a job, whose items only `gossipctl work` can run.
    ///
    /// # Cancellation
    /// The future of `each` is dropped. Its shard is released once every clone of the [`Shard`] is dropped, so give a
    /// clone to any task or thread that works on it.
    pub async fn work<F, W>(&self, run: &str, worker: &str, each: F) -> Result<Worked, Error>
    where
        F: Fn(Shard) -> W,
        W: Future<Output = Result<(), Failure>>,
    {
        self.work_with(run, worker, LeaseOptions::default(), each).await
    }

    /// Like [`Client::work`], with custom lease options.
    ///
    /// # Errors
    /// As for [`Client::work`].
    ///
    /// # Cancellation
    /// As for [`Client::work`].
    pub async fn work_with<F, W>(
        &self,
        run: &str,
        worker: &str,
        options: LeaseOptions,
        each: F,
    ) -> Result<Worked, Error>
    where
        F: Fn(Shard) -> W,
        W: Future<Output = Result<(), Failure>>,
    {
        let mut worked = Worked::default();
        let mut is_checked = false;

        while let Some(guard) = LeaseGuard::next(self, run, worker, options).await? {
            // The check follows the first claim, which waits through outages.
            if !is_checked {
                match refuse_job(&guard).await {
                    Ok(()) => is_checked = true,
                    Err(_) if guard.check().is_err() => {}
                    Err(error) => {
                        let _ = guard.release().await;
                        return Err(error);
                    }
                }
                // The check may have outlasted the lease.
                if guard.check().is_err() {
                    continue;
                }
            }

            let shard = Shard { guard: Arc::new(guard) };
            let count = match shard.work(&each).await? {
                End::Completed => &mut worked.completed,
                End::Parked => &mut worked.parked,
                End::Left => &mut worked.left,
            };
            *count += 1;
        }
        Ok(worked)
    }
}

async fn refuse_job(guard: &LeaseGuard) -> Result<(), Error> {
    let run = guard.run();
    let read = guard.while_held(Class::Read)?.get_run(run, Consistency::Linearizable).await?;
    if !read.value.metadata.starts_with(JOB_PREFIX) {
        return Ok(());
    }
    Err(Error::own("WRONG_RUN_KIND", true, format!("{run} is a job: run its items with `gossipctl work`")))
}

/// How the work on a shard ended.
enum End {
    Completed,
    Parked,
    Left,
}

impl Shard {
    /// The shard's name.
    pub fn name(&self) -> &str {
        &self.guard.lease().shard
    }

    /// The shard's key range as it was granted.
    pub fn range(&self) -> &Range {
        self.guard.range()
    }

    /// The last key that was fully processed before this worker got the shard.
    pub fn cursor(&self) -> Option<&Cursor> {
        self.guard.grant().cursor.as_ref()
    }

    /// The part of the range after the cursor, without the keys that [`Shard::guard`] has split off so far. You can
    /// pass it to `BTreeMap::range`.
    pub fn todo(&self) -> (Bound<&[u8]>, Bound<&[u8]>) {
        let start = &self.range().start[..];
        let from = self.cursor().map_or(Bound::Included(start), |cursor| Bound::Excluded(&cursor.key[..]));
        match self.guard.current_end() {
            // The shard was replaced by its parts. `BTreeMap::range` would panic at an end before the cursor.
            Some(end) if end == start => (Bound::Included(start), Bound::Excluded(start)),
            end => (from, end.map_or(Bound::Unbounded, Bound::Excluded)),
        }
    }

    /// Whether this key is still to be processed: [`Shard::todo`] contains it.
    pub fn needs(&self, key: impl AsRef<[u8]>) -> bool {
        RangeBounds::<[u8]>::contains(&self.todo(), key.as_ref())
    }

    /// Records that all keys up to and including `key` are processed. The next holder resumes after it.
    ///
    /// # Errors
    /// `CURSOR_REGRESSION`, `CURSOR_OUT_OF_RANGE`, or the lease is lost.
    ///
    /// # Cancellation
    /// As for [`LeaseGuard::checkpoint`].
    pub async fn checkpoint(&self, key: impl AsRef<[u8]>) -> Result<(), Error> {
        let client = self.guard.client();
        self.guard.checkpoint(client.op_id(), Cursor::at(key.as_ref())).await.map(|_| ())
    }

    /// Calls `each` with each key in `keys` that this shard has yet to process, in order, and checkpoints after each
    /// one. Meanwhile, idle workers take over keys that are not started yet. If the run's limit is lowered, it releases
    /// the shard between two keys.
    ///
    /// `keys` is the whole run's list, and must be the same on every worker.
    ///
    /// # Errors
    /// `keys` is not sorted by bytes or has duplicates, `each` failed, or the lease is lost.
    ///
    /// # Cancellation
    /// The future of `each` is dropped. A checkpoint or a split may still take effect, so release the shard.
    pub async fn for_each<'a, K, F, W>(&self, keys: &'a [K], mut each: F) -> Result<(), Failure>
    where
        K: AsRef<[u8]>,
        F: FnMut(&'a K) -> W,
        W: Future<Output = Result<(), Failure>>,
    {
        if !keys.is_sorted_by(|a, b| a.as_ref() < b.as_ref()) {
            return Err("the keys must be sorted by bytes, without duplicates".into());
        }

        let (from, to) = self.todo();
        let start = keys.partition_point(|key| !RangeBounds::<[u8]>::contains(&(from, Bound::Unbounded), key.as_ref()));
        let end = keys.partition_point(|key| RangeBounds::<[u8]>::contains(&(Bound::Unbounded, to), key.as_ref()));
        let backlog = Backlog::new(start as u64..end as u64, 1);

        let process = async {
            while let Some(batch) = backlog.take().await? {
                if backlog.is_over_limit() {
                    return Ok(self.release().await?);
                }
                let key = &keys[batch.start as usize];
                // `each` may have split the shard.
                if !self.needs(key) {
                    break;
                }
                each(key).await?;
                self.checkpoint(key).await?;
            }
            Ok(())
        };

        tokio::select! {
            biased;
            outcome = process => outcome,
            error = backlog.share(&self.guard, |at| keys[at as usize].as_ref().to_vec()) => Err(error.into()),
        }
    }

    /// Releases the shard, and gives other workers a second to claim it.
    ///
    /// # Errors
    /// As for [`Client::release`].
    ///
    /// # Cancellation
    /// As for [`LeaseGuard::give_back`].
    pub async fn release(&self) -> Result<(), Error> {
        self.guard.give_back().await?;
        sleep(AFTER_RELEASE).await;
        Ok(())
    }

    /// The underlying guard. Use it for splits, cursor tokens and the remaining lease time.
    pub fn guard(&self) -> &LeaseGuard {
        &self.guard
    }

    async fn work<W>(&self, each: impl Fn(Shard) -> W) -> Result<End, Error>
    where
        W: Future<Output = Result<(), Failure>>,
    {
        let guard = &self.guard;
        let work = catch_panic(async { each(self.clone()).await });
        let outcome = tokio::select! {
            biased;
            () = lease_lost(guard) => None,
            outcome = guard.run_checked(work, |lost| lost != Lost::Finished) => outcome,
        };
        let Some(outcome) = outcome else { return Ok(End::Left) };
        let (finish, end) = match outcome {
            // The lease is lost, or the callback has released or finished the shard.
            _ if guard.check().is_err() => return Ok(End::Left),
            Ok(()) => (Finish::Complete, End::Completed),
            Err(failure) if is_transient(&*failure) => {
                let _ = self.release().await;
                return Ok(End::Left);
            }
            Err(failure) => (Finish::Park(with_causes(&*failure)), End::Parked),
        };
        match guard.finish(finish).await {
            Ok(true) => Ok(end),
            Err(error) if guard.check().is_ok() => Err(error),
            _ => Ok(End::Left),
        }
    }
}

/// Resolves when the lease is lost, unless the holder ended it itself.
async fn lease_lost(guard: &LeaseGuard) {
    if guard.lost().await == Lost::Finished {
        pending::<()>().await;
    }
}

/// Runs the work and turns a panic into an error.
async fn catch_panic(work: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    let mut work = pin!(work);
    let step = |cx: &mut Context<'_>| {
        catch_unwind(AssertUnwindSafe(|| work.as_mut().poll(cx)))
            .unwrap_or_else(|panic| Poll::Ready(Err(panic_message(&*panic))))
    };
    poll_fn(step).await
}

fn panic_message(panic: &(dyn Any + Send)) -> Failure {
    let text = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
    format!("panicked: {}", text.unwrap_or("no message")).into()
}

/// Whether the cause is a transient client error, rather than a problem with the shard.
fn is_transient(failure: &(dyn std::error::Error + 'static)) -> bool {
    let causes = successors(Some(failure), |error| error.source());
    causes.filter_map(|error| error.downcast_ref::<Error>()).any(Error::is_passing)
}

fn with_causes(failure: &(dyn std::error::Error + 'static)) -> String {
    let mut text = failure.to_string();
    for cause in successors(failure.source(), |error| error.source()).map(ToString::to_string) {
        // Some error messages already include their cause.
        if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    text
}
