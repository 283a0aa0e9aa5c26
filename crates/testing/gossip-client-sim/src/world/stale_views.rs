//! The members that clients may still take for the whole cluster, because they are new or a fault has kept them busy.

use std::cell::RefCell;

use super::nodes;
use super::time::{Millis, now};

thread_local! {
    /// The oldest is first.
    pub(crate) static STALE_VIEWS: RefCell<Vec<StaleView>> = RefCell::default();
}

/// The members at one time. Clients may not learn of others until a later one.
#[derive(Clone)]
pub(crate) struct StaleView {
    pub(crate) members: Vec<usize>,
    from: Millis,
    pub(crate) until: Millis,
}

impl StaleView {
    pub(crate) fn now() -> Self {
        StaleView { members: nodes::cluster(), from: now(), until: now() }
    }

    /// Lets clients keep this view for a further time. One that has not caught up with an earlier view keeps that too.
    pub(crate) fn keep_for(self, time: Millis) {
        let from = self.from;
        STALE_VIEWS.with_borrow_mut(|views| {
            views.retain(|view| view.until >= from);
            views.push(self);
            views.iter_mut().for_each(|view| view.until = view.until.max(now() + time));
        });
    }
}

/// The members that every client knows, or `None` if that is all of them.
pub(super) fn known_to_clients() -> Option<Vec<usize>> {
    let stale = STALE_VIEWS.with_borrow(|views| Some(views.iter().find(|view| view.until >= now())?.members.clone()));

    // A client learns a node's new port only from the other nodes.
    let has_moved = |node: &usize| nodes::with(*node, |node| node.port != nodes::FIRST_PORT);
    let unmoved = || nodes::all().filter(|node| !has_moved(node)).collect();
    stale.or_else(|| nodes::all().any(|node| has_moved(&node)).then(unmoved))
}
