//! Slow, paused and one-way partitioned nodes never cause a healthy node to be declared dead.

use std::time::Duration;

use gossip_core::gossip::Event;
use gossip_core::gossip::membership::Status;
use gossip_core::time::Time;

use crate::faults::{Cut, FalsePositives, OneWay, false_positives, one_way, slow, stalling};
use crate::net::{Net, Plan};

const SECOND: Duration = Duration::from_secs(1);

/// The result of one scenario's checks. The planted-bug tests run the same checks and expect an error.
pub(crate) type Verdict = Result<(), String>;

fn ensure(holds: bool, what: &str, false_positives: impl std::fmt::Debug) -> Verdict {
    if holds { Ok(()) } else { Err(format!("{what}: {false_positives:?}")) }
}

/// While one node pauses for 4 s of every 6 s, no node declares a healthy one dead. Without message loss, none is even
/// suspected.
pub(crate) fn check_paused_node(nodes: u64, plan: Plan) -> Verdict {
    let lossless = plan.loss == 0.0;
    let false_positives = stalling(nodes, plan);
    ensure(false_positives.deaths + false_positives.deaths_by_faulty == 0, "deaths", false_positives)?;
    ensure(
        !lossless || false_positives.suspicions + false_positives.suspicions_by_faulty == 0,
        "suspicions without loss",
        false_positives,
    )
}

#[test]
#[ignore = "slow"]
fn paused_node_does_not_affect_healthy_nodes() {
    for nodes in [3, 5, 25] {
        for seed in 0..20 {
            for loss in [0.0, 0.1] {
                let verdict = check_paused_node(nodes, Plan { seed, loss, ..Plan::default() });
                assert_eq!(verdict, Ok(()), "n = {nodes}, seed {seed}, loss {loss}");
            }
        }
    }
}

/// Several nodes pause at once, for different durations.
#[test]
#[ignore = "slow"]
fn several_paused_nodes_do_not_affect_healthy_nodes() {
    for seed in 0..20 {
        let mut net = Net::joined(25, Plan { seed, ..Plan::default() });
        for round in 0..20 {
            for id in 1..=6 {
                net.stall(id, Duration::from_millis(2500 + 500 * ((round + id) % 4)));
            }
            net.run(6 * SECOND);
        }
        assert_eq!(false_positives(&net, |node| node > 6), FalsePositives::default(), "seed {seed}");
    }
}

/// All messages to and from one node take 0.6 s, longer than the probe timeout.
/// That node suspects a peer once or twice and then extends its timeouts.
/// With three nodes it gets less feedback, and raises a few more suspicions in two minutes.
/// No node is declared dead.
pub(crate) fn check_slow_node(nodes: u64, plan: Plan) -> Verdict {
    let false_positives = slow(nodes, plan, Duration::from_millis(600));
    ensure(false_positives.deaths + false_positives.deaths_by_faulty == 0, "deaths", false_positives)?;
    let most = if nodes > 3 { 2 } else { 6 };
    ensure(false_positives.suspicions_by_faulty <= most, "suspicions", false_positives)
}

#[test]
#[ignore = "slow"]
fn slow_node_extends_its_timeouts() {
    for nodes in [3, 5, 25] {
        let verdicts = (0..20).map(|seed| check_slow_node(nodes, Plan { seed, ..Plan::default() }));
        let bad: Vec<_> = verdicts.enumerate().filter(|(_, verdict)| verdict.is_err()).collect();
        assert!(bad.is_empty(), "n = {nodes}, by seed: {bad:?}");
    }
}

/// During and after a one-way partition of one node, no healthy node declares another dead, and the views converge. A
/// node that cannot receive is trusted until it is declared dead, which causes at most two suspicions per healthy node
/// on average. A node that cannot send considers all peers dead when it reconnects, so each healthy node may suspect
/// every other healthy node once.
pub(crate) fn check_one_way_partition(nodes: u64, plan: Plan, cut: Cut) -> Verdict {
    let lossless = plan.loss == 0.0;
    let OneWay { during, healing, net } = one_way(nodes, plan, cut);
    ensure(during.deaths == 0, "deaths", during)?;
    ensure(healing.deaths == 0, "deaths after healing", healing)?;
    if !lossless {
        return Ok(());
    }
    let others = nodes as usize - 1;
    let most = if cut == Cut::Inbound { 2 * others } else { 0 };
    ensure(during.suspicions <= most, "suspicions", during)?;
    ensure(healing.suspicions <= others * (others - 1), "suspicions after healing", healing)?;
    let all: Vec<u64> = (1..=nodes).collect();
    ensure(net.agreed(&all), "not healed", healing)
}

