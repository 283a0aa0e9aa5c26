//! Makes a call with the real client, and records it in the checker's terms.

use std::cell::RefCell;
use std::rc::Rc;

use gossip_check::service::{LeaseId, Mutation, Request, Write};
use gossip_client::{Client, Error, LeaseRef, OpId, with_place};

use crate::answers::Answered;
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
    pub(crate) async fn call<T: Answered>(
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
