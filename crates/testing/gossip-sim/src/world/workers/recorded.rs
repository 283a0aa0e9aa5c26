//! Decides which calls are recorded in the history.

use gossip_check::history::Value;
use gossip_core::coordination::{Query, RunId, TenantQuery};

use crate::history;
use crate::world::request::Request;

/// Whether calls about this run are recorded in the history. Auxiliary (side) runs are not recorded.
pub(in crate::world) fn is_recorded_run(run: &RunId) -> bool {
    run.as_str().starts_with(['r', super::throwaway::INITIAL])
}

/// The call's `:f` and `:value`.
pub(super) fn recorded(ask: &Request) -> (&'static str, Option<Value>) {
    match ask {
        Request::Submit { command, .. } => (command.op.name(), Some(history::invocation(command))),
        Request::Query { query, stale } => {
            let with_staleness = |value: Value| Some(if *stale { value.with("stale", true) } else { value });
            match &query.query {
                Query::Shard { run, shard } => {
                    ("read-shard", with_staleness(Value::map([("run", run.as_str()), ("shard", shard.as_str())])))
                }
                Query::Run { run } => ("read-run", with_staleness(Value::map([("run", run.as_str())]))),
                _ => ("read", None),
            }
        }
        Request::Change(_) => ("change", None),
    }
}

/// Whether the call is recorded.
pub(super) fn is_recorded(ask: &Request) -> bool {
    match ask {
        Request::Submit { command, .. } => is_recorded_run(&command.run),
        Request::Query { query: TenantQuery { query: Query::Shard { run, .. } | Query::Run { run }, .. }, .. } => {
            is_recorded_run(run)
        }
        _ => false,
    }
}
