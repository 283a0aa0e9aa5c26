//! Collects each node's log and metrics.

use std::cell::RefCell;
use std::io;

use metrics::{Counter, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::prelude::*;

use super::findings::{count, violation};
use super::hosts::{self, Host};
use super::rules::Rule;
use super::time::{Millis, now};
use super::{nodes, rare, recovery};

/// Counters, and the events that they show.
const COUNTED: [(&str, &str); 2] =
    [("gossip_forwarded_requests_total", "requests forwarded"), ("gossip_pipelined_calls_total", "requests pipelined")];

thread_local! {
    pub(crate) static LINES: RefCell<Vec<Line>> = RefCell::default();
}

#[derive(Debug)]
pub(crate) struct Line {
    pub(crate) at: Millis,
    pub(crate) host: Host,
    pub(crate) text: String,
}

pub(crate) fn install(level: LevelFilter) {
    let filter = Targets::new().with_default(LevelFilter::WARN).with_target("gossip", level);
    // Some rare events have only debug messages, and the level must not change the run.
    let filter = filter.with_target("gossip_storage", LevelFilter::DEBUG);
    let lines = tracing_subscriber::fmt::layer().without_time().with_ansi(false).with_writer(|| NodeLog);
    tracing_subscriber::registry().with(lines).with(filter).init();
    metrics::set_global_recorder(NodeMetrics).expect("a process runs one seed");
    COUNTED.iter().for_each(|(_, event)| count(event, 0));
}

/// Receives one line in each write.
struct NodeLog;

impl io::Write for NodeLog {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some((host, _)) = hosts::current().filter(|_| !recovery::IS_CHECKING.get()) else { return Ok(bytes.len()) };
        let text = String::from_utf8_lossy(bytes).trim().to_owned();
        let may_fail = |node| nodes::with(node, |node| node.may_fail());
        if text.starts_with("ERROR") && !hosts::current_node().is_none_or(may_fail) {
            violation(Rule::NodeLogsError, format!("it logged {text}"));
        }
        hosts::current_node().into_iter().for_each(|node| rare::record_log_line(&text, node));
        LINES.with_borrow_mut(|lines| lines.push(Line { at: now(), host, text }));
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[derive(Debug)]
struct NodeMetrics;

impl Recorder for NodeMetrics {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    /// The nodes look these counters up for each increment.
    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        if let Some((_, event)) = COUNTED.iter().find(|(name, _)| *name == key.name()) {
            count(event, 1);
        }
        Counter::noop()
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        let Some(node) = hosts::current_node() else { return Gauge::noop() };
        let labels: Vec<String> = key.labels().map(|label| format!("{}={:?}", label.key(), label.value())).collect();
        let name =
            if labels.is_empty() { key.name().into() } else { format!("{}{{{}}}", key.name(), labels.join(",")) };
        nodes::with(node, |node| match node.running_process() {
            Some(process) => Gauge::from_arc(process.gauges.entry(name).or_default().clone()),
            None => Gauge::noop(),
        })
    }

    fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::noop()
    }
}
