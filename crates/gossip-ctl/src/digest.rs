//! `gossipctl digest`: checks that all members have the same state.

use std::io::{self, Write};

use gossip_client::{Agreement, Client, ComparedNode, Comparison};
use serde_json::{Value, json};

use crate::failure::Failure;
use crate::global::Global;
use crate::show::{printable, table};

pub(crate) async fn compare(client: &Client, global: &Global, out: &mut dyn Write) -> Result<(), Failure> {
    let warnings = warnings(global);
    // With --json, stderr is reserved for the error object.
    for warning in warnings.iter().filter(|_| !global.json) {
        let _ = writeln!(io::stderr(), "gossipctl: {warning}");
    }
    let comparison = client.compare_states().await?;
    let summary = printable(&comparison.to_string());
    let (verdict, outcome) = match comparison.agreement() {
        Agreement::Equal => ("equal", Ok(())),
        Agreement::Different => ("different", Err(Failure::StatesDiffer(summary.clone()))),
        Agreement::Unknown(_) => ("unknown", Err(Failure::NotCompared(summary.clone()))),
    };
    let Comparison { index, nodes, .. } = &comparison;
    let printed = if global.json {
        let nodes: Vec<Value> = nodes.iter().map(node_json).collect();
        let result =
            json!({ "verdict": verdict, "summary": summary, "index": index, "nodes": nodes, "warnings": warnings });
        writeln!(out, "{result}")
    } else {
        let table = table(&["NODE", "DIGEST", "BUILD"], &nodes.iter().map(node_row).collect::<Vec<_>>());
        // A failure prints its summary as an error.
        if outcome.is_ok() { writeln!(out, "{table}\n{summary}") } else { writeln!(out, "{table}") }
    };
    // A closed pipe must not hide the verdict.
    outcome.and(printed.map_err(Failure::from))
}

/// The flags that do not have their usual effect.
fn warnings(global: &Global) -> Vec<&'static str> {
    let flags = [
        (global.node.is_some(), "--node only selects the node that lists the members: digest compares all of them"),
        (global.stale, "--stale is ignored: digest needs a majority, and compares the latest state"),
        (global.at_least.is_some(), "--at-least does not select the entry: digest compares the latest state"),
        (global.op_id.is_some(), "--op-id is ignored: digest changes nothing"),
        (global.tenant != "default", "--tenant is ignored: digest covers all tenants"),
    ];
    flags.into_iter().filter(|(is_given, _)| *is_given).map(|(_, warning)| warning).collect()
}

fn digest(node: &ComparedNode) -> Option<String> {
    node.response.as_ref().ok().map(|response| hex::encode(&response.digest)).filter(|digest| !digest.is_empty())
}

fn build(node: &ComparedNode) -> Option<String> {
    node.response.as_ref().ok().map(|response| response.build.clone())
}

fn node_json(node: &ComparedNode) -> Value {
    json!({ "node": node.node, "digest": digest(node), "build": build(node), "error": node.response.as_ref().err() })
}

fn node_row(node: &ComparedNode) -> Vec<String> {
    [Some(node.node.clone()), digest(node), build(node)].map(|cell| printable(cell.as_deref().unwrap_or("-"))).into()
}
