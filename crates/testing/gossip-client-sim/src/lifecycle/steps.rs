//! The maintenance operations on a running cluster, such as adding, removing and replacing nodes.

use anyhow::Result;
use gossip_client::OpId;
use gossip_testkit::schedule::{LinkFault, node_name};

use super::faults::{Faults, await_clients_before_removing, await_leader};
use super::gossipctl;
use super::identity::run_second_cluster;
use super::machines::{OldFolders, running_old_node};
use crate::load::shared::Shared;
use crate::nemesis::members::{others, retry, start_joining};
use crate::world::findings::{Checked, count, ensure};
use crate::world::network::LINK_FAULTS;
use crate::world::nodes::{self, Membership, Node};
use crate::world::random::{chance, pick, sample, within};
use crate::world::rules::{Excuse, Rule};
use crate::world::stale_views::StaleView;
use crate::world::time::{sleep, wait_for};

const MOST_MEMBERS: usize = 5;

#[derive(Clone, Copy, Debug)]
enum Step {
    Grow,
    Shrink,
    MoveMembers,
    LoseDisk,
    BootOldNode,
    StopOne,
    SecondCluster,
}

/// Makes a sweep inconclusive unless it has taken every kind of step.
pub(super) fn require_coverage() {
    for step in [
        Step::Grow,
        Step::Shrink,
        Step::MoveMembers,
        Step::LoseDisk,
        Step::BootOldNode,
        Step::StopOne,
        Step::SecondCluster,
    ] {
        count(&format!("lifecycle: {step:?}"), 0);
    }
}

/// Takes a random step. Before and after it, all members are ready voters.
pub(super) async fn take_one(shared: &Shared, faults: &mut Faults<'_>, old_folders: &mut OldFolders) -> Result<()> {
    let unknown = unknown_machines(shared);
    let step = draw(old_folders, !unknown.is_empty());
    tracing::info!("takes the step {step:?}");
    count(&format!("lifecycle: {step:?}"), 1);

    match step {
        Step::Grow => {
            // A lone node needs two more before it can lose its disk.
            let target = if chance(50) { nodes::cluster().len() + 1 } else { (nodes::cluster().len() + 1).max(3) };
            while nodes::cluster().len() < target {
                faults.around_change(grow()).await?;
                gossipctl::await_members().await?;
            }
        }
        Step::Shrink => {
            let target = if chance(70) { nodes::cluster().len() - 1 } else { 1 };
            while nodes::cluster().len() > target {
                let node = pick_dispensable_member().await;
                faults.around_change(remove(node)).await?;
                await_exit(node, old_folders).await?;
                gossipctl::await_members().await?;
            }
        }
        Step::MoveMembers => move_members(faults, old_folders).await?,
        Step::LoseDisk => lose_disk(faults).await?,
        Step::BootOldNode => {
            let unseen = old_folders.of_earlier_cluster();
            old_folders.boot(pick(&if unseen.is_empty() { old_folders.all() } else { unseen }));
            faults.during(sleep(within(500, 2_000))).await;
        }
        Step::StopOne => stop_one(faults).await?,
        Step::SecondCluster => {
            let machine = pick(&unknown);
            // An old node may expect a member at that address, and `init` would then be refused.
            old_folders.stop();
            old_folders.forget(machine);
            run_second_cluster(faults, machine).await?;
        }
    }
    gossipctl::await_members().await
}

/// The spare machines that are not among the workers' endpoints. A new client may rightly choose a cluster at any of those.
fn unknown_machines(shared: &Shared) -> Vec<usize> {
    let is_endpoint = |node: usize| shared.endpoints.get().is_some_and(|all| all.contains(&nodes::address(node)));
    let is_spare = |node: usize| nodes::with(node, |node| node.membership == Membership::Spare);
    nodes::all().filter(|node| is_spare(*node) && !is_endpoint(*node)).collect()
}

fn draw(old_folders: &OldFolders, has_unknown_machine: bool) -> Step {
    let size = nodes::cluster().len();
    let weights = [
        (Step::Grow, if size < MOST_MEMBERS { MOST_MEMBERS + 1 - size } else { 0 }),
        (Step::Shrink, if size > 1 { 3 } else { 0 }),
        (Step::MoveMembers, if size > 2 { 2 } else { 0 }),
        (Step::LoseDisk, if size > 2 { 4 } else { 0 }),
        (Step::BootOldNode, old_folders.all().len().min(1) + 5 * old_folders.of_earlier_cluster().len().min(1)),
        (Step::StopOne, if size > 2 { 2 } else { 0 }),
        (Step::SecondCluster, if has_unknown_machine { 2 } else { 0 }),
    ];
    let steps: Vec<Step> = weights.into_iter().flat_map(|(step, weight)| vec![step; weight]).collect();
    pick(&steps)
}

/// Often a founder or the leader. Returns once the clients must know another member.
async fn pick_dispensable_member() -> usize {
    let members = nodes::cluster();
    let is_founder = |node: &&usize| nodes::with(**node, |node| !node.flags.founders.is_empty());
    let founder = members.iter().find(is_founder).copied().filter(|_| chance(60));
    let node = founder.or(nodes::leader().filter(|_| chance(50))).unwrap_or_else(|| pick(&members));

    await_clients_before_removing(node).await;
    node
}

