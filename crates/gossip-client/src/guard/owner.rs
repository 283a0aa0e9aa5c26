//! The task that owns a lease, from its request until its release is answered.
//!
//! The task requests the lease and renews it, until the caller's [`Owner`] handle ends that. It then releases the
//! lease. If the request was still unanswered, it first repeats the op id to learn whether there is one.

use std::future::pending;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};
use tokio::time::sleep;

use super::belief::{LeaseValidity, Lost};
use super::exit::{self, Releasing};
use super::keeper::{Timing, keep, last_moment, next_renewal};
use super::ownership::{Ownership, Registration};
use super::request::{NoGuard, Request, Source};
use crate::call::flow::Class;
use crate::call::retry::ExtraRetries;
use crate::client::Client;
use crate::client::shared::Shared;
use crate::clock::{Moment, RuntimeClock, without_margin};
use crate::error::{Error, LEASE_LOST, TRANSPORT};
use crate::options::Options;
use crate::reason::Reason;
use crate::values::opid::OpId;
use crate::values::place::{self, LogPlace, with_place};
use crate::values::types::{Grant, LeaseRef};

/// How often a delayed release reads the client's clock.
const CLOCK_INTERVAL: Duration = Duration::from_millis(250);

/// The time that a node gets to remove a cancelled request from its queue.
const CANCELLATION_TIME: Duration = Duration::from_millis(50);

/// How long a release is retried. Without a limit, tasks for a cluster that no longer exists would accumulate.
const LONGEST_RELEASE: Duration = Duration::from_secs(60 * 60);

/// Without a stall limit, the client warns after a stall of this many lease durations.
const STALLED_LEASES: u32 = 10;

/// The most renewals before a guard is returned. Each may be answered too late to be of use.
const FIRST_RENEWALS: usize = 3;

/// The caller's handle to the task. Dropping it releases the lease.
#[derive(Debug)]
pub(super) struct Owner {
    pub(super) release_op: OpId,
    pub(super) ownership: Arc<Ownership>,
    shared: Arc<Shared>,
    /// The caller's runtime.
    runtime: Handle,
    release: Mutex<Option<oneshot::Sender<Release>>>,
}

#[derive(Debug)]
struct Release {
    not_before: Moment,
    releasing: Releasing,
}

#[derive(Debug)]
pub(super) struct Held {
    pub(super) grant: Grant,
    pub(super) belief: Arc<LeaseValidity>,
}

type Reply = (Result<Held, NoGuard>, Option<LogPlace>);

impl Owner {
    /// Starts the task, and waits for its lease.
    pub(super) async fn start(client: &Client, request: Request) -> Result<(Owner, Held), NoGuard> {
        let (reply, replied) = oneshot::channel();
        let owner = Owner::spawn(client, request, reply);
        let panicked = |_| NoGuard::NotGranted(Error::own(TRANSPORT, false, "the lease's background task has stopped"));
        let (held, place) = replied.await.map_err(panicked)?;
        if place.is_some() || held.is_err() {
            place::note(place);
        }
        Ok((owner, held?))
    }

    fn spawn(client: &Client, request: Request, reply: oneshot::Sender<Reply>) -> Owner {
        let runtime = Handle::current();
        let clock = RuntimeClock { clock: client.options().clock.clone(), runtime: runtime.clone() };
        let release_op = client.op_id();
        let lease = match &request.source {
            Source::Granted(grant) => Some(grant.lease.clone()),
            _ => None,
        };
        let (ownership, is_replaced) = Ownership::new();
        let task = Task {
            client: client.with_options(client.options().clone().clock(clock)),
            timing: request.options.timing(request.first),
            request,
            request_op: client.op_id(),
            release_op,
            open_attempts: Arc::default(),
            lease,
            ownership: ownership.clone(),
            registration: None,
        };
        let (release, released) = oneshot::channel();
        let shared = client.shared().clone();
        shared.routing.move_to_background().unwrap_or(&runtime).spawn(task.run(reply, released, is_replaced));
        Owner { release_op, ownership, shared, runtime, release: Mutex::new(Some(release)) }
    }

    /// Has the task release the lease now.
    pub(super) fn release(&self) {
        self.release_at(Moment::from_nanos(0));
    }

    /// Has the task stop renewing, and release the lease at this time. Only a handle's first instruction counts.
    pub(super) fn release_at(&self, not_before: Moment) {
        let Some(task) = self.take_sender() else { return };
        let (releasing, delay) = exit::delay(self.shared.clone(), &self.runtime);
        let _ = task.send(Release { not_before, releasing });
        self.runtime.spawn(delay.until_released());
    }

