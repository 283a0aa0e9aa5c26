//! An item of a pool, while this worker owns it.

use std::future::Future;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use gossip_proto::v1;
use tokio::sync::watch;

use crate::call::flow::Class;
use crate::call::retry::Kind;
use crate::error::{Error, LEASE_LOST};
use crate::guard::{LeaseGuard, Lost, shortened_reason};
use crate::reason::Reason;
use crate::values::types::Cursor;

/// An item that this worker owns. See [`Client::work_pool`](crate::Client::work_pool).
#[derive(Clone, Debug)]
pub struct Item(Arc<Owned>);

#[derive(Debug)]
struct Owned {
    guard: LeaseGuard,
    /// The number in the last cursor's key. It rises, so the service rejects a late duplicate of an older cursor.
    saves: AtomicU64,
    /// The newest cursor, until the service has responded to it.
    unsaved: Mutex<Option<Cursor>>,
    is_failing: AtomicBool,
    /// Whether a report was withdrawn since [`Item::take_recovery`].
    has_recovered: AtomicBool,
    stop: watch::Sender<bool>,
}

impl Item {
    pub(super) fn new(guard: LeaseGuard) -> Item {
        let number = guard.grant().cursor.as_ref().and_then(|cursor| cursor.key.strip_prefix(&guard.range().start[..]));
        let saves = number.and_then(|number| number.try_into().ok()).map_or(0, u64::from_be_bytes);
        Item(Arc::new(Owned {
            guard,
            saves: saves.into(),
            unsaved: Mutex::new(None),
            is_failing: AtomicBool::new(false),
            has_recovered: AtomicBool::new(false),
            stop: watch::Sender::new(false),
        }))
    }

    /// The item, as it was added to the pool.
    pub fn bytes(&self) -> &[u8] {
        &self.guard().grant().metadata
    }

    /// The last cursor that an earlier owner saved.
    pub fn cursor(&self) -> Option<&[u8]> {
        self.guard().grant().cursor.as_ref().map(|cursor| &cursor.token[..])
    }

    /// The lease on the item. Its fence rises with each owner.
    pub fn guard(&self) -> &LeaseGuard {
        &self.0.guard
    }

    /// Saves any data of up to 64 KiB for the next owner. It retries while the lease lasts. If an outage
    /// lasts longer, the call fails, but the worker sends the last cursor again before it releases the item.
    ///
    /// # Errors
    /// `LIMIT_EXCEEDED`, or the lease is lost.
    ///
    /// # Cancellation
    /// The worker sends the last cursor again before it releases the item.
    pub async fn save(&self, cursor: impl Into<Vec<u8>>) -> Result<(), Error> {
        let number = self.0.saves.fetch_add(1, Ordering::Relaxed).wrapping_add(1);
        let cursor =
            Cursor { key: [&self.guard().range().start[..], &number.to_be_bytes()].concat(), token: cursor.into() };
        self.remember(&cursor);

        let guard = self.guard();
        let checkpoint = async {
            let client = guard.while_held(Class::Write)?;
            client.checkpoint(client.op_id(), guard.run(), guard.lease(), cursor.clone()).await
        };
        let outcome = self.until_lost(checkpoint).await;
        if outcome.is_err() && guard.check() == Err(Lost::Unconfirmed) {
            // The worker will send this cursor again.
            return outcome.map_err(|error| error.indefinite_if(true));
        }
        self.unsaved().take_if(|unsaved| unsaved.key == cursor.key);
        match outcome {
            // A concurrent call has saved a newer cursor.
            Err(error) if error.kind() == Reason::CursorRegression && self.0.saves.load(Ordering::Relaxed) > number => {
                Ok(())
            }
            outcome => outcome,
        }
    }

    /// Tells operators why the work on this item fails. An empty reason withdraws the report, and so does a new owner.
    /// An item that stays reported is offered to the other workers, because it may fail only on this machine.
    ///
    /// # Errors
    /// The lease is lost.
    ///
    /// # Cancellation
    /// The report may still take effect.
    pub async fn report(&self, reason: &str) -> Result<(), Error> {
        self.send_report(reason, !reason.is_empty()).await
    }

    /// Like [`Item::report`], but the item is not offered to other workers, so its work is not interrupted.
    ///
    /// # Errors
    /// The lease is lost.
    ///
    /// # Cancellation
    /// The report may still take effect.
    pub async fn report_and_keep(&self, reason: &str) -> Result<(), Error> {
        self.send_report(reason, false).await
    }

    async fn send_report(&self, reason: &str, is_failing: bool) -> Result<(), Error> {
        let was_failing = self.0.is_failing.swap(is_failing, Ordering::Relaxed);
        self.0.has_recovered.fetch_or(was_failing && !is_failing, Ordering::Relaxed);
        let client = self.guard().while_held(Class::Write)?;
        let request = v1::ReportItemRequest {
            tenant: client.tenant(),
            run: self.guard().run().into(),
            op_id: client.op_id().to_string(),
            lease: Some(self.guard().lease().into()),
            reason: shortened_reason(reason.into()),
        };
        self.until_lost(client.unary(Kind::Mutation, request)).await
    }

    /// Resolves when the work must stop: the item moves or is removed, the worker shuts down, or the lease is about
    /// to be lost. Save the cursor and return. It is cancel-safe.
    pub async fn stopping(&self) {
        let mut stop = self.0.stop.subscribe();
        tokio::select! {
            _ = stop.wait_for(|stop| *stop) => {}
            _ = self.guard().lost() => {}
        }
    }

    pub(super) fn stop(&self) {
        self.0.stop.send_replace(true);
    }

    pub(super) fn is_stopping(&self) -> bool {
        *self.0.stop.borrow() || self.guard().check().is_err()
    }

    pub(super) fn shard(&self) -> &str {
        &self.guard().lease().shard
    }

    pub(super) fn is_failing(&self) -> bool {
        self.0.is_failing.load(Ordering::Relaxed)
    }

    pub(super) fn take_recovery(&self) -> bool {
        self.0.has_recovered.swap(false, Ordering::Relaxed)
    }

    pub(super) fn take_unsaved(&self) -> Option<Cursor> {
        self.unsaved().take()
    }

    fn unsaved(&self) -> MutexGuard<'_, Option<Cursor>> {
        self.0.unsaved.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn remember(&self, cursor: &Cursor) {
        let mut unsaved = self.unsaved();
        if unsaved.as_ref().is_none_or(|other| other.key < cursor.key) {
            *unsaved = Some(cursor.clone());
        }
    }

    /// Returns as soon as the lease is lost, so that the caller has time to pass its last cursor.
    async fn until_lost<T>(&self, write: impl Future<Output = Result<T, Error>>) -> Result<(), Error> {
        tokio::select! {
            biased;
            outcome = write => self.guard().note_lost_lease(outcome.map(drop)),
            lost @ Lost::Unconfirmed = self.guard().lost() => Err(Error::own(LEASE_LOST, false, lost.to_string())),
        }
    }
}
