//! The gossip table: real nodes of `gossip-core` in virtual time, from 5 to 1000.
//!
//! The network and the measurements are shared with the tests of `gossip-core`, which assert bounds on them.

use std::time::Duration;

use faults::{Cut, FalsePositives, one_way, stalling};
use measure::{Changes, changes, cost, quantile, rounds, times};
use net::Plan;

#[allow(dead_code, reason = "the tests of gossip-core use the rest")]
#[path = "../../../gossip-core/tests/gossip/faults.rs"]
mod faults;
#[path = "../../../gossip-core/tests/gossip/measure.rs"]
mod measure;
#[allow(dead_code, reason = "the tests of gossip-core use the rest")]
#[path = "../../../gossip-core/tests/gossip/net.rs"]
pub(crate) mod net;

/// The sample sizes for one cluster size.
#[derive(Clone, Copy, Debug)]
struct Size {
    nodes: u64,
    /// The number of metadata updates whose propagation is timed.
    facts: usize,
    /// Seconds over which messages are counted.
    seconds: u32,
    /// The number of joins, leaves and crashes.
    changes: u64,
    /// The number of runs with a faulty node, for each kind of fault.
    troubled: u64,
}

const SIZES: [Size; 4] = [
    Size { nodes: 5, facts: 4000, seconds: 600, changes: 50, troubled: 20 },
    Size { nodes: 25, facts: 4000, seconds: 300, changes: 50, troubled: 20 },
    Size { nodes: 100, facts: 2000, seconds: 60, changes: 25, troubled: 5 },
    Size { nodes: 1000, facts: 400, seconds: 20, changes: 5, troubled: 1 },
];

/// Prints the tables, up to clusters of `largest` nodes.
pub(crate) fn print(largest: u64) {
    let sizes: Vec<Size> = SIZES.into_iter().filter(|size| size.nodes <= largest).collect();
    println!("Gossip in virtual time, every message encoded and counted; default settings, except for rounds.\n");
    print_spread(&sizes);
    print_costs(&sizes);
    println!(
        "\nSeconds until all nodes see a change, median / worst (crash: until first suspected, first dead, dead for all)"
    );
    println!(
        "      n  loss           join          leave        suspect     dead to one     dead to all   falsely dead"
    );
    for size in &sizes {
        for loss in [0.0, 0.1] {
            print_changes(size.nodes, loss, &changes(size.nodes, loss, size.changes, 1));
        }
    }
    print_false_positives(&sizes);
    println!();
}

fn print_spread(sizes: &[Size]) {
    println!(
        "Time for an update to reach all nodes. Rounds: every node starts one push-pull exchange per round, without probes."
    );
    println!(
        "Seconds: default settings; the exchange interval is 0.5 s, multiplied by log2(n / 32) + 1 above 32 nodes."
    );
    println!("      n   mean    p50    p99    max rounds |    p50    p99    max seconds");
    for size in sizes {
        let taken = rounds(size.nodes, size.facts, 1);
        let mean = taken.iter().sum::<u32>() as f64 / taken.len() as f64;
        let [p50, p99, max] = [0.5, 0.99, 1.0].map(|share| quantile(&taken, share));
        let times = times(size.nodes, size.facts / 4, 1);
        let [s50, s99, smax] = [0.5, 0.99, 1.0].map(|share| quantile(&times, share).as_secs_f64());
        println!("{:7} {mean:6.2} {p50:6} {p99:6} {max:6}        | {s50:6.2} {s99:6.2} {smax:6.2}", size.nodes);
    }
}

fn print_costs(sizes: &[Size]) {
    println!("\nTraffic of one node: idle | every node publishes a new value each second");
    println!("      n    messages/s     bytes/s |   messages/s     bytes/s");
    for size in sizes {
        let [quiet, busy] = [false, true].map(|busy| cost(size.nodes, busy, size.seconds));
        println!(
            "{:7} {:13.1} {:11.0} | {:12.1} {:11.0}",
            size.nodes,
            quiet.messages_per_second,
            quiet.bytes_per_second,
            busy.messages_per_second,
            busy.bytes_per_second
        );
    }
}

/// Measures how a faulty node affects the healthy ones.
fn print_false_positives(sizes: &[Size]) {
    println!(
        "\nWith one faulty node: false suspicions per run (mean / max), and healthy nodes declared dead in all runs."
    );
    println!(
        "Stall: paused for 4 s of every 6 s for 2 min, counted on all nodes. Deaf, mute: cannot receive, or send, for 3 min,"
    );
    println!("counted on the healthy nodes. Heals: the minute after the partition ends.");
    let [stall, deaf, mute, heals] = ["stall", "deaf", "mute", "heals"];
    println!("      n  loss  runs {stall:>16}  dead {deaf:>16} {heals:>16}  dead {mute:>16} {heals:>16}  dead");

    for size in sizes {
        for loss in [0.0, 0.1] {
            let plans = || (0..size.troubled).map(|seed| Plan { seed, loss, ..Plan::default() });
            print!("{:7} {:4.0}% {:5}", size.nodes, loss * 100.0, size.troubled);

            let stalls: Vec<FalsePositives> = plans().map(|plan| stalling(size.nodes, plan)).collect();
            let everybody =
                |false_positives: &FalsePositives| false_positives.suspicions + false_positives.suspicions_by_faulty;
            print!(" {}", mean_and_most(stalls.iter().map(everybody)));
            print!(
                " {:5}",
                stalls
                    .iter()
                    .map(|false_positives| false_positives.deaths + false_positives.deaths_by_faulty)
                    .sum::<usize>()
            );

            for cut in [Cut::Inbound, Cut::Outbound] {
                let cuts: Vec<_> = plans().map(|plan| one_way(size.nodes, plan, cut)).collect();
                print!(" {}", mean_and_most(cuts.iter().map(|cut| cut.during.suspicions)));
                print!(" {}", mean_and_most(cuts.iter().map(|cut| cut.healing.suspicions)));
                print!(" {:5}", cuts.iter().map(|cut| cut.during.deaths + cut.healing.deaths).sum::<usize>());
            }
            println!();
        }
    }
}

fn mean_and_most(counts: impl Iterator<Item = usize>) -> String {
    let counts: Vec<usize> = counts.collect();
    let mean = counts.iter().sum::<usize>() as f64 / counts.len().max(1) as f64;
    format!("{mean:8.1} / {:5}", counts.iter().max().unwrap_or(&0))
}

fn print_changes(nodes: u64, loss: f64, changes: &Changes) {
    print!("{nodes:7} {:4.0}%", loss * 100.0);
    for times in [&changes.join, &changes.leave, &changes.suspected, &changes.dead_first, &changes.dead_all] {
        let [median, worst] = [0.5, 1.0].map(|share| quantile::<Duration>(times, share).as_secs_f64());
        print!(" {median:6.2} / {worst:5.2}");
    }
    println!(" {:14}", changes.false_deaths);
}