    /// Ends the task without a release.
    pub(super) fn stop(&self) {
        self.take_sender();
    }

    fn take_sender(&self) -> Option<oneshot::Sender<Release>> {
        self.release.lock().unwrap_or_else(PoisonError::into_inner).take()
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        self.release();
    }
}

/// Leaves the release to the task if the caller's own attempt is cancelled or unanswered.
pub(super) struct ReleaseOnDrop<'a>(pub(super) &'a Owner);

impl Drop for ReleaseOnDrop<'_> {
    fn drop(&mut self) {
        self.0.release();
    }
}

struct Task {
    client: Client,
    request: Request,
    timing: Timing,
    request_op: OpId,
    release_op: OpId,
    /// The number of the request's attempts that may have taken effect.
    open_attempts: Arc<AtomicUsize>,
    lease: Option<LeaseRef>,
    ownership: Arc<Ownership>,
    registration: Option<Registration>,
}

impl Task {
    async fn run(
        mut self,
        reply: oneshot::Sender<Reply>,
        released: oneshot::Receiver<Release>,
        mut is_replaced: watch::Receiver<bool>,
    ) {
        if let Source::Granted(grant) = &self.request.source {
            let registration = self.ownership.register(&self.client, &self.request.run, grant);
            self.registration.insert(registration).replace_earlier_owners().await;
        }
        tokio::select! {
            biased;
            _ = is_replaced.changed() => {}
            () = self.hold_and_release(reply, released) => {}
        }
    }

    async fn hold_and_release(&mut self, reply: oneshot::Sender<Reply>, released: oneshot::Receiver<Release>) {
        let hold = async {
            self.hold(reply).await;
            // Work may still be running under a lost lease, so only the caller can start the release.
            pending().await
        };
        let release = tokio::select! {
            biased;
            release = released => release,
            never = hold => never,
        };
        let Ok(Release { not_before, mut releasing }) = release else { return };
        tokio::select! {
            biased;
            () = self.release(not_before) => {}
            () = releasing.abandoned() => {}
            () = sleep(LONGEST_RELEASE) => {}
        }
    }

    /// Obtains the lease, and renews it until it is lost.
    async fn hold(&mut self, reply: oneshot::Sender<Reply>) {
        let (outcome, place) = with_place(self.obtain()).await;
        let held = outcome.as_ref().ok().map(|held| (held.grant.lease.clone(), held.belief.clone()));
        let _ = reply.send((outcome, place));
        let Some((lease, belief)) = held else { return };

        // Try a second node before the next renewal is due. A renewal may take longer, because a slow commit still
        // extends the lease.
        let client = self.client.in_background(Class::Renewal);
        let Options { deadline, attempt, drift_margin, .. } = *client.options();
        let client = &client.with_times(deadline, attempt.min(self.timing.every / 2));
        let Request { ref run, first, options, .. } = self.request;
        let renew = || async {
            self.check_holder(&lease, &belief)?;
            // The lease is timed from the op id, so that is created only when it can be sent.
            let client = client.admit_renewal(belief.until().before(self.timing.notice)).await;
            Ok(client.renew(client.op_id(), run, &lease, options.lease).await?.believed_until)
        };

        // Count from when the lease was requested. After a slow response, less than `every` may be left of it.
        let requested = belief.until().before(without_margin(first, drift_margin));
        let first_interval = if first < options.lease { self.timing.every.min(first / 3) } else { self.timing.every };
        let due = next_renewal(requested.min(client.now()), first_interval);
        keep(belief.clone(), self.timing, due, renew).await;
    }

    /// Warns if the holder has stalled, and fails beyond the client's limit.
    fn check_holder(&self, lease: &LeaseRef, belief: &LeaseValidity) -> Result<(), Error> {
        let limit = self.client.stall_limit;
        let stall = belief.holder_due()..belief.now();
        if stall.end.since(stall.start) <= limit.unwrap_or(self.request.options.lease.saturating_mul(STALLED_LEASES)) {
            return Ok(());
        }

        self.client.losses().warn_of_stall(stall, &self.request.run, &lease.shard, limit.is_some());
        if limit.is_some() { Err(Error::own(LEASE_LOST, true, "the holder has stalled")) } else { Ok(()) }
    }