#[test]
#[ignore = "slow"]
fn one_way_partition_does_not_affect_other_nodes() {
    for nodes in [3, 5, 25] {
        for cut in [Cut::Inbound, Cut::Outbound] {
            for seed in 0..5 {
                for loss in [0.0, 0.05] {
                    let verdict = check_one_way_partition(nodes, Plan { seed, loss, ..Plan::default() }, cut);
                    assert_eq!(verdict, Ok(()), "n = {nodes}, {cut:?}, seed {seed}, loss {loss}");
                }
            }
        }
    }
}

/// Counts suspicions between healthy nodes in the two minutes after a node that cannot receive was declared dead. That
/// node suspects its peers one by one, slowly, because its local health score is at the maximum.
pub(crate) fn suspicions_with_inbound_cut(plan: Plan) -> usize {
    let mut net = Net::joined(25, plan);
    net.cut.extend((1..=25).filter(|id| *id != 2).map(|id| (id, 2)));
    while !(1..=25).all(|id| id == 2 || net.status(id, 2) == Some(Status::Dead)) {
        net.run(SECOND);
        assert!(net.now < Time::from_millis(300_000), "a node that cannot receive must be declared dead");
    }
    net.reset_counters();
    net.run(120 * SECOND);
    let of_healthy = |by: u64, event: &Event| by != 2 && matches!(event, Event::MemberSuspect(node) if *node != 2);
    net.events.iter().filter(|(_, by, event)| of_healthy(*by, event)).count()
}

/// A node that cannot receive suspects every peer. Once it is declared dead, its membership updates are ignored.
#[test]
#[ignore = "slow"]
fn suspicions_from_a_dead_node_are_ignored() {
    for seed in 0..20 {
        assert_eq!(suspicions_with_inbound_cut(Plan { seed, ..Plan::default() }), 0, "seed {seed}");
    }
}

/// Partitions nodes 1 and 2 from 3 to 5 for two minutes. Returns the nodes declared dead by a peer on the same side.
pub(crate) fn deaths_within_sides(plan: Plan) -> Vec<(Time, u64, u64)> {
    let mut net = Net::joined(5, plan);
    for (a, b) in [1, 2].into_iter().flat_map(|a| [3, 4, 5].map(|b| (a, b))) {
        net.cut.extend([(a, b), (b, a)]);
    }
    net.run(120 * SECOND);
    assert!(!net.deaths().is_empty(), "a two-minute partition must be detected");
    net.cut.clear();
    net.run(60 * SECOND);
    assert!(net.agreed(&[1, 2, 3, 4, 5]));
    net.deaths().into_iter().filter(|(_, by, node)| (*by <= 2) == (*node <= 2)).collect()
}

/// Each side has declared the other dead. After the partition ends, those membership updates must not cause more nodes
/// to be declared dead.
#[test]
#[ignore = "slow"]
fn healing_a_partition_causes_no_false_deaths() {
    for seed in 0..20 {
        let deaths = deaths_within_sides(Plan { seed, ..Plan::default() });
        assert!(deaths.is_empty(), "seed {seed}: {deaths:?}");
    }
}

/// If the link between two nodes is cut, indirect probes keep both from being suspected.
#[test]
#[ignore = "slow"]
fn indirect_probes_bypass_a_cut_link() {
    for seed in 0..20 {
        let mut net = Net::joined(5, Plan { seed, ..Plan::default() });
        net.cut.extend([(1, 2), (2, 1)]);
        net.run(300 * SECOND);
        assert_eq!(false_positives(&net, |_| true), FalsePositives::default(), "seed {seed}");
    }
}

#[test]
#[ignore = "slow"]
fn ten_percent_loss_causes_no_false_deaths() {
    for seed in 0..5 {
        let mut net = Net::joined(25, Plan { seed, loss: 0.1, ..Plan::default() });
        net.run(600 * SECOND);
        assert!(net.deaths().is_empty(), "seed {seed}: {:?}", net.deaths());
    }
}
