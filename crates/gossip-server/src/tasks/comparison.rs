//! Compares this node's state with the other members', and quarantines it if it differs from the majority's.
//!
//! The leader marks a log entry. Each member hashes its state at that entry, and publishes the digest by gossip. Each
//! then reaches its own verdict, so a leader that differs is found like any other node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use gossip_common::condition::{DIFFERS, STATE};
use gossip_core::consensus::{ComparedState, Member, NodeId};
use gossip_core::gossip::MemberView;
use gossip_core::gossip::keys::{APPLIED, BUILD};
use metrics::{counter, gauge};
use tokio::time::{Instant, MissedTickBehavior};

use crate::cluster::digests::{MemberDigest, Verdict, hash_state};
use crate::driver::Handle;
use crate::gossip::GossipView;
use crate::store::IdentityFile;
use crate::system::os::thread;

/// The gossip entry with a node's newest digest, as `hash@index`. It is empty from the node's start until its first
/// comparison, and [`PENDING`] during that.
const DIGEST: &str = "digest";
const PENDING: &str = "pending";

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The shortest time between two comparisons, so that the digests of one can spread before the next.
const SHORTEST_PAUSE: Duration = Duration::from_secs(2);
/// How long two nodes that differ wait for the digests that may form a majority.
const MAJORITY_TIMEOUT: Duration = Duration::from_secs(5);

type Views = BTreeMap<NodeId, MemberView>;

struct Comparison {
    id: NodeId,
    core: Handle,
    gossip: GossipView,
    identity_file: Arc<IdentityFile>,
    /// The log index of the newest comparison, or 0.
    index: u64,
    /// When this node computed that digest, or else when it started.
    hashed_at: Instant,
    /// The earliest time at which this node may start a comparison.
    paused_until: Instant,
    verdict: Verdict,
    disputed_since: Option<Instant>,
    /// The nodes that were last reported to consensus.
    quarantined: Option<BTreeSet<NodeId>>,
}

/// Runs until the node stops. A leader starts a comparison after each `interval`, and after a member has started.
pub(crate) async fn run(core: Handle, gossip: GossipView, identity_file: Arc<IdentityFile>, interval: Duration) {
    let Some(page) = core.status().await else { return };
    let verdict = if page.quarantined { Verdict::Differs } else { Verdict::Unchecked };
    if page.quarantined {
        tracing::error!("this node's state differed from the majority's before its restart: it serves no clients");
    }
    gossip.announce(DIGEST, String::new());
    counter!("gossip_state_digests_total").increment(0);

    let member_list = core.members();
    let now = Instant::now();
    let mut comparison = Comparison {
        id: page.status.id,
        core,
        gossip,
        identity_file,
        index: 0,
        hashed_at: now,
        paused_until: now,
        verdict,
        disputed_since: None,
        quarantined: None,
    };

    let mut polls = tokio::time::interval(POLL_INTERVAL);
    polls.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while member_list.has_changed().is_ok() {
        polls.tick().await;
        let members = member_list.borrow().nodes.clone();
        let views = comparison.gossip.members();
        let was_quarantined = comparison.is_quarantined();
        comparison.update_verdict(&members, &views);
        comparison.publish(&members, &views);
        if comparison.is_quarantined() != was_quarantined {
            comparison.store_verdict().await;
        }

        match comparison.core.compared_state().await {
            Some(state) => comparison.hash(state).await,
            None => comparison.start_if_due(&members, &views, interval),
        }
    }
}

impl Comparison {
    fn is_quarantined(&self) -> bool {
        self.verdict == Verdict::Differs
    }

    fn start_if_due(&mut self, members: &[Member], views: &Views, interval: Duration) {
        // A member that is behind will still reach the previous mark.
        let has_started = |node: &MemberView| {
            let lacks_digest = node.facts.get(DIGEST).is_some_and(String::is_empty);
            lacks_digest && node.state.status.is_live() && node.fact(APPLIED) >= Some(self.index)
        };
        let mut nodes = members.iter().filter_map(|member| views.get(&member.id));
        let is_due = self.hashed_at.elapsed() >= interval || nodes.any(has_started);
        if is_due && members.len() > 1 && self.core.is_ready() && Instant::now() >= self.paused_until {
            self.core.compare();
            self.paused_until = Instant::now() + SHORTEST_PAUSE;
        }
    }