    async fn obtain(&mut self) -> Result<Held, NoGuard> {
        if self.ownership.may_be_released() {
            return Err(NoGuard::NotRenewed(Error::own(LEASE_LOST, true, "an earlier guard has released this lease")));
        }
        self.check_notice().map_err(NoGuard::NotGranted)?;

        let client = self.request.sender(&self.client).counting_open_attempts(self.open_attempts.clone());
        let sent = self.request.send(&client, self.request_op, self.request.options.wait).await;
        let grant = sent.map_err(NoGuard::NotGranted)?;
        self.lease = Some(grant.lease.clone());
        self.registration.get_or_insert_with(|| self.ownership.register(&self.client, &self.request.run, &grant));
        let belief = Arc::new(LeaseValidity::new(self.client.options().clock.clone(), grant.believed_until));
        self.ownership.belief.get_or_init(|| belief.clone());

        match self.renew_if_late(&grant.lease, &belief).await {
            Ok(()) => {}
            Err(error) if error.is_lease_lost() => belief.lose(Lost::Refused(error)),
            Err(error) => return Err(NoGuard::NotRenewed(error)),
        }
        Ok(Held { grant, belief })
    }

    /// The service itself rejects an empty lease, and a supplied one may be longer.
    fn check_notice(&self) -> Result<(), Error> {
        let lease = self.request.first;
        let notice = self.timing.notice;
        let supplied = match &self.request.source {
            Source::Granted(grant) => grant.believed_until.since(self.client.now()),
            _ => Duration::ZERO,
        };
        if lease.is_zero() || without_margin(lease, self.client.options().drift_margin).max(supplied) > notice {
            return Ok(());
        }
        let message = format!("notice: {notice:?} and the drift margin leave nothing of a lease of {lease:?}");
        Err(Error::own("INVALID_ARGUMENT", true, message))
    }

    /// A lease is timed from its request, so little or nothing may be left of it after queueing.
    async fn renew_if_late(&self, lease: &LeaseRef, belief: &LeaseValidity) -> Result<(), Error> {
        let Request { ref run, first, .. } = self.request;
        let remaining = || belief.until().since(belief.now());
        if remaining() >= self.timing.notice.max(first * 2 / 3) {
            let is_supplied = matches!(self.request.source, Source::Granted(_));
            return if is_supplied { self.confirm(lease, belief).await } else { Ok(()) };
        }

        let client = self.client.managed(Class::Renewal, ExtraRetries::NONE);
        for earlier in 0..FIRST_RENEWALS {
            let renewal = client.renew(client.op_id(), run, lease, first).await;
            belief.extend(renewal.map_err(|error| error.indefinite_if(earlier > 0))?.believed_until);
            if remaining() > self.timing.notice {
                return Ok(());
            }
        }
        belief.lose(Lost::Unconfirmed);
        Ok(())
    }

    /// Renews a lease that the caller supplied, because it may have been released since its grant. This outlasts
    /// the same outages as a guard.
    async fn confirm(&self, lease: &LeaseRef, belief: &LeaseValidity) -> Result<(), Error> {
        let client = self.client.in_background(Class::Renewal);
        let renew = client.renew(client.op_id(), &self.request.run, lease, self.request.first);
        tokio::select! {
            biased;
            renewal = renew => belief.extend(renewal?.believed_until),
            () = last_moment(belief, self.timing) => belief.lose(Lost::Unconfirmed),
        }
        Ok(())
    }

    /// Leases do not age during an outage, so one that its holder has given up may be live afterwards.
    async fn release(&self, not_before: Moment) {
        let client = self.client.in_background(Class::Release);
        let Some(lease) = self.find_lease(&client).await else { return };
        while self.client.now() < not_before {
            sleep(not_before.since(self.client.now()).min(CLOCK_INTERVAL)).await;
        }

        let client = client.counting_open_attempts(self.ownership.open_releases.clone());
        let _ = client.release(self.release_op, &self.request.run, &lease).await;
    }

    /// If the request had no effect, repeating it may grant the lease. That uses up the op id, so an attempt that is
    /// still in flight can no longer take effect.
    async fn find_lease(&self, client: &Client) -> Option<LeaseRef> {
        if self.lease.is_some() || self.open_attempts.load(Ordering::Relaxed) == 0 {
            return self.lease.clone();
        }
        let repeat = || self.request.send(client, self.request_op, Duration::ZERO);
        let mut outcome = repeat().await;
        if outcome.as_ref().is_err_and(|error| matches!(error.kind(), Reason::LeaseHeld | Reason::NoShardFree)) {
            // The repeated request may have overtaken the cancellation of the queued one.
            sleep(CANCELLATION_TIME).await;
            outcome = repeat().await;
        }
        outcome.ok().map(|grant| grant.lease)
    }
}
