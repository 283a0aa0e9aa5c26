//! Extracts the report's figures from `history.edn`.

use std::collections::BTreeMap;

use gossip_edn::Value;

use super::convergence::Convergence;
use super::edn::{get, is_key};

/// Latencies in milliseconds: median, 95th and 99th percentile, maximum.
pub(super) type Quantiles = [f64; 4];

#[derive(Debug, Default)]
pub(super) struct History {
    pub(super) operations: u64,
    pub(super) answered: u64,
    /// Whether the last operation that each client process completed got a response.
    last: BTreeMap<i64, bool>,
    pub(super) nanos: i64,
    pub(super) partitioned: bool,
    pub(super) quantiles: Option<Quantiles>,
    pub(super) convergence: Convergence,
}

impl History {
    /// Parses a history. Errors include the line number.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let mut history = History::default();
        let mut open = BTreeMap::new();
        let mut delays = Vec::new();

        for (line, op) in text.lines().enumerate().filter(|(_, op)| !op.trim().is_empty()) {
            let malformed = |problem: String| format!("line {}: {problem}", line + 1);
            let op = op.parse::<Value>().map_err(|e| malformed(e.to_string()))?;
            let field = |name| get(&op, &[name]).ok_or_else(|| malformed(format!(":{name} is missing")));
            let &Value::Int(time) = field("time")? else { return Err(malformed(":time is not an integer".into())) };
            let kind = field("type")?;

            history.nanos = history.nanos.max(time);
            match field("process")? {
                Value::Int(process) if is_key(kind, "invoke") => {
                    history.operations += 1;
                    open.insert(*process, time);
                }
                Value::Int(process) => {
                    let began = open.remove(process);
                    let answered = is_key(kind, "ok") || (is_key(kind, "fail") && is_answer(&op));
                    history.answered += u64::from(answered);
                    history.last.insert(*process, answered);
                    if let Some(began) = began.filter(|_| is_key(kind, "ok")) {
                        delays.push(time.saturating_sub(began) as f64 / 1e6);
                        history.add_success(&op, began, time);
                    }
                }
                _ => history.add_nemesis(&op, time),
            }
        }

        history.quantiles = quantiles(delays);
        Ok(history)
    }

    fn add_success(&mut self, op: &Value, began: i64, ended: i64) {
        let Some(value) = get(op, &["value"]) else { return };
        if is_function(op, "broadcast") || is_function(op, "add") {
            self.convergence.acknowledged(value.to_string(), ended);
        } else if is_function(op, "read") {
            let values = match value {
                Value::Vec(values) | Value::List(values) | Value::Set(values) => {
                    values.iter().map(Value::to_string).collect()
                }
                Value::Nil => Default::default(),
                // Counters and registers have no set of values to track.
                _ => return,
            };
            self.convergence.read(began, &values);
        }
    }

    /// Each nemesis operation appears twice: as a request, and with its result.
    fn add_nemesis(&mut self, op: &Value, time: i64) {
        let value = get(op, &["value"]);
        if is_function(op, "start-partition") {
            // The result lists which nodes are cut off from which.
            self.partitioned |= matches!(value, Some(Value::Vec(_)));
            self.convergence.partitioned(time);
        } else if is_function(op, "stop-partition") && value.is_some_and(|value| is_key(value, "network-healed")) {
            self.convergence.healed(time);
        }
    }

    /// The nodes that did not respond to their last request. Client processes are assigned to the nodes round-robin,
    /// and the process that replaces a crashed one uses the same node.
    pub(super) fn silent(&self, nodes: usize) -> Vec<String> {
        let mut last = BTreeMap::new();
        for (process, answered) in &self.last {
            last.insert(process.rem_euclid(nodes.max(1) as i64), answered);
        }
        last.into_iter().filter(|(_, answered)| !**answered).map(|(node, _)| format!("n{node}")).collect()
    }
}

fn is_function(op: &Value, name: &str) -> bool {
    get(op, &["f"]).is_some_and(|f| is_key(f, name))
}

/// Whether an operation failed in a way that its workload expects: a `cas` with another value, or a missing key.
fn is_answer(op: &Value) -> bool {
    let Some(Value::Vec(error)) = get(op, &["error"]) else { return false };
    let answers = ["precondition-failed", "key-does-not-exist"];
    error.first().is_some_and(|name| answers.iter().any(|answer| is_key(name, answer)))
}

fn quantiles(mut all: Vec<f64>) -> Option<Quantiles> {
    all.sort_by(f64::total_cmp);
    let last = all.len().checked_sub(1)?;
    Some([0.5, 0.95, 0.99, 1.0].map(|q| all[(last as f64 * q).round() as usize]))
}