    async fn hash(&mut self, ComparedState { index, encode }: ComparedState) {
        if self.index == 0 {
            self.gossip.announce(DIGEST, PENDING.into());
        }
        let Ok(hash) = thread::spawn_blocking(async { hash_state(encode) }).await else { return };
        self.gossip.announce(DIGEST, format!("{}@{index}", hex::encode(hash)));
        counter!("gossip_state_digests_total").increment(1);
        self.index = index;
        self.hashed_at = Instant::now();
        self.paused_until = self.hashed_at + SHORTEST_PAUSE;
    }

    fn update_verdict(&mut self, members: &[Member], views: &Views) {
        let own = members.iter().find(|member| member.id == self.id);
        let Some(own) = own.and_then(|member| digest_of(member, views)) else { return };
        let all: Vec<_> = members.iter().filter_map(|member| digest_of(member, views)).collect();
        let voters = members.iter().filter(|member| member.voter).count();
        let verdict = Verdict::of(&own, &all, voters);
        match verdict {
            Verdict::Unchecked => return,
            Verdict::Agrees | Verdict::Differs => self.disputed_since = None,
            Verdict::Disputed => {
                let since = *self.disputed_since.get_or_insert_with(Instant::now);
                // Only a majority ends a quarantine.
                if self.is_quarantined() || since.elapsed() < MAJORITY_TIMEOUT {
                    return;
                }
            }
        }
        if verdict != self.verdict {
            self.verdict = verdict;
            log(verdict, own.index);
        }
    }

    /// Reports the verdict to consensus, the other nodes and the metrics.
    fn publish(&mut self, members: &[Member], views: &Views) {
        let reports_difference = |node: &MemberView| node.facts.get(STATE).is_some_and(|state| state == DIFFERS);
        let differs = |id: &NodeId| {
            if *id == self.id { self.is_quarantined() } else { views.get(id).is_some_and(reports_difference) }
        };
        let nodes: BTreeSet<NodeId> = members.iter().map(|member| member.id).chain([self.id]).filter(differs).collect();
        if self.quarantined.as_ref() != Some(&nodes) {
            self.core.quarantine(nodes.clone());
            self.quarantined = Some(nodes);
        }
        self.gossip.announce(STATE, self.verdict.name().into());
        gauge!("gossip_state_differs").set(u8::from(self.is_quarantined()));
        gauge!("gossip_state_disputed").set(u8::from(self.verdict == Verdict::Disputed));
    }

    async fn store_verdict(&self) {
        let identity_file = Arc::clone(&self.identity_file);
        let index = self.is_quarantined().then_some(self.index);
        if let Ok(Err(error)) = thread::spawn_blocking(async move { identity_file.set_differs(index) }).await {
            tracing::warn!(%error, "cannot record the result of the comparison in the data folder");
        }
    }
}

fn digest_of<'a>(member: &Member, views: &'a Views) -> Option<MemberDigest<'a>> {
    let facts = &views.get(&member.id)?.facts;
    let (hash, index) = facts.get(DIGEST)?.split_once('@')?;
    Some(MemberDigest { is_voter: member.voter, build: facts.get(BUILD)?, index: index.parse().ok()?, hash })
}

fn log(verdict: Verdict, index: u64) {
    match verdict {
        Verdict::Unchecked => {}
        Verdict::Agrees => tracing::info!(index, "this node has the same state as the majority"),
        Verdict::Differs => tracing::error!(
            index,
            "this node's state differs from the majority's: it serves no clients. Keep its data folder"
        ),
        Verdict::Disputed => tracing::error!(
            index,
            "this node's state differs from another node's, and no majority agrees: both keep serving"
        ),
    }
}
