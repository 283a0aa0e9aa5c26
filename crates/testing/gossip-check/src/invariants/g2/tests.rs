use super::*;
use crate::guarantees::Invariant;
use crate::history;
use crate::judge::{Check, Options, Validity, judge};

const BOUND: Bounds = Bounds { healthy: 5_000_000_000, degraded: None };

fn line(process: &str, typ: &str, f: &str, value: &str, at_s: f64) -> String {
    format!("{{:process {process} :type :{typ} :f :{f} :value {value} :time {:.0}}}\n", at_s * 1e9)
}

fn publish(version: u32, at_s: f64) -> String {
    let value = format!("{{:node \"n1\" :key \"applied\" :version {version}}}");
    line("0", "invoke", "publish", &value, at_s) + &line("0", "ok", "publish", &value, at_s)
}

fn view(reader: &str, version: u32, at_s: f64) -> String {
    let current = format!("{{:node \"{reader}\" :view {{\"n1\" {{\"applied\" {{:version {version}}}}}}}}}");
    line("1", "invoke", "read-view", &format!("{{:node \"{reader}\"}}"), at_s)
        + &{ line("1", "ok", "read-view", &current, at_s + 0.01) }
}

fn cut(links: &str, at_s: f64) -> String {
    line(":nemesis", "info", "start-partition", &format!("{{:cut [{links}]}}"), at_s)
}

fn violations(text: &str) -> Vec<String> {
    violations_within(BOUND, text)
}

fn violations_within(bounds: Bounds, text: &str) -> Vec<String> {
    let ops: Vec<Op> = history::read(text.as_bytes()).collect::<Result<_, _>>().unwrap();
    let Outcome { late, backwards, .. } = check(&Facts::new(&ops, None).unwrap(), bounds, &|_, _| 0);
    late.violations.into_iter().chain(backwards.violations).map(|(_, violation)| violation.message).collect()
}

#[test]
fn only_published_facts_of_reachable_nodes_are_checked() {
    let count = |text: &str| {
        let ops: Vec<Op> = history::read(text.as_bytes()).collect::<Result<_, _>>().unwrap();
        check(&Facts::new(&ops, None).unwrap(), BOUND, &|_, _| 0).late.count
    };
    assert_eq!(count(&view("n2", 3, 1.0)), 0);
    assert_eq!(count(&(publish(7, 1.0) + &view("n2", 7, 1.5))), 1);
    assert_eq!(count(&(cut("[\"n1\" \"n2\"]", 0.5) + &publish(7, 1.0) + &view("n2", 3, 1.5))), 0);
}

#[test]
fn fact_must_arrive_within_the_bound() {
    let early = publish(7, 1.0) + &view("n2", 3, 5.9);
    assert_eq!(violations(&early), Vec::<String>::new());
    let late = violations(&(early + &view("n2", 3, 6.1)));
    assert!(late[0].contains("n2 has not seen applied of n1 at version 7 for 5.1 s"), "{late:?}");
    assert_eq!(
        violations(&(publish(7, 1.0) + &view("n2", 9, 20.0))),
        Vec::<String>::new(),
        "a newer version also counts"
    );
}

#[test]
fn fact_must_cross_a_cut_only_if_a_third_node_bridges_it() {
    let third = view("n3", 7, 1.5);
    let apart = cut("[\"n1\" \"n2\"] [\"n1\" \"n3\"]", 0.5) + &publish(7, 1.0) + &third + &view("n2", 3, 20.0);
    assert_eq!(violations(&apart), Vec::<String>::new(), "n1 is isolated");
    let bridge = cut("[\"n1\" \"n2\"] [\"n2\" \"n1\"]", 0.5) + &publish(7, 1.0) + &third + &view("n2", 3, 20.0);
    assert_eq!(violations(&bridge).len(), 1, "n3 reaches both");
    let healed = apart + &line(":nemesis", "info", "stop-partition", "nil", 20.5);
    assert_eq!(violations(&(healed.clone() + &view("n2", 3, 30.0))), Vec::<String>::new());
    assert_eq!(
        violations(&(healed + &view("n2", 3, 31.0))).len(),
        1,
        "the metadata entry is still missing after healing"
    );
}

