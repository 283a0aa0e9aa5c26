use gossip_testkit::schedule::Damage;

use super::*;

#[test]
fn a_step_that_fails_halfway_names_the_nodes_that_it_hit() {
    let [running, paused, down] = [(true, true), (true, false), (false, false)];
    let all = || (0..3).map(FaultTarget::Node).collect();
    let before = [running, paused, running];
    for (action, after, expected) in [
        (Action::Kill(all()), [down, down, running], r#"["n1" "n2"]"#),
        (Action::Pause(all()), [paused, paused, running], r#"["n1"]"#),
        (Action::Kill(all()), before, "[]"),
        (Action::Resume, [running; 3], r#"["n2"]"#),
        (Action::DamageDisk(FaultTarget::Node(2), Damage::Flip { at: 7 }), before, r#"{:node "n3" :how [:flip 7]}"#),
    ] {
        assert_eq!(possibly_hit(&action, &before, &after), edn(expected));
    }
}
