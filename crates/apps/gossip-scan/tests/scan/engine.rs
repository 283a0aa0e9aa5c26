//! The engine finds exactly what a rules file specifies.

use gossip_scan::engine::{Engine, Hit};
use gossip_scan::rules::{FileContext, Rules};
use gossip_scan::text::{Part, Parts};
use proptest::prelude::*;

fn engine(rules: &str) -> Engine {
    Engine::new(Rules::parse("test", rules).expect("valid rules"), true).expect("an engine")
}

/// Rule and secret of each hit.
fn find(rules: &str, path: &str, text: &str) -> Vec<(String, String)> {
    let engine = engine(rules);
    let ids: Vec<_> = engine.rules().iter().map(|rule| rule.id.clone()).collect();
    let hits = engine.scanner().scan(FileContext::file(path), &Part::whole(text));
    hits.into_iter().map(|hit| (ids[hit.rule].clone(), hit.secret)).collect()
}

fn secrets(rules: &str, path: &str, text: &str) -> Vec<String> {
    find(rules, path, text).into_iter().map(|(_, secret)| secret).collect()
}

const KEY: &str = "[[rules]]\nid = 'key'\nregex = '''key=(\\w*):?(\\w+)'''\nkeywords = ['KEY']\n";

#[test]
fn the_secret_is_the_configured_or_first_non_empty_group() {
    assert_eq!(secrets(KEY, "", "key=abc:def key=:ghi"), ["abc", "ghi"]);
    assert_eq!(secrets(&format!("{KEY}secretGroup = 2"), "", "key=abc:def"), ["def"]);
    assert_eq!(secrets(&format!("{KEY}entropy = 2"), "", "key=aaaa:b key=abcd:e key=abcdefg:h"), ["abcdefg"]);
}

#[test]
fn allowlists_behave_as_in_gitleaks() {
    let text = "key=abcd:x # a line\nkey=efgh:x";
    let with = |list: &str| secrets(&format!("{KEY}[[rules.allowlists]]\n{list}"), "src/a.txt", text);
    assert_eq!(with("regexes = ['^ab']"), ["efgh"]);
    assert_eq!(with("regexTarget = 'line'\nregexes = ['a line']"), ["efgh"]);
    assert_eq!(with("regexTarget = 'match'\nregexes = ['key=e']"), ["abcd"]);
    assert_eq!(with("stopwords = ['FG']"), ["abcd"]);
    assert_eq!(with("paths = ['\\.txt$']"), [""; 0]);
    assert_eq!(with("condition = 'AND'\npaths = ['\\.txt$']\nregexes = ['^ab']"), ["efgh"]);
    assert_eq!(with("condition = 'AND'\npaths = ['\\.md$']\nregexes = ['^ab']"), ["abcd", "efgh"]);
    let old = |list: &str| secrets(&format!("{KEY}\n{list}"), "src/a.txt", text);
    assert_eq!(old("[rules.allowlist]\nregexes = ['^ab']"), ["efgh"]);
    assert_eq!(old("[allowlist]\nregexes = ['^ab']"), ["efgh"]);
    assert_eq!(old("[[allowlists]]\ntargetRules = ['key']\nregexes = ['^ab']"), ["efgh"]);
    assert_eq!(secrets(KEY, "", "key=a:b // gitleaks:allow\nkey=c:d"), ["c"]);
}

/// Results for a long line are cached separately for each allowlist and each line.
#[test]
fn allowlists_apply_to_long_lines() {
    let filler = "x ".repeat(2_000);
    let line = |mark: &str| format!("{filler} key=abcd:x {filler} key=efgh:x {mark}\n");
    let text = [line("first"), line("second"), line("third gitleaks:allow"), line("second first")].concat();
    let with = |word: &str| format!("{KEY}[[rules.allowlists]]\nregexTarget = 'line'\nregexes = ['{word}']");
    let found = |rules: &str| {
        let hits = engine(rules).scanner().scan(FileContext::default(), &Part::whole(&text));
        hits.into_iter().map(|hit| hit.start_line).collect::<Vec<_>>()
    };
    assert_eq!(found(KEY), [1, 1, 2, 2, 4, 4]);
    assert_eq!(found(&with("first")), [2, 2]);
    let second = with("second").replace("'key'\n", "'other'\n");
    assert_eq!(found(&format!("{}\n{second}", with("first"))), [1, 1, 2, 2]);
}

#[test]
fn generic_rules_yield_and_required_rules_must_match_nearby() {
    let rules = format!("{KEY}[[rules]]\nid = 'my-generic'\nregex = '''key=(\\w+)'''\n");
    assert_eq!(find(&rules, "", "key=abc:d"), [("key".to_owned(), "abc".to_owned())]);
    // A generic hit is dropped only if it lies within another rule's secret on the same line.
    let text = "key=ab:x key=cd:x key=bc\nkey=ab";
    assert_eq!(secrets(&rules.replace("(\\w*):?", "(\\w+):"), "", text), ["ab", "cd", "bc", "ab"]);
    let rules = format!(
        "{KEY}[[rules.required]]\nid = 'user'\nwithinLines = 1\n[[rules]]\nid = 'user'\nregex = 'user=\\w+'\nskipReport = true\n"
    );
    assert_eq!(secrets(&rules, "", "user=me\nkey=near:x\n\n\nkey=far:x"), ["near"]);
}

