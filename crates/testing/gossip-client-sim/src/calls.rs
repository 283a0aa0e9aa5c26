//! Makes a call with the real client, and records it in the checker's terms.

use std::cell::RefCell;
use std::rc::Rc;

use gossip_check::service::{self, Answer, LeaseId, Mutation, Request, RunView, Status, Write};
use gossip_client::clock::Moment;
use gossip_client::{Client, Cursor, Error, Grant, LeaseRef, OpId, Range, Renewal, RunInfo, with_place};

use crate::environment::{DriftingClock, Millis, chance, now};
use crate::record::{Call, CallEnd, Record};

/// A simulated process. Its tasks share one client.
pub(crate) struct Caller {
    pub(crate) worker: usize,
    pub(crate) client: Client,
    pub(crate) clock: DriftingClock,
    pub(crate) record: Rc<RefCell<Record>>,
}

impl Caller {
    /// Makes a call. After an indefinite error it often repeats the call with the same op id, as the manual advises.
    pub(crate) async fn call<T: Response>(
        &self,
        run: &str,
        (mutation, wait): (Mutation, Millis),
        send: impl AsyncFn(OpId) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let op = self.client.op_id();
        let tenant = self.client.options().tenant.as_str().into();
        let request = Request { tenant, run: run.into(), op_id: op.to_string().into(), mutation };
        loop {
            let call =
                Call { worker: self.worker, op_id: op.get(), request: request.clone(), wait, from: now(), end: None };
            let number = self.record.borrow().calls.len();
            self.record.borrow_mut().calls.push(call);
            let (result, place) = with_place(send(op)).await;
            let believed_until = result.as_ref().ok().and_then(T::believed_until).map(|at| self.clock.true_time(at));
            let outcome = result.as_ref().map(T::answer).map_err(Error::clone);
            self.record.borrow_mut().calls[number].end = Some(CallEnd { at: now(), outcome, place, believed_until });
            if result.as_ref().err().is_none_or(|error| error.definite) || chance(30) {
                return result;
            }
        }
    }
}

/// A write under a lease. It is never queued.
pub(crate) fn write(lease: &LeaseRef, write: Write) -> (Mutation, Millis) {
    let lease =
        LeaseId { shard: lease.shard.as_str().into(), worker: lease.worker.as_str().into(), fence: lease.fence };
    (Mutation::Write(lease, write), 0)
}

pub(crate) fn cursor(cursor: &Cursor) -> service::Cursor {
    service::Cursor { key: cursor.key[..].into(), token: cursor.token[..].into() }
}

pub(crate) fn range(range: &Range) -> service::Range {
    service::Range { start: range.start[..].into(), end: range.end[..].into() }
}

/// The result of a successful call.
pub(crate) trait Response {
    fn answer(&self) -> Answer {
        Answer::Done
    }

    fn believed_until(&self) -> Option<Moment> {
        None
    }
}

impl Response for () {}

impl Response for Cursor {}

impl Response for Grant {
    fn answer(&self) -> Answer {
        Answer::Granted(service::Grant {
            shard: self.lease.shard.as_str().into(),
            worker: self.lease.worker.as_str().into(),
            fence: self.lease.fence,
            granted: self.granted_ms,
            deadline: self.deadline_ms,
            range: range(&self.range),
            cursor: self.cursor.as_ref().map(cursor),
            metadata: self.metadata[..].into(),
        })
    }

    fn believed_until(&self) -> Option<Moment> {
        Some(self.believed_until)
    }
}

impl Response for Renewal {
    fn answer(&self) -> Answer {
        Answer::Renewed { granted: self.granted_ms, deadline: self.deadline_ms }
    }

    fn believed_until(&self) -> Option<Moment> {
        Some(self.believed_until)
    }
}

impl Response for RunInfo {
    fn answer(&self) -> Answer {
        let status = Status::ALL.into_iter().find(|status| status.name() == self.status.name());
        let counts = self.counts;
        let counts = [counts.active, counts.parked, counts.done, counts.split, counts.cancelled];
        Answer::Run(RunView { status: status.expect("the checker knows every status"), roots: self.roots, counts })
    }
}
