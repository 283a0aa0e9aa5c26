//! A view shows a node only at an address that the node itself has reported.

use std::collections::{HashMap, HashSet};

use crate::facts::Facts;
use crate::findings::Violation;
use crate::history::{Call, Name, Value, name};
use crate::invariants::g1::entry_value;

pub(super) fn check(facts: &Facts<'_>) -> Vec<Violation> {
    let views = || facts.calls.iter().filter(|call| call.f() == "read-view" && call.ok());
    let mut own: HashMap<Name<'_>, HashSet<&str>> = HashMap::new();
    for view in views() {
        let reader = view.input("node").map(name);
        for (node, address) in addresses(view).filter(|(node, _)| Some(node) == reader.as_ref()) {
            own.entry(node).or_default().insert(address);
        }
    }
    let mut violations = Vec::new();
    for view in views() {
        for (node, address) in addresses(view) {
            if own.get(&node).is_some_and(|known| !known.contains(address)) {
                let message = format!("a view shows {node} at {address}, which that node never reported");
                violations.push(facts.violation(message, [view.end()]));
            }
        }
    }
    violations
}

fn addresses<'a>(view: &Call<'a>) -> impl Iterator<Item = (Name<'a>, &'a str)> {
    let nodes = view.output("view").and_then(Value::as_map).into_iter().flat_map(|view| view.iter());
    nodes.filter_map(|(node, entries)| Some((name(node), entry_value(entries, "address")?)))
}