#[test]
fn files_extend_one_another() {
    let folder = tempfile::tempdir().expect("a folder");
    std::fs::write(folder.path().join("base.toml"), format!("{KEY}[[rules]]\nid = 'off'\nregex = 'x'\n"))
        .expect("a file");
    let top = "[extend]\npath = 'base.toml'\ndisabledRules = ['off']\n[[rules]]\nid = 'key'\nEntropy = 3\nkeywords = ['more']\n";
    std::fs::write(folder.path().join("top.toml"), top).expect("a file");
    let rules = Rules::read(&folder.path().join("top.toml")).expect("valid rules");
    let again = Rules::from_json("again", rules.json()).expect("valid rules");
    for rules in [rules, again] {
        assert_eq!(rules.iter().map(|rule| rule.id.as_str()).collect::<Vec<_>>(), ["key"]);
        let engine = Engine::new(rules, true).expect("an engine");
        let hits = engine.scanner().scan(FileContext::default(), &Part::whole("x key=abcd:e key=abcdefghijk:l"));
        assert_eq!(hits.len(), 1, "the entropy of the second file counts");
    }
}

#[test]
fn errors_name_the_rule_and_what_is_wrong() {
    for (rules, expected) in [
        ("[[rules]]\nregex = 'a'", "a rule has no id"),
        ("[[rules]]\nid = 'a'", "rule \"a\": has neither regex nor path"),
        ("[[rules]]\nid = 'a'\nregex = '(a'", "rule \"a\": regex: "),
        ("[[rules]]\nid = 'a'\nregex = '(a)'\nsecretGroup = 2", "secretGroup is 2, but the regex has 1 groups"),
        ("[[rules]]\nid = 'a'\nregex = 'a'\n[[rules.required]]\nid = 'b'", "requires rule \"b\", which does not exist"),
        ("[[rules]]\nid = 'a'\nregex = 'a'\n[[rules.allowlists]]\ncondition = 'XOR'", "condition \"XOR\""),
        (
            "[[rules]]\nid = 'a'\nregex = 'a'\n[[allowlists]]\ndescription = 'nothing'",
            "has none of commits, paths, regexes, stopwords",
        ),
        ("rules = 3", "rules"),
        ("", "has no rules"),
    ] {
        let error = Rules::parse("my.toml", rules).expect_err(rules).to_string();
        assert!(error.starts_with("my.toml: ") && error.contains(expected), "{error}");
    }
    let odd = Rules::parse("my.toml", "[[rules]]\nid = 'a'\nregex = 'a'\nregexs = 'b'").expect("valid rules");
    assert!(odd.warnings[0].contains("\"regexs\" is not known"), "{:?}", odd.warnings);
}

fn places(hits: Vec<Hit>) -> Vec<(u64, u64, u64, u64, String)> {
    let place = |hit: Hit| (hit.start_line, hit.start_column, hit.end_line, hit.end_column, hit.secret);
    hits.into_iter().map(place).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, failure_persistence: None, rng_seed: proptest::test_runner::RngSeed::Fixed(7), ..Default::default() })]

    /// Searching only around keywords gives the same results as searching the whole text.
    #[test]
    fn keyword_windows_find_the_same_as_a_full_search(text in "([a-c=\n ]|key|é|K){0,200}", regex in prop::sample::select(vec![
        r"\w{0,4}key[ =]{0,3}(\w{1,6})\b", r"(?i)\bkey.{1,5}$", r"(?:a|b)?key[^a]{2}", r"(?i)[^k]key", r"key\s*\w+", r"(?s)key.+c",
    ])) {
        let rule = |more: &str| engine(&format!("[[rules]]\nid = 'a'\nregex = '''{regex}'''\n{more}"));
        let windows = rule("keywords = ['key']");
        let everywhere = rule("");
        let part = Part::whole(&text);
        prop_assert_eq!(windows.scanner().scan(FileContext::default(), &part), everywhere.scanner().scan(FileContext::default(), &part));
    }
}

#[test]
#[ignore = "slow"]
fn chunked_scanning_finds_the_same_as_a_whole_file_scan() {
    let rules = "[[rules]]\nid = 'a'\nregex = '''tok_(\\d{9})'''\nkeywords = ['tok_']\n";
    let engine = engine(rules);
    // Tokens on lines of varying length, so that some cross each boundary between parts.
    let text: String =
        (0..600_000).map(|number| format!("tok_{number:09}{}", if number % 7 == 0 { "\n" } else { "é" })).collect();
    let whole = engine.scanner().scan(FileContext::default(), &Part::whole(&text));
    let mut parts = Parts::new(text.as_bytes(), text.len() as u64).expect("memory");
    let mut found = Vec::new();
    let mut count = 0;
    let mut scanner = engine.scanner();
    while let Some(part) = parts.next_part().expect("memory") {
        found.extend(scanner.scan(FileContext::default(), &part));
        count += 1;
    }
    assert!(count > 1 && whole.len() == 600_000);
    assert_eq!(places(found), places(whole));
}
