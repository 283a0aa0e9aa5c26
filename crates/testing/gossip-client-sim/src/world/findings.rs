//! The violations that are found while a seed runs, and the counts of the events that a sweep must reach.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;

use super::hosts::{self, Host};
use super::rules::{Id, Rule};
use super::time::{Millis, now};

/// How often each event occurred.
pub(crate) type Coverage = BTreeMap<String, u64>;

thread_local! {
    pub(crate) static VIOLATIONS: RefCell<Vec<Finding>> = RefCell::default();
    pub(crate) static COVERAGE: RefCell<Coverage> = RefCell::default();
}

/// A violation, with its time and host.
#[derive(Clone, Debug)]
pub(crate) struct Finding {
    pub(crate) rule: Rule,
    pub(crate) id: Id,
    pub(crate) message: String,
    pub(crate) time: Millis,
    /// `None` if it concerns the whole cluster.
    pub(crate) host: Option<Host>,
}

pub(crate) type Checked = Result<(), Finding>;

impl Finding {
    /// A violation at this moment, on the running host.
    pub(crate) fn new(rule: Rule, message: impl Into<String>) -> Self {
        let host = hosts::current().map(|(host, _)| host).filter(|host| *host != Host::Operator);
        Finding { rule, id: rule.id(), message: message.into(), time: now(), host }
    }

    pub(crate) fn at(self, time: Millis, host: Host) -> Self {
        Finding { time, host: Some(host), ..self }
    }

    pub(crate) fn on_node(self, node: usize) -> Self {
        Finding { host: Some(Host::Node(node)), ..self }
    }

    pub(crate) fn report(self) {
        VIOLATIONS.with_borrow_mut(|all| all.push(self));
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let host = self.host.map_or("the cluster".into(), Host::name);
        write!(f, "{host} at {} ms: {}", self.time, self.message)
    }
}

impl std::error::Error for Finding {}

/// Reports a violation at this moment, on the running host.
pub(crate) fn violation(rule: Rule, message: impl Into<String>) {
    Finding::new(rule, message).report();
}

pub(crate) fn ensure(holds: bool, rule: Rule, message: impl FnOnce() -> String) -> Checked {
    if holds { Ok(()) } else { Err(Finding::new(rule, message())) }
}

/// A sweep is inconclusive if an event was counted, but never occurred.
pub(crate) fn count(event: &str, times: usize) {
    COVERAGE.with_borrow_mut(|coverage| *coverage.entry(event.into()).or_default() += times as u64);
}
