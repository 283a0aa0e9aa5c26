//! The bounds in a cluster whose members change.

use super::*;

impl History {
    /// A step that takes 500 ms, as Jepsen records it.
    fn change(self, at: i64, f: &str, outcome: &str) -> Self {
        let begun = self.nemesis(at, &format!("{f} :step {at} :value {{:size 0}}"));
        begun.nemesis(at + 500, &format!("{f} :step {at} :value {outcome}"))
    }

    fn ready(self, at: i64, node: &str) -> Self {
        let value = format!(r#":value {{:node "{node}" :key "applied" :version 0"#);
        self.call("publish", (at, at), &format!("{value}}}"), &format!(":type :ok {value} :ready true}}"))
    }
}

/// Five nodes, of which these are outside the cluster from the start.
fn without(nodes: &str) -> History {
    History::default().nemesis(0, &format!("found-alone :value [{nodes}]"))
}

fn one_member() -> History {
    without(r#""n2" "n3" "n4" "n5""#)
}

fn three_members() -> History {
    without(r#""n4" "n5""#)
}

fn outage_fails(history: History) -> bool {
    history.outage(2_000, 9_000).fails(Invariant::A1, 5)
}

#[test]
fn a_majority_of_the_members_must_serve() {
    assert!(outage_fails(one_member()));
    assert!(!outage_fails(one_member().nemesis(1_000, KILL_ONE)));
    assert!(outage_fails(three_members().nemesis(1_000, KILL_ONE)));
    assert!(!outage_fails(three_members().nemesis(1_000, r#"kill :value ["n1" "n2"]"#)));
    assert!(!outage_fails(without(r#""n3" "n4" "n5""#).nemesis(1_000, KILL_ONE)), "two members need each other");
}

#[test]
fn a_node_counts_as_a_member_until_its_removal_is_confirmed() {
    let removal = |outcome| without(r#""n3" "n4" "n5""#).change(1_000, "remove-node", outcome);
    assert!(outage_fails(removal(r#"["n2"]"#)));
    assert!(!outage_fails(removal(r#"["n2"] :error [:refused ""]"#)));
}

#[test]
fn a_node_counts_as_a_member_once_its_addition_has_begun() {
    assert!(!outage_fails(one_member().change(1_000, "add-node", r#"["n2"] :error [:refused ""]"#)));
    assert!(outage_fails(one_member().change(1_000, "add-node", r#"[] :error [:skipped ""]"#)));
    assert!(!outage_fails(one_member().change(1_000, "heal", "{:unmended []}")));
}

#[test]
fn a_wiped_node_remains_a_member() {
    let wiped = three_members().change(500, "wipe-node", r#"["n2"]"#);
    assert!(outage_fails(wiped.clone()));
    assert!(!outage_fails(wiped.nemesis(1_500, KILL_ONE)));
}

#[test]
fn a_node_must_recover_while_others_are_outside() {
    let restarted = |history: History| {
        let history = history.nemesis(1_000, KILL_ONE).nemesis(2_000, r#"start :value ["n1"]"#);
        history.status(8_000, "n1", 0, "nil").fails(Invariant::A2, 5)
    };
    assert!(restarted(three_members()));
    assert!(!restarted(three_members().change(2_500, "add-node", r#"["n4"] :error [:refused ""]"#)));
}

#[test]
fn readiness_needs_a_majority_of_the_known_voters() {
    let alone = |history: History| {
        history.nemesis(2_000, r#"kill :value ["n2" "n3"]"#).ready(9_000, "n1").fails(Invariant::A4, 5)
    };
    assert!(alone(three_members()));
    assert!(!alone(without(r#""n3" "n4" "n5""#).change(1_000, "add-node", r#"["n3"]"#)), "the voters are unknown");
    assert!(!alone(History::default()));
}
