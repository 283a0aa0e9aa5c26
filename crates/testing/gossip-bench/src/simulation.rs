//! The simulator's speed. No comparable simulator can be run here, so a published figure is printed instead.

use std::time::{Duration, Instant};

use gossip_core::mutants::Planted;
use gossip_sim::faults::options::{Length, Level};
use gossip_sim::invariants::Violation;
use gossip_sim::machine;
use gossip_sim::run::Plan;
use gossip_sim::sweep::{LevelResult, sweep};
use gossip_testkit::sweep::Sweep;

/// TigerBeetle's simulator covers 39 minutes of simulated time in 3.3 seconds, according to its article of 2023-07-11.
const PUBLISHED: f64 = 709.0;

/// The target for short runs with all state checks, in seeds per second on one core.
const AIM: f64 = 2_000.0;

/// The length of a seed that runs the state machine alone.
const OPERATIONS: u64 = 100;

/// Prints the table; each line takes `seconds` on one core.
pub(crate) fn print(seconds: f64) {
    println!("Simulation, one core; every step of every node is checked");
    let duration = Duration::from_secs_f64(seconds);
    let figure = match machine_rate(duration) {
        Ok(rate) => format!("{rate:8.0} seeds/s, {}", against(rate, AIM, "the target")),
        Err((seed, violation)) => format!("no figure: seed {seed} failed: {violation}"),
    };
    println!("  {:60} {figure}", format!("state machine and model alone, {OPERATIONS} operations"));
    let one_core = Sweep { seed: 1, seeds: None, time: duration, jobs: Some(1) };
    for (name, judged) in [("without history check", false), ("with history check", true)] {
        let swept = sweep(Level::NoFaults, &one_core, |seed| Plan {
            judged,
            ..Plan::new(seed, Level::NoFaults, Length::Short)
        });
        let rate = swept.seeds as f64 / swept.elapsed.as_secs_f64();
        println!(
            "  short seed, 3 nodes, {:.0} operations, {name:24} {rate:8.0} seeds/s, {}",
            swept.operations as f64 / swept.seeds as f64,
            against(rate, AIM, "the target")
        );
    }
    let storm = |seed| Plan { nodes: Some(5), ..Plan::new(seed, Level::CommonFaults, Length::Long(60)) };
    let swept = sweep(Level::CommonFaults, &one_core, storm);
    println!(
        "  5 nodes, a minute of faults, and recovery {:34.0} x real time, {}\n",
        speed(&swept),
        against(speed(&swept), PUBLISHED, "TigerBeetle's published figure")
    );
}

/// The seeds per second of `gossip-sim machine`, or the first seed that fails.
fn machine_rate(duration: Duration) -> Result<f64, (u64, Violation)> {
    let started = Instant::now();
    let mut report = machine::Report::default();
    let mut seed = 0;
    while seed == 0 || started.elapsed() < duration {
        seed += 1;
        let plan = machine::Plan { seed, operations: OPERATIONS, is_thorough: false, planted: Planted::NONE };
        machine::run(&plan, &mut report).map_err(|violation| (seed, violation))?;
    }
    Ok(seed as f64 / started.elapsed().as_secs_f64())
}

fn speed(swept: &LevelResult) -> f64 {
    swept.simulated.as_secs_f64() / swept.elapsed.as_secs_f64()
}

/// Compares a figure with its target.
fn against(figure: f64, aim: f64, whose: &str) -> String {
    let word = if figure >= aim { "held" } else { "missed" };
    format!("{:.2}x {whose}, {aim:.0}: {word}", figure / aim)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_figure_is_compared_with_its_target() {
        assert_eq!(against(695.0, AIM, "the target"), "0.35x the target, 2000: missed");
        assert_eq!(against(AIM, AIM, "the target"), "1.00x the target, 2000: held");
        assert_eq!(against(0.999 * PUBLISHED, PUBLISHED, "theirs"), "1.00x theirs, 709: missed");
    }
}