/// Adds a machine. It may still run an old node under the same name.
pub(crate) async fn grow() -> Result<()> {
    let members = nodes::cluster();
    let unused: Vec<usize> = nodes::all().filter(|node| !members.contains(node)).collect();
    let node = running_old_node().filter(|_| chance(50)).unwrap_or_else(|| pick(&unused));
    let add = format!("add {} {}", node_name(node), nodes::address(node));
    gossipctl::repeat(&format!("--op-id {} {add}", OpId::random())).await?;

    if nodes::is_up(node) {
        count("lifecycle: old nodes in the place of a new one", 1);
        sleep(within(300, 1_500)).await;
        nodes::kill(node);
    }
    nodes::with(node, Node::replace_disk);
    start_joining(node);

    // A lone founder may get `--join`, which applies from its next start.
    let is_lone_founder = |node: &usize| nodes::with(*node, |node| node.flags.founders.len() == 1);
    for founder in members.into_iter().filter(is_lone_founder).filter(|_| chance(50)) {
        let seeds = others(founder);
        nodes::with(founder, |founder| founder.flags.seeds = seeds);
    }

    // The promotion has no response of its own. A repeated `add` acknowledges it.
    gossipctl::await_promotions().await?;
    Ok(gossipctl::repeat(&add).await?)
}

pub(crate) async fn remove(node: usize) -> Result<()> {
    nodes::with(node, |node| node.membership = Membership::Leaving);
    Ok(gossipctl::repeat(&format!("--op-id {} remove {}", OpId::random(), node_name(node))).await?)
}

pub(crate) async fn await_exit(node: usize, old_folders: &mut OldFolders) -> Checked {
    let has_exited = wait_for(Excuse::Reaction.amount(), || !nodes::is_up(node)).await;
    old_folders.retire(node);
    ensure(has_exited, Rule::RemovedNodeRuns, || format!("{} was removed, but keeps running", node_name(node)))
}

/// Moves members to other machines while one is down. It may then know none of the other voters.
async fn move_members(faults: &mut Faults<'_>, old_folders: &mut OldFolders) -> Result<()> {
    let absent = pick_dispensable_member().await;
    nodes::kill(absent);
    for node in sample(&others(absent), pick(&[1, 2, 2])) {
        grow().await?;
        remove(node).await?;
        await_exit(node, old_folders).await?;
    }
    Ok(faults.crash_and_start_majority(StaleView::now()).await?)
}

/// A member gets an empty disk. It may start with its old flags before the operator replaces it.
async fn lose_disk(faults: &mut Faults<'_>) -> Result<()> {
    let node = pick_dispensable_member().await;
    let wipe = || {
        nodes::kill(node);
        nodes::with(node, Node::replace_disk);
    };
    wipe();
    nodes::with(node, |node| node.membership = Membership::Lost);
    if chance(80) {
        nodes::with(node, Node::start);
        faults.during(sleep(within(300, 3_000))).await;
    }

    nodes::with(node, |node| node.membership = Membership::Replacing);
    // `replace` can be repeated only until the node runs again.
    faults.during(gossipctl::repeat_after(&format!("replace {}", node_name(node)), wipe)).await?;

    // A founder that waits joins by itself. Otherwise the operator corrects `--join`, and starts the node.
    let seeds = others(node);
    let has_seed = nodes::with(node, |node| node.flags.seeds.iter().any(|seed| seeds.contains(seed)));
    if has_seed {
        await_rejoin(node).await?;
    }
    if !nodes::is_ready(node) {
        nodes::kill(node);
        nodes::with(node, |node| {
            node.flags.seeds = seeds;
            node.membership = Membership::Member;
            node.start();
        });
    }
    nodes::with(node, Node::admit);
    Ok(())
}

/// Waits until a replaced node has joined, or has exited.
pub(crate) async fn await_rejoin(node: usize) -> Checked {
    let has_decided = wait_for(Excuse::Reaction.amount(), || nodes::is_ready(node) || !nodes::is_up(node)).await;
    ensure(has_decided, Rule::NodeDoesNotRejoin, || format!("{} was replaced, but does not rejoin", node_name(node)))
}

async fn status_allows_stop() -> bool {
    gossipctl::run("status").await.1.contains("one more node may stop: yes")
}

/// All members must be healthy.
pub(crate) async fn await_allowed_stop() -> Checked {
    let is_allowed = retry(Excuse::Reaction.amount(), async || status_allows_stop().await.then_some(())).await;
    ensure(is_allowed, Rule::StopNotAllowed, || "all members are healthy, but `status` allows no stop".into())
}

/// Stops a node if `status` allows it. Some links between the followers may be cut, as by a wrong address.
async fn stop_one(faults: &mut Faults<'_>) -> Checked {
    let members = nodes::cluster();
    let followers = nodes::leader().map_or_else(|| members.clone(), others);
    let cuts = within(0, followers.len() as u64);
    for _ in 0..cuts {
        let ends = sample(&followers, 2);
        let link = if chance(50) { (ends[0], ends[1]) } else { (ends[1], ends[0]) };
        LINK_FAULTS.with_borrow_mut(|faults| faults.peers.insert(link, LinkFault::Drop));
    }

    let is_allowed = if cuts == 0 {
        await_allowed_stop().await?;
        true
    } else {
        sleep(Excuse::DeadConnection.amount() + 500).await;
        status_allows_stop().await
    };

    count("lifecycle: stops that status refused", (!is_allowed).into());
    if is_allowed {
        let node = nodes::leader().filter(|_| chance(80)).unwrap_or_else(|| pick(&members));
        let who = || format!("`status` allowed a stop, but without {} the cluster", node_name(node));
        faults.without(node, await_leader(who)).await?;
    }
    LINK_FAULTS.with_borrow_mut(|faults| faults.peers.clear());
    Ok(())
}
