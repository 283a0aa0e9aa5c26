//! The rare events of the nodes. A sweep must reach each of them, and some seeds strike a node as soon as it has one.

use std::cell::RefCell;

use gossip_testkit::record::events;

use super::findings::count;
use super::time::{Millis, TICK, now, wait_for};

/// Parts of log messages, and the events that they show. The local tier's [`events::LOGGED`] count too.
const LOGGED: [(&str, &str); 6] = [
    ("leads in term", "elections won"),
    ("sending a snapshot", "snapshots begun"),
    ("receiving a snapshot", "snapshots received"),
    ("recorded a node's new address", "addresses changed"),
    ("disk space is too low", "disks low on space"),
    ("too many connections", "connection limits reached"),
];

pub(crate) const TRUNCATED_LOG: &str = "logs truncated";
pub(crate) const CHANGED_MEMBERS: &str = "changes of the members stored";
pub(crate) const FAILED_REQUEST: &str = "failed requests of the operator";

/// An older event is no longer a reason for a strike.
const RECENT: Millis = 3 * TICK;

thread_local! {
    static PENDING: RefCell<Vec<Occurrence>> = RefCell::default();
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Occurrence {
    pub(crate) event: &'static str,
    pub(crate) node: usize,
    at: Millis,
}

fn logged() -> impl Iterator<Item = (&'static str, &'static str)> {
    events::LOGGED.into_iter().map(|(message, event)| (message, event.name())).chain(LOGGED)
}

pub(crate) fn require_coverage() {
    let others = [TRUNCATED_LOG, CHANGED_MEMBERS, FAILED_REQUEST];
    logged().map(|(_, event)| event).chain(others).for_each(|event| count(event, 0));
}

pub(crate) fn record(event: &'static str, node: usize) {
    count(event, 1);
    PENDING.with_borrow_mut(|pending| pending.push(Occurrence { event, node, at: now() }));
}

pub(super) fn record_log_line(line: &str, node: usize) {
    logged().filter(|(message, _)| line.contains(message)).for_each(|(_, event)| record(event, node));
}

/// Waits for a wanted event, which may also have happened just before. A later call can find the same one.
pub(crate) async fn next(limit: Millis, is_wanted: impl Fn(&Occurrence) -> bool) -> Option<Occurrence> {
    let find = || {
        PENDING.with_borrow_mut(|pending| {
            pending.retain(|occurrence| now() <= occurrence.at + RECENT);
            pending.iter().copied().find(&is_wanted)
        })
    };
    wait_for(limit, || find().is_some()).await;
    find()
}
