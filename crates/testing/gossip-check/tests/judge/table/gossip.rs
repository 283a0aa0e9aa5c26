//! Invariants G1 and G2.

use gossip_check::allowances::{Allowance, Exemption};
use gossip_check::rules::Rule;

use super::Rows;
use super::run::{LOCK, Run};

pub(super) fn add(rows: &mut Rows) {
    convergence(rows);
    speed(rows);
    contents(rows);
}

/// Adds a view that is not final. It has version 455 of each node, and shows n1 first.
fn view(run: Run, at: i64, reader: &str) -> Run {
    run.copy("read-view", at, at, &format!(":node {reader} :final? false"))
}

/// The node n1 publishes an entry at 10 s, which n2 still lacks at this time.
pub(super) fn unseen_entry(at: i64) -> Run {
    view(Run::start().poll(10_000, "n1", ":version 456"), at, "n2")
}

fn declare_dead(at: i64) -> Run {
    view(Run::start(), at, "n2").replace("read-view", "alive", "dead")
}

/// The node n2 declares n1 dead, although n1 responds later.
pub(super) fn false_death(at: i64) -> Run {
    view(declare_dead(at), at + 1_000, "n1")
}

pub(super) fn missing_view(at: i64) -> Run {
    Run::start().copy("read-view", at, at, "").fail("read-view", "deadline")
}

fn convergence(rows: &mut Rows) {
    let views = Run::only(&LOCK, &["publish", "read-view"]);
    rows.rule(Rule::DifferentViews, &views, |run| run.replace("read-view", ":version 455", ":version 456"));
    rows.rule(Rule::MissingEntry, &views, |run| run.poll(11_000, "n1", ":version 456"));
    rows.rule(Rule::MissingView, &views, |_| missing_view(10_000));
}

fn speed(rows: &mut Rows) {
    let rule = Rule::LateEntry;
    rows.limit(Allowance::BaseRounds, rule, [3_900, 4_100], |age| unseen_entry(10_000 + age));
    rows.limit(Allowance::RoundsPerDoubling, rule, [3_900, 4_100], |age| unseen_entry(10_000 + age));
    rows.limit(Allowance::RoundsPerPeer, rule, [5_900, 6_100], |age| {
        unseen_entry(10_000 + age).nemesis(9_000, "pause :value [n3]")
    });
    rows.limit(Allowance::ReconnectionBounds, rule, [7_900, 8_100], |delay| {
        unseen_entry(11_000 + delay).nemesis(9_000, "kill :value [n2]").nemesis(11_000, "start :value [n2]")
    });

    // The view is read at 20 s. A step that ends at 11 s leaves the node 9 s to receive the entry.
    let restart = |node: &str, end: i64| {
        let step = format!("upgrade :value [{node}] :step 0");
        unseen_entry(20_000).nemesis(9_000, &step).nemesis(end, &step)
    };
    rows.limit(Exemption::PendingRestart, rule, [20_100, 11_000], |end| restart("n2", end));
    rows.exemption(Exemption::PendingRestart, rule, ["n2", "n3"], |node| restart(node, 20_100));

    rows.limit(Exemption::EarlierProcess, rule, [10_100, 9_900], |restart| {
        unseen_entry(30_000).nemesis(restart, "upgrade :value [n1]")
    });
    rows.exemption(Exemption::Unreachable, rule, ["n1", "n3"], |node| {
        unseen_entry(30_000).nemesis(11_000, &format!("pause :value [{node}]"))
    });
    rows.exemption(Exemption::UnlistedNode, rule, [("shrink", "grow"), ("kill", "start")], |(fault, repair)| {
        unseen_entry(30_000)
            .nemesis(5_000, &format!("{fault} :value [n1]"))
            .nemesis(6_000, "pause :value [n3]")
            .nemesis(7_000, &format!("{repair} :value [n1]"))
    });
    rows.limit(Exemption::UnlistedNode, rule, [8_000, 2_000], |reset| {
        unseen_entry(30_000)
            .nemesis(500, "shrink :value [n1]")
            .nemesis(1_000, "grow :value [n1]")
            .nemesis(1_500, "slow-disk :value {:nodes [n2 n3] :ms 700}")
            .nemesis(reset, "reset-disk")
            .nemesis(9_000, "pause :value [n3]")
    });
}

fn contents(rows: &mut Rows) {
    let views = view(view(Run::start(), 10_000, "n2"), 11_000, "n2");
    let decrease = |run: Run| run.replace("read-view", ":version 455", ":version 454");
    rows.rule(Rule::DecreasingVersion, &views, decrease);
    rows.limit(Exemption::VersionReset, Rule::DecreasingVersion, [10_100, 9_900], |kill| {
        decrease(views.clone()).nemesis(kill, "kill :value [n3]")
    });

    rows.rule(Rule::WrongAddress, &views, |run| run.replace("read-view", "127.0.0.1", "elsewhere"));
    rows.exemption(Exemption::NoLaterResponse, Rule::FalseDeath, ["n3", "n1"], |responding| {
        view(declare_dead(20_000), 21_000, responding)
    });
}
