//! Records what each node reports about itself, and its gossip view of the other nodes.
//!
//! Clients cannot publish gossip metadata, so the applied log index in a node's `Status`
//! is recorded as its publication. The `leader` entry is withdrawn while a node has no leader.
//! Views therefore need not contain that entry, but its version must never decrease in them.
//! Views are read from `Members`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gossip_client::Member;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::caller::Caller;
use super::reads::NodeAddress;
use super::values;
use crate::record::finding::{Finding, LoadCheck};

/// The pause between two rounds of final views.
const FINAL_INTERVAL: Duration = Duration::from_millis(125);

/// The gossip key that every view must contain.
const APPLIED: &str = "applied";

/// The version of each versioned metadata entry, by owner and key.
type Versions = BTreeMap<(String, String), i64>;

/// Polls the status and the gossip view of every node.
#[derive(Debug)]
pub struct Watcher {
    caller: Caller,
    nodes: Vec<NodeAddress>,
    interval: Duration,
    /// The last version that each node reported.
    published: Versions,
}

impl Watcher {
    /// Watches these nodes, with a pause of `interval` between two rounds.
    pub fn new(caller: Caller, nodes: Vec<NodeAddress>, interval: Duration) -> Self {
        Watcher { caller, nodes, interval, published: BTreeMap::new() }
    }

    /// Watches until the load is over.
    pub async fn run(mut self, load_ended: watch::Receiver<bool>) -> Self {
        while !*load_ended.borrow() {
            self.publications().await;
            self.views(false).await;
            sleep(self.interval).await;
        }
        self
    }

    /// Records each node's applied index and leader.
    /// An unchanged index is recorded too, because it may show that the node is stuck.
    pub async fn publications(&mut self) {
        for node in &self.nodes {
            let Some(status) = self.caller.status(node).await else { continue };
            let applied = i64::try_from(status.applied_index).unwrap_or(i64::MAX);
            self.published.insert((status.node.clone(), APPLIED.to_owned()), applied);
            self.caller.published(&status, APPLIED, applied);
        }
    }

    /// Reads each node's view; `None` for a node that does not respond.
    async fn views(&mut self, last: bool) -> Vec<Option<Vec<Member>>> {
        let mut views = Vec::new();
        for node in &self.nodes {
            views.push(self.caller.read_view(node, last).await.ok());
        }
        views
    }

    /// After the load, reads all views until they are complete and equal, for at most `limit`.
    /// Only the last views are final. Returns the time to converge, if they did,
    /// and an error for each view that lists a node twice.
    pub async fn settle(&mut self, limit: Duration) -> (Option<Duration>, Vec<String>) {
        let begun = Instant::now();
        loop {
            self.publications().await;
            let views = self.views(true).await;
            let responses = self.nodes.iter().zip(&views);
            let findings = responses.filter_map(|(node, view)| Self::check_members(&node.name, view.as_ref()?));
            let doubles = findings.map(|finding| finding.message).collect();
            if self.is_settled(&views) {
                return (Some(begun.elapsed()), doubles);
            }
            if begun.elapsed() > limit {
                return (None, doubles);
            }
            sleep(FINAL_INTERVAL).await;
        }
    }

    /// Checks that a node's view lists no member twice.
    pub fn check_members(node: &str, view: &[Member]) -> Option<Finding> {
        let mut seen = BTreeSet::new();
        let double = view.iter().find(|member| !seen.insert(&member.node))?;
        Some(Finding::of(LoadCheck::UniqueMembers, format!("the view of {node} lists {} twice", double.node)))
    }

    /// Compares the views as the history records them, because those are what invariant G1 compares.
    fn is_settled(&self, views: &[Option<Vec<Member>>]) -> bool {
        let Some(views) = views.iter().map(Option::as_deref).collect::<Option<Vec<_>>>() else { return false };
        let are_equal = views.windows(2).all(|pair| values::view(pair[0]) == values::view(pair[1]));
        are_equal && views.iter().all(|view| self.is_up_to_date(view))
    }

    fn is_up_to_date(&self, view: &[Member]) -> bool {
        let versions = versions(view);
        self.published.iter().all(|(fact, version)| versions.get(fact).is_some_and(|seen| seen >= version))
    }
}

fn versions(view: &[Member]) -> Versions {
    let facts = view.iter().flat_map(|member| {
        let versions = member.facts.iter().filter_map(|(key, value)| Some((key, values::version(key, value)?)));
        versions.map(|(key, version)| ((member.node.clone(), key.clone()), version))
    });
    facts.collect()
}

#[cfg(test)]
mod tests {
    use gossip_client::{Health, Options};

    use super::*;
    use crate::calls::{Duplicates, Start};
    use crate::record::recorder::Recorder;

    fn member(node: &str, facts: &[(&str, &str)]) -> Member {
        let facts = facts.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        Member { node: node.into(), health: Health::Alive.into(), facts, ..Member::default() }
    }

    fn watcher() -> Watcher {
        let caller = Caller::new(Start {
            endpoints: vec!["127.0.0.1:1".into()],
            options: Options::default(),
            tls: None,
            recorder: Recorder::start(),
            process: 0,
            step: 1,
            lease: Duration::from_secs(1),
            seed: 1,
            rate: 100.0,
            duplicates: Duplicates::default(),
        });
        let mut watcher = Watcher::new(caller.unwrap(), Vec::new(), Duration::ZERO);
        watcher.published.insert(("n1".into(), "applied".into()), 40);
        watcher
    }

    #[test]
    fn views_are_settled_when_they_are_complete_and_equal() {
        let now = || vec![member("n1", &[("applied", "41"), ("leader", "2@7")])];
        let watcher = watcher();
        assert!(watcher.is_settled(&[Some(now()), Some(now())]));
        assert!(!watcher.is_settled(&[Some(now()), None]), "a view is missing");
        let old = vec![member("n1", &[("applied", "39"), ("leader", "2@7")])];
        assert!(!watcher.is_settled(&[Some(old.clone()), Some(old)]), "both views lack the published version");
        let other = vec![member("n1", &[("applied", "41"), ("leader", "2@6")])];
        assert!(!watcher.is_settled(&[Some(now()), Some(other)]), "the views differ");
        let mut dead = now();
        dead[0].health = Health::Dead.into();
        assert!(!watcher.is_settled(&[Some(now()), Some(dead)]), "the views disagree on which nodes are alive");
    }

    #[test]
    fn every_recorded_entry_must_agree_even_without_a_version() {
        let watcher = watcher();
        let is_settled = |key, values: [&str; 2]| {
            watcher.is_settled(&values.map(|value| Some(vec![member("n1", &[("applied", "41"), (key, value)])])))
        };
        assert!(!is_settled("role", ["candidate", "follower"]));
        assert!(!is_settled("build", ["0.3.0", "0.4.0"]));
        assert!(is_settled("load", ["1", "2"]), "the history does not record this entry");
    }
}
