//! The built-in rules match their examples, and none of their near misses.

use gossip_scan::engine::Engine;
use gossip_scan::rules::Rules;

#[test]
fn built_in_rules_find_their_examples_and_no_near_miss() {
    let rules = Rules::builtin(true).expect("valid rules");
    // The scanner relies on this test to check the syntax of every built-in regex.
    Rules::from_json("built-in rules", rules.json()).expect("valid regexes");
    assert!(rules.warnings.is_empty(), "{:?}", rules.warnings);
    let engine = Engine::new(rules, true).expect("an engine");
    let mut scanner = engine.scanner();
    let mut wrong = Vec::new();
    for (number, rule) in engine.rules().iter().enumerate() {
        assert!(!rule.examples.is_empty(), "{} has no example", rule.id);
        let texts =
            rule.examples.iter().map(|text| (text, true)).chain(rule.near_misses.iter().map(|text| (text, false)));
        wrong.extend(
            texts.filter(|(text, expected)| scanner.finds(number, text) != *expected).map(|text| (&rule.id, text)),
        );
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}
