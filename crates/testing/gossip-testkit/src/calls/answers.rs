//! Converts the client's responses to the checker's types.

use gossip_check::model::{self, Answer, NewShard, RunView, Status};
use gossip_client::clock::Moment;
use gossip_client::{Child, Cursor, Grant, Range, Renewal, RunInfo};

pub fn range(range: &Range) -> model::Range {
    model::Range { start: range.start[..].into(), end: range.end[..].into() }
}

pub fn cursor(cursor: &Cursor) -> model::Cursor {
    model::Cursor { key: cursor.key[..].into(), token: cursor.token[..].into() }
}

pub(super) fn status(name: &str) -> Status {
    Status::ALL.into_iter().find(|status| status.name() == name).unwrap_or(Status::Active)
}

fn part(child: &Child) -> NewShard {
    NewShard { shard: child.shard[..].into(), range: range(&child.range) }
}

/// The response to a mutation.
pub trait Answered {
    /// The response in the history checker's types.
    fn answer(&self) -> Answer {
        Answer::Done
    }

    /// The time until which the holder relies on its lease, if the response grants or renews one.
    fn believed_until(&self) -> Option<Moment> {
        None
    }
}

impl Answered for () {}

/// A checkpoint's response only repeats its cursor.
impl Answered for Cursor {}

impl Answered for u64 {
    fn answer(&self) -> Answer {
        Answer::Unparked { fence: *self }
    }
}

impl Answered for Grant {
    fn answer(&self) -> Answer {
        Answer::Granted(model::Grant {
            shard: self.lease.shard[..].into(),
            worker: self.lease.worker[..].into(),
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

impl Answered for Renewal {
    fn answer(&self) -> Answer {
        Answer::Renewed { granted: self.granted_ms, deadline: self.deadline_ms }
    }

    fn believed_until(&self) -> Option<Moment> {
        Some(self.believed_until)
    }
}

impl Answered for Vec<Child> {
    fn answer(&self) -> Answer {
        Answer::Replaced(self.iter().map(part).collect())
    }
}

impl Answered for Child {
    fn answer(&self) -> Answer {
        Answer::Split(part(self))
    }
}

impl Answered for RunInfo {
    fn answer(&self) -> Answer {
        let counts = self.counts;
        let counts = [counts.active, counts.parked, counts.done, counts.split, counts.cancelled];
        Answer::Run(RunView { status: status(self.status.name()), roots: self.roots, counts })
    }
}