#[test]
fn slow_disk_extends_the_deadline_only_of_a_restarted_node() {
    let nemesis = |f, value, at_s| line(":nemesis", "info", f, value, at_s);
    let slow = nemesis("slow-disk", r#"{:nodes ["n2"] :ms 500}"#, 0.5) + &publish(7, 1.0);
    let count = |history: &str, at_s| violations(&(history.to_owned() + &view("n2", 3, at_s))).len();
    assert_eq!(count(&slow, 6.1), 1);
    let back = slow + &nemesis("kill", r#"["n2"]"#, 1.1) + &nemesis("start", r#"["n2"]"#, 9.0);
    assert_eq!([30.5, 31.5].map(|at_s| count(&back, at_s)), [0, 1]);
    let fast = back + &nemesis("reset-disk", "nil", 12.0);
    assert_eq!([22.0, 23.0].map(|at_s| count(&fast, at_s)), [0, 1]);
}

#[test]
fn version_may_decrease_only_after_a_restart() {
    let first = publish(7, 1.0) + &view("n2", 7, 2.0);
    let back = violations(&(first.clone() + &view("n2", 6, 2.5)));
    assert!(back[0].contains("at version 7, then at 6"), "{back:?}");
    let killed = first.clone() + &line(":nemesis", "info", "kill", "[\"n1\"]", 2.2) + &view("n2", 6, 2.5);
    assert_eq!(violations(&killed), Vec::<String>::new());
    assert_eq!(violations(&(first + &view("n3", 6, 2.5))), Vec::<String>::new(), "another node's view");
}

#[test]
fn failed_fault_counts_as_fully_applied() {
    let count = |f: &str, value: &str| {
        let failed = line(":nemesis", "info", f, value, 0.6).replace("{:process", "{:error [:failed \"\"] :process");
        violations(&(failed + &publish(7, 1.0) + &view("n2", 3, 20.0))).len()
    };
    assert_eq!(count("start-partition", "{:cut [[\"n1\" \"n2\"]]}"), 0, "applied on only one of two nodes");
    assert_eq!(count("start-partition", "{:cut [:node :leader]}"), 1, "no node was cut off");
    assert_eq!(count("pause", "[\"n2\"]"), 0);
    assert_eq!(count("skew", "[\"n2\"]"), 1);
}

#[test]
fn unhealed_node_need_not_receive_facts() {
    let count = |f: &str, value: &str, reason: &str| {
        let failed = line(":nemesis", "info", f, value, 3.0)
            .replace("{:process", &format!("{{:error [:{reason} \"\"] :process"));
        let plan = line(":nemesis", "info", f, "nil", 2.0);
        violations(&(cut("[\"n1\" \"n2\"]", 0.5) + &publish(7, 1.0) + &plan + &failed + &view("n2", 3, 20.0))).len()
    };
    assert_eq!(count("stop-partition", "nil", "failed"), 0);
    assert_eq!(count("stop-partition", "nil", "no-effect"), 1, "the partition was removed");
    assert_eq!(count("heal", "nil", "heal-failed"), 0);
    assert_eq!(count("heal", "{:unmended [\"n2\"]}", "heal-failed"), 0);
    assert_eq!(count("heal", "{:unmended []}", "heal-failed"), 1);
    assert_eq!(count("heal", "nil", "not-serving"), 1);
}

fn step(f: &str, value: &str, at_s: f64) -> String {
    line(":nemesis", "info", f, value, at_s)
}

#[test]
fn a_fault_of_another_node_extends_the_bound_but_does_not_restart_it() {
    let bounds = Bounds { degraded: Some(8_000_000_000), ..BOUND };
    let history = publish(7, 1.0) + &view("n3", 7, 1.5) + &step("pause", "[\"n3\"]", 2.0) + &step("resume", "nil", 5.0);
    assert_eq!(violations_within(bounds, &(history.clone() + &view("n2", 3, 8.5))), Vec::<String>::new());
    let late = violations_within(bounds, &(history + &view("n2", 3, 9.5)));
    assert!(late[0].contains("for 8.5 s (bound 8.0 s)"), "{late:?}");
    assert_eq!(violations_within(bounds, &(publish(7, 1.0) + &view("n2", 3, 6.5))).len(), 1, "no fault was active");
}

#[test]
fn a_resume_does_not_revive_a_killed_node() {
    let faults = step("kill", "[\"n1\"]", 1.1) + &step("pause", "[\"n1\"]", 1.2) + &step("resume", "nil", 2.0);
    assert_eq!(violations(&(publish(7, 1.0) + &faults + &view("n2", 3, 30.0))), Vec::<String>::new());
}

#[test]
fn only_facts_of_the_running_process_must_arrive() {
    for restart in [step("kill", "[\"n1\"]", 1.1) + &step("start", "[\"n1\"]", 2.0), step("upgrade", "[\"n1\"]", 2.0)] {
        let history = publish(7, 1.0) + &restart;
        assert_eq!(violations(&(history.clone() + &view("n2", 3, 30.0))), Vec::<String>::new());
        assert_eq!(violations(&(history + &publish(5, 3.0) + &view("n2", 3, 30.0))).len(), 1);
    }
}

#[test]
fn a_node_may_be_down_until_its_restart_has_completed() {
    for f in ["upgrade", "downgrade"] {
        let history = |node: &str| {
            let record = |at_s| step(f, &format!("[\"{node}\"] :step 0"), at_s);
            record(1.0) + &publish(7, 3.0) + &view("n2", 3, 15.0) + &record(16.0)
        };
        assert_eq!(violations(&history("n1")), Vec::<String>::new());
        assert_eq!(violations(&(history("n1") + &publish(5, 17.0) + &view("n2", 3, 40.0))).len(), 1);
        assert_eq!(violations_within(Bounds { degraded: Some(BOUND.healthy), ..BOUND }, &history("n3")).len(), 1);
    }
}

#[test]
fn a_replaced_node_is_not_checked_until_the_other_faults_have_ended() {
    let replaced = step("shrink", "[\"n1\"]", 0.1) + &step("pause", "[\"n3\"]", 0.2) + &step("grow", "[\"n1\"]", 0.5);
    let history = replaced + &publish(7, 1.0) + &view("n2", 3, 20.0);
    assert_eq!(violations(&history), Vec::<String>::new());
    assert_eq!(violations(&(history + &step("resume", "nil", 21.0) + &view("n2", 3, 40.0))).len(), 1);
}

#[test]
fn a_bridge_soon_after_a_repair_is_still_checked() {
    let bounds = Bounds { degraded: Some(8_000_000_000), ..BOUND };
    let repaired =
        view("n3", 3, 0.1) + &cut("[\"n1\" \"n2\"] [\"n3\" \"n2\"]", 0.5) + &step("stop-partition", "nil", 10.0);
    let bridged = repaired + &cut("[\"n1\" \"n2\"] [\"n2\" \"n1\"]", 12.0) + &publish(7, 12.5);
    assert_eq!(violations_within(bounds, &(bridged.clone() + &view("n2", 3, 20.4))), Vec::<String>::new());
    assert_eq!(violations_within(bounds, &(bridged + &view("n2", 3, 20.6))).len(), 1);
}

fn nemesis(f: &str, value: &str, at_s: f64) -> String {
    line(":nemesis", "info", f, value, at_s)
}

#[test]
fn a_failed_damage_disk_stops_the_node_that_it_names_from_its_first_record() {
    let planned = publish(7, 1.0) + &nemesis("damage-disk", r#"{:node [:leader "n3"]}"#, 2.0);
    for (hit, expected) in [(r#"{:node "n1"}"#, 0), (r#"["n1"]"#, 0), (r#"{:node "n3"}"#, 2)] {
        for error in ["no-effect", "failed"] {
            let completion = nemesis("damage-disk", &format!("{hit} :error [:{error} \"\"]"), 11.0);
            let history = planned.clone() + &view("n2", 3, 10.0) + &completion + &view("n2", 3, 12.0);
            assert_eq!(violations(&history).len(), expected, "{history}");
        }
    }
}

#[test]
fn a_planned_ring_is_not_read_as_a_cut_link() {
    let planned = cut(r#":ring ["n1" "n2" "n3" "n4" "n5"]"#, 0.5);
    assert_eq!(violations(&(planned + &publish(7, 1.0) + &view("n2", 3, 10.0))).len(), 1);
}

/// The views of four nodes, in which `n2` shows `n1` with this health.
fn health(health: &str, at_s: f64) -> String {
    let view = |reader: &str| {
        let health = if reader == "n2" { health } else { "alive" };
        let entries = format!(r#"{{"health" {{:value "{health}"}} "applied" {{:version 7}}}}"#);
        line("1", "invoke", "read-view", &format!("{{:node {reader:?}}}"), at_s)
            + &line("1", "ok", "read-view", &format!("{{:node {reader:?} :view {{\"n1\" {entries}}}}}"), at_s)
    };
    ["n2", "n1", "n3", "n4"].map(view).concat()
}

fn with_deaths(text: &str, options: Options) -> Check {
    let options =
        Options { gossip_bound_ns: Some(BOUND.healthy), gossip_degraded_bound_ns: Some(6_000_000_000), ..options };
    let ops = history::read_str(&(publish(7, 0.1) + &health("alive", 0.2) + text)).unwrap();
    judge(&ops, &options).unwrap().check(Invariant::G2).unwrap().clone()
}

fn strict() -> Options {
    Options { forbid_false_deaths: true, ..Options::default() }
}

/// Cuts these links in both directions.
fn cut_both_ways(links: &[(u8, u8)]) -> String {
    cut(&links.iter().map(|(a, b)| format!(r#"["n{a}" "n{b}"] ["n{b}" "n{a}"] "#)).collect::<String>(), 1.0)
}

#[test]
fn each_false_dead_verdict_counts_once() {
    let history =
        [("dead", 20.0), ("dead", 21.0), ("suspect", 22.0), ("dead", 23.0)].map(|(h, at)| health(h, at)).concat();
    let check = with_deaths(&history, strict());
    assert_eq!((check.validity, check.violations.len()), (Validity::False, 2));
    assert!(check.violations[0].message.starts_with("node n2 declares n1 dead"), "{check:?}");
    assert!(check.note.unwrap().contains("failure detector: 2 in "));
    assert_eq!(with_deaths(&history, Options::default()).validity, Validity::True, "the option is off");
}

#[test]
fn a_dead_verdict_is_false_only_if_the_reader_could_probe_the_node_for_long_enough() {
    let mute = cut(r#"["n1" "n2"] ["n1" "n3"] ["n1" "n4"]"#, 1.0);
    let healed = mute.clone() + &nemesis("stop-partition", "nil", 40.0);
    for (faults, at_s, expected) in [
        (mute, 60.0, Validity::True),
        (cut(r#"["n1" "n2"] ["n3" "n2"] ["n4" "n2"]"#, 1.0), 60.0, Validity::True),
        (nemesis("pause", r#"["n1"]"#, 1.0), 60.0, Validity::True),
        (healed.clone(), 50.0, Validity::True),
        (healed, 52.0, Validity::False),
        (cut_both_ways(&[(1, 2)]), 60.0, Validity::False),
        (cut_both_ways(&[(1, 2), (1, 4), (3, 2)]), 60.0, Validity::True),
    ] {
        assert_eq!(with_deaths(&(faults.clone() + &health("dead", at_s)), strict()).validity, expected, "{faults}");
    }
}

#[test]
fn a_custom_step_suspends_the_bound_for_its_nodes_until_it_ends() {
    let is_late = |effects: &str, read_s: f64| {
        let value = format!(r#"{{:name "x" :nodes ["n2"] :effects [{effects}]}} :step 0"#);
        let step = [2.0, 10.0].map(|at_s| line(":nemesis", "info", "custom", &value, at_s)).concat();
        !violations(&(publish(7, 1.0) + &step + &view("n2", 6, read_s))).is_empty()
    };
    for effect in [":restarts-node", ":interrupts-node"] {
        assert_eq!([11.0, 21.0].map(|read_s| is_late(effect, read_s)), [false, true], "{effect}");
    }
    assert!(is_late("", 11.0));
}
