//! The model of a shard: its lease, its cursor and the writes that it accepts.

use super::request::{Bytes, Cursor, Id, LeaseId, Range, Refusal, Status, Write};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Shard {
    pub range: Range,
    pub status: Status,
    pub fence: u64,
    /// The recorded lease, which may have expired.
    pub lease: Option<Lease>,
    pub cursor: Option<Cursor>,
    pub metadata: Bytes,
    /// Whether the shard is Done because it was skipped.
    pub skipped: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Lease {
    pub worker: Id,
    pub granted: u64,
    pub deadline: u64,
    /// An upper bound for the deadline, if a grant or renewal got no response. Otherwise equal to `deadline`.
    pub latest: u64,
}

/// The time of an entry on the lease clock.
#[derive(Clone, Copy, Debug)]
pub struct Moment {
    pub now: u64,
    /// An upper bound, if the exact time is unknown. Otherwise equal to `now`.
    pub latest: u64,
    /// Whether a lease with an uncertain deadline counts as live. Callers choose whichever explains the response.
    pub assume_live: bool,
}

impl Shard {
    pub(crate) fn new(range: Range, fence: u64, metadata: Bytes) -> Self {
        Shard { range, status: Status::Active, fence, lease: None, cursor: None, metadata, skipped: false }
    }

    /// The live lease, if there is one.
    pub fn live(&self, at: Moment) -> Option<&Lease> {
        self.lease.as_ref().filter(|lease| at.now < lease.deadline || (at.now < lease.latest && at.assume_live))
    }

    fn rejects_by_status(&self) -> Option<Refusal> {
        match self.status {
            Status::Active => None,
            Status::Parked => Some("shard-parked"),
            _ => Some("shard-terminal"),
        }
    }

    pub(crate) fn refuses_grant(&self, at: Moment) -> Option<Refusal> {
        self.rejects_by_status().or_else(|| self.live(at).map(|_| "lease-held"))
    }

    /// Unpark and skip both require a parked shard.
    pub(crate) fn refuses_unless_parked(&self) -> Option<Refusal> {
        match self.status {
            Status::Parked => None,
            Status::Active => Some("shard-not-parked"),
            _ => self.rejects_by_status(),
        }
    }

    pub(crate) fn refuses_write(&self, at: Moment, held: &LeaseId) -> Option<Refusal> {
        if let Some(why) = self.rejects_by_status() {
            return Some(why);
        }
        if held.fence != self.fence {
            return Some("fence-mismatch");
        }
        match self.live(at) {
            None => Some("lease-expired"),
            Some(lease) => (lease.worker != held.worker).then_some("not-owner"),
        }
    }

    /// The reasons to reject this cursor. Their order is unspecified.
    fn refuses_cursor(&self, cursor: &Cursor) -> Vec<Refusal> {
        let outside = (!self.range.owns(&cursor.key)).then_some("cursor-out-of-range");
        let back = self.cursor.as_ref().is_some_and(|old| cursor.key < old.key).then_some("cursor-regression");
        outside.into_iter().chain(back).collect()
    }

    /// The reasons to reject a write's cursor or split points, given a valid lease.
    pub(crate) fn refuses_content(&self, write: &Write) -> Vec<Refusal> {
        if let Some(cursor) = write.cursor() {
            return self.refuses_cursor(cursor);
        }
        let cuts = write.cuts();
        let fits = cuts.iter().all(|cut| self.may_be_cut_at(cut)) && cuts.windows(2).all(|two| two[0] < two[1]);
        if fits { Vec::new() } else { vec!["split-point-invalid"] }
    }

    /// A split point must leave keys on both sides, and all processed keys on the left.
    fn may_be_cut_at(&self, at: &[u8]) -> bool {
        self.range.is_cut_at(at) && self.cursor.as_ref().is_none_or(|cursor| *cursor.key < *at)
    }

    /// Applies a write, and returns the ranges of the shards that it creates.
    pub(crate) fn write(&mut self, at: Moment, write: &Write) -> Vec<Range> {
        let children = self.children(write);
        if let Some(cursor) = write.cursor() {
            self.cursor = Some(cursor.clone());
        }
        match write {
            Write::Renew { lease_ms } => self.renew(at, *lease_ms),
            Write::Checkpoint(_) | Write::ReportItem { .. } => {}
            Write::Release => self.lease = None,
            Write::Complete(_) => self.leave(Status::Done),
            Write::Park { .. } => self.leave(Status::Parked),
            Write::SplitReplace { .. } => self.leave(Status::Split),
            Write::SplitResidual { at } => self.range.end = at.clone(),
        }
        children
    }

    /// The ranges of the shards that a write creates.
    pub(super) fn children(&self, write: &Write) -> Vec<Range> {
        match write {
            Write::SplitReplace { cuts } => {
                let starts = [&self.range.start].into_iter().chain(cuts).cloned();
                let ends = cuts.iter().chain([&self.range.end]).cloned();
                starts.zip(ends).map(|(start, end)| Range { start, end }).collect()
            }
            Write::SplitResidual { at } => vec![Range { start: at.clone(), end: self.range.end.clone() }],
            _ => Vec::new(),
        }
    }

    pub(crate) fn grant(&mut self, at: Moment, worker: &Id, lease_ms: u64) {
        self.fence += 1;
        let deadline = at.now.saturating_add(lease_ms);
        let latest = at.latest.saturating_add(lease_ms);
        self.lease = Some(Lease { worker: worker.clone(), granted: at.now, deadline, latest });
    }

    /// Extends the deadline. It never shortens a lease.
    fn renew(&mut self, at: Moment, lease_ms: u64) {
        let Some(lease) = &mut self.lease else { return };
        lease.granted = at.now;
        lease.deadline = lease.deadline.max(at.now.saturating_add(lease_ms));
        lease.latest = lease.latest.max(at.latest.saturating_add(lease_ms));
    }

    /// Unparks the shard, and returns the increased fence.
    pub(crate) fn unpark(&mut self) -> u64 {
        self.status = Status::Active;
        self.fence += 1;
        self.fence
    }

    pub(crate) fn skip(&mut self) {
        self.status = Status::Done;
        self.skipped = true;
    }

    /// Sets the status and ends the lease.
    fn leave(&mut self, status: Status) {
        (self.status, self.lease) = (status, None);
    }

    /// Cancels the shard because its run failed or was cancelled.
    pub(crate) fn cancel(&mut self) {
        if !self.status.is_over() {
            self.leave(Status::Cancelled);
            self.fence += 1;
        }
    }
}

impl Lease {
    /// Narrows an uncertain deadline to the deadline reported in a response.
    pub(crate) fn learn_deadline(&mut self, seen: u64) {
        self.deadline = seen.clamp(self.deadline, self.latest);
        self.latest = self.deadline;
    }
}

impl Write {
    /// The keys at which this write splits the shard.
    pub(crate) fn cuts(&self) -> &[Bytes] {
        match self {
            Write::SplitReplace { cuts } => cuts,
            Write::SplitResidual { at } => std::slice::from_ref(at),
            _ => &[],
        }
    }

    /// The new cursor that this write sets, if any.
    pub(crate) fn cursor(&self) -> Option<&Cursor> {
        match self {
            Write::Checkpoint(cursor) | Write::Complete(Some(cursor)) => Some(cursor),
            _ => None,
        }
    }
}
