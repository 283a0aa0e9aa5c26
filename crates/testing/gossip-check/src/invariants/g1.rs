//! Invariant G1, convergence: every live node's gossip view becomes the same.
//!
//! The check compares each node's last final view separately,
//! because a union would mask a metadata entry that one node lacks.
//! All views must be equal, and must contain every published entry at its published version or a later one.
//! A node that was queried for its view must respond at least once.
//!
//! The views and metadata of nodes that may still have faults at the end are ignored ([`crate::facts::healing`]).

use std::collections::{BTreeMap, BTreeSet, HashMap};

use crate::facts::{Facts, is_final};
use crate::findings::Tally;
use crate::history::{Call, Name, Value, name};
use crate::rules::Rule;

/// The version of each metadata entry in a view, by node and key.
pub(super) type Versions<'a> = HashMap<(Name<'a>, Name<'a>), Option<i64>>;

pub(super) fn check(facts: &Facts<'_>) -> Tally {
    let mut tally = Tally::default();
    let Some(still_faulty) = facts.healing.still_faulty() else { return tally };
    let mut views: BTreeMap<Name<'_>, &Call<'_>> = BTreeMap::new();
    for call in facts.final_reads("read-view") {
        let node = call.input("node").map(name).unwrap_or_default();
        let last = views.entry(node).or_insert(call);
        if last.end() < call.end() {
            *last = call;
        }
    }
    silent_nodes(facts, &views, &mut tally);
    views.retain(|node, _| !still_faulty.contains(node));
    for ((node_a, a), (node_b, b)) in views.iter().zip(views.iter().skip(1)) {
        let different = if still_faulty.is_empty() {
            a.output("view") != b.output("view")
        } else {
            entries(a, still_faulty) != entries(b, still_faulty)
        };
        let message = || format!("nodes {node_a} and {node_b} end with different views");
        tally.add(Rule::DifferentViews, different.then(|| facts.violation(message(), [a.end(), b.end()])));
    }
    for (reader, view) in &views {
        missing(facts, reader, view, &mut tally);
    }
    tally
}

/// A view without the nodes in `excluded`.
fn entries<'a>(view: &Call<'a>, excluded: &BTreeSet<Name<'_>>) -> BTreeMap<Name<'a>, &'a Value> {
    let nodes = view.output("view").and_then(Value::as_map).into_iter().flat_map(|v| v.iter());
    nodes.map(|(node, entries)| (name(node), entries)).filter(|(node, _)| !excluded.contains(node)).collect()
}

/// Nodes that were queried for their view and never responded.
fn silent_nodes(facts: &Facts<'_>, views: &BTreeMap<Name<'_>, &Call<'_>>, tally: &mut Tally) {
    let mut silent: BTreeMap<Name<'_>, Vec<usize>> = BTreeMap::new();
    for call in facts.calls.iter().filter(|c| c.f() == "read-view" && is_final(c)) {
        let node = call.input("node").map(name).unwrap_or_default();
        if !views.contains_key(&node) && facts.healing.must_serve(&node) {
            silent.entry(node).or_default().push(call.completed_at.unwrap_or(call.at));
        }
    }
    for (node, places) in silent {
        tally.add(Rule::MissingView, Some(facts.violation(format!("node {node} never returned its view"), places)));
    }
}

/// Views map node to key to version, or to a map with `:version`.
pub(super) fn versions<'a>(view: &Call<'a>) -> Versions<'a> {
    let mut versions = HashMap::new();
    for (node, keys) in view.output("view").and_then(Value::as_map).into_iter().flat_map(|v| v.iter()) {
        for (key, fact) in keys.as_map().into_iter().flat_map(|k| k.iter()) {
            let version = fact.as_i64().or_else(|| fact.get("version").and_then(Value::as_i64));
            versions.insert((name(node), name(key)), version);
        }
    }
    versions
}

/// Reports published metadata entries that are missing or outdated in a node's view.
fn missing(facts: &Facts<'_>, reader: &str, view: &Call<'_>, tally: &mut Tally) {
    let versions = versions(view);
    for publish in facts.calls.iter().filter(|c| c.f() == "publish" && c.ok() && c.end() < view.at) {
        let node = publish.output("node").map(name).unwrap_or_default();
        if !facts.healing.must_serve(&node) {
            continue;
        }
        let key = publish.output("key").map(name).unwrap_or_default();
        let version = publish.output_int("version");
        let seen = versions.get(&(node.clone(), key.clone())).copied().flatten();
        let stale = seen.is_none_or(|seen| version.is_some_and(|version| seen < version));
        // A node has its own entries without gossip.
        tally.count += u64::from(node != reader);
        let violation = stale.then(|| {
            let of = |v: Option<i64>| v.map_or_else(|| "none".to_owned(), |v| v.to_string());
            let message =
                format!("node {reader} never saw {key} of {node} at version {} (has {})", of(version), of(seen));
            facts.violation(message, [publish.end(), view.end()])
        });
        tally.report(Rule::MissingEntry, violation);
    }
}

/// The value of one of a node's entries in a view. The local tier names them with keywords,
/// and Jepsen with strings.
pub(super) fn entry_value<'a>(entries: &'a Value, wanted: &str) -> Option<&'a str> {
    let (_, entry) = entries.as_map()?.iter().find(|(key, _)| key.name() == Some(wanted))?;
    entry.get("value")?.name()
}
