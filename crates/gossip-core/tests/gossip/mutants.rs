//! Each planted gossip bug violates a tested property, which shows that the other tests can fail.

use std::time::Duration;

use gossip_core::mutants::{Mutant, Planted};

use crate::facts::restarts_stay_distinct;
use crate::faults::Cut;
use crate::members::check_crash_detection;
use crate::net::{Net, Plan};
use crate::probes;
use crate::stability::{
    Verdict, check_one_way_partition, check_paused_node, check_slow_node, deaths_within_sides,
    suspicions_with_inbound_cut,
};

const SECOND: Duration = Duration::from_secs(1);

fn plan(seed: u64, mutant: Mutant) -> Plan {
    Plan { seed, planted: Planted::from(mutant), ..Plan::default() }
}

/// The number of seeds, out of 20, for which `shows` is true.
fn seen(mut shows: impl FnMut(u64) -> bool) -> usize {
    (0..20).filter(|seed| shows(*seed)).count()
}

#[test]
fn without_relaying_facts_do_not_cross_a_cut_link() {
    let reaches = |plan: Plan| {
        let mut net = Net::joined(3, plan);
        net.cut.extend([(1, 2), (2, 1)]);
        net.publish(1, "role", "leader");
        net.run(20 * SECOND);
        net.informed(&[2], 1, "role", "leader") == 1
    };
    assert_eq!(seen(|seed| reaches(Plan { seed, ..Plan::default() })), 20);
    assert_eq!(seen(|seed| reaches(plan(seed, Mutant::GossipOwnFactsOnly))), 0);
}

#[test]
fn without_version_check_values_regress() {
    let goes_back = |plan: Plan| {
        let mut net = Net::joined(10, Plan { latency: Duration::from_millis(400), ..plan });
        let all: Vec<u64> = (1..=10).collect();
        let mut last = [0; 11];
        for value in 1..200_u64 {
            net.publish(1, "applied", &value.to_string());
            net.run(Duration::from_millis(50));
            for id in &all {
                let held = net.node(*id).facts().get(1, "applied").map_or(0, |text| text.parse().expect("a number"));
                if held < std::mem::replace(&mut last[*id as usize], held) {
                    return true;
                }
            }
        }
        false
    };
    assert_eq!(seen(|seed| goes_back(Plan { seed, ..Plan::default() })), 0);
    assert!(seen(|seed| goes_back(plan(seed, Mutant::OlderFactOverwrites))) >= 15);
}

#[test]
fn shared_incarnations_hide_newer_facts() {
    let value = |seed| restarts_stay_distinct(plan(seed, Mutant::LivesShareIncarnations)).err();
    let hidden = seen(|seed| value(seed).is_some_and(|why| why == "0 of [1, 2, 3] received third, after healing"));
    assert!(hidden >= 15, "{hidden} of 20");
}

#[test]
fn refutation_without_a_new_incarnation_is_ignored() {
    let dies = |plan: Plan| {
        let mut net = Net::joined(5, plan);
        net.stall(2, 4 * SECOND);
        net.run(60 * SECOND);
        !net.deaths().is_empty()
    };
    assert_eq!(seen(|seed| dies(Plan { seed, ..Plan::default() })), 0);
    assert!(seen(|seed| dies(plan(seed, Mutant::RefutationKeepsIncarnation))) >= 15);
}

/// The number of seeds, out of 20, for which a check fails with the planted bug.
/// Other tests show that it passes without the bug.
fn failing(mutant: Mutant, verdict: impl Fn(Plan) -> Verdict) -> usize {
    seen(|seed| verdict(plan(seed, mutant)).is_err())
}

/// After a pause the node has received no acks, and suspects its peers.
#[test]
fn without_stall_detection_a_paused_node_accuses_healthy_peers() {
    let verdict = |nodes| move |plan: Plan| check_paused_node(nodes, plan);
    assert!(failing(Mutant::NoStallDetection, verdict(5)) >= 15);
    assert!(failing(Mutant::NoStallDetection, verdict(25)) >= 15);
}

/// Under message loss some node is always suspected, and stays alive only by refuting the suspicion.
#[test]
fn without_a_new_incarnation_healthy_nodes_are_declared_dead() {
    let verdict = |nodes| move |plan: Plan| check_paused_node(nodes, Plan { loss: 0.1, ..plan });
    assert!(failing(Mutant::RefutationKeepsIncarnation, verdict(5)) >= 15);
    assert!(failing(Mutant::RefutationKeepsIncarnation, verdict(25)) >= 15);
}

#[test]
fn without_local_health_a_slow_node_keeps_suspecting_peers() {
    for nodes in [3, 5, 25] {
        assert_eq!(failing(Mutant::NoLocalHealth, |plan| check_slow_node(nodes, plan)), 20, "n = {nodes}");
    }
}

#[test]
fn planted_bugs_let_a_one_way_partition_affect_healthy_nodes() {
    for (mutant, cut) in [
        (Mutant::DeadAreHeard, Cut::Inbound),
        (Mutant::RefutationKeepsIncarnation, Cut::Inbound),
        (Mutant::DeathBelievedUnheard, Cut::Outbound),
    ] {
        assert!(failing(mutant, |plan| check_one_way_partition(25, plan, cut)) >= 15, "{}", mutant.name());
    }
}

#[test]
fn forwarded_suspicions_count_as_confirmations() {
    let counted = probes::confirmations(&[2], Mutant::HearsayConfirms.into());
    assert_ne!(counted, [Some(0); 24], "{counted:?}");
}

#[test]
fn ack_after_nack_is_ignored() {
    assert!(probes::is_suspected_after_a_late_ack(Mutant::NackForgetsHelper.into()));
}

#[test]
fn trusting_reported_deaths_declares_healthy_nodes_dead() {
    let has_false_deaths = |plan: Plan| !deaths_within_sides(plan).is_empty();
    assert_eq!(seen(|seed| has_false_deaths(Plan { seed, ..Plan::default() })), 0);
    assert!(seen(|seed| has_false_deaths(plan(seed, Mutant::DeathBelievedUnheard))) >= 15);
}

#[test]
fn accepting_claims_from_dead_nodes_causes_false_suspicions() {
    assert!(seen(|seed| suspicions_with_inbound_cut(plan(seed, Mutant::DeadAreHeard)) > 0) >= 15);
}

#[test]
fn without_confirmations_a_crash_is_detected_late() {
    assert_eq!(seen(|seed| check_crash_detection(plan(seed, Mutant::SuspicionIgnoresConfirmations)).is_err()), 20);
}
