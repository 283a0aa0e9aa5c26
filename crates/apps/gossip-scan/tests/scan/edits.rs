//! A history scan evaluates only the text near each edit. It must find the same secrets as a full scan of each version.

use crate::assignments::{ALPHANUMERIC, random_text};
use crate::sandbox::Sandbox;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use gossip_scan::rules::Rules;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use std::collections::BTreeSet;
use std::fmt::Write;

/// Rules whose matches depend on distant text.
const DISTANT_RULES: &str = r"
[extend]
useDefault = true
[[rules]]
id = 'unbounded'
regex = '(?s)opens.*closes'
keywords = ['opens']
[[rules]]
id = 'separate-keyword'
regex = 'value_[0-9]{4}'
keywords = ['enables']
[[rules]]
id = 'dependent'
regex = 'first_[0-9]{4}'
keywords = ['first_']
required = [{ id = 'companion' }]
[[rules]]
id = 'companion'
regex = 'second_[0-9]{4}'
skipReport = true
";

fn filler(lines: std::ops::Range<u32>) -> String {
    lines.map(|number| format!("  line{number}: of plain text\n")).collect()
}

/// Commits the old and then the new version of each file. Returns how many secrets only the new versions have.
fn compare(extension: &str, versions: &[(String, String)]) -> usize {
    let sandbox = Sandbox::new();
    sandbox.write("rules.toml", DISTANT_RULES);
    let mut scripts = [(); 2].map(|()| "commit refs/heads/main\ncommitter me <me> 1 +0000\ndata 0\n".to_owned());
    for (number, (old, new)) in versions.iter().enumerate() {
        for ((folder, text), script) in [("old", old), ("new", new)].into_iter().zip(&mut scripts) {
            sandbox.write(&format!("{folder}/{number}{extension}"), text);
            _ = writeln!(script, "M 644 inline {number}{extension}\ndata {}\n{text}", text.len());
        }
    }
    sandbox.init("r");
    assert_eq!(sandbox.try_git("r", "fast-import --quiet", scripts.concat().as_bytes()).code, 0);
    let [old, new, added] = [("old", ""), ("new", ""), ("r", "--range main~..main")].map(|(folder, args)| {
        let findings = sandbox.scan(folder, &format!("{args} --show-secrets --format jsonl")).json_lines();
        let fields = |found: &serde_json::Value| ["File", "RuleID", "Secret"].map(|field| found[field].to_string());
        findings.iter().map(fields).collect::<BTreeSet<_>>()
    });
    assert_eq!(added, &new - &old);
    added.len()
}

#[test]
#[ignore = "slow"]
fn one_byte_that_completes_any_example_is_noticed() {
    let rules = Rules::builtin(false).expect("valid rules");
    let mut random = ChaCha8Rng::seed_from_u64(1);
    let mut versions = Vec::new();
    for rule in rules.iter() {
        let example = rule.examples.choose(&mut random).expect("an example");
        let secret = match random.random_range(0..6) {
            0 => example.bytes().map(|byte| format!("%{byte:02x}")).collect(),
            1 => {
                let encoded = BASE64_STANDARD.encode(example);
                encoded.as_bytes().chunks(37).map(|line| String::from_utf8_lossy(line) + "\n").collect()
            }
            _ => example.clone(),
        };
        let (at, _) = *secret.char_indices().collect::<Vec<_>>().choose(&mut random).expect("a character");
        let broken = format!("{}\n~ ~\n{}", &secret[..at], &secret[at..]);
        let [old, new] = [broken, secret].map(|text| format!("{}{text}\n{}", filler(0..110), filler(110..130)));
        versions.push((format!("changed\n{old}"), new));
    }
    assert!(compare("", &versions) > versions.len() / 2);
}

#[test]
fn an_edit_far_from_a_match_can_complete_it() {
    let gap = filler(0..400);
    let wrapped = BASE64_STANDARD.encode(format!("opens\n{gap}closes"));
    let wrapped: String = wrapped.as_bytes().chunks(61).map(|line| String::from_utf8_lossy(line) + "\n").collect();
    let versions = [
        (format!("opens\n{gap}"), format!("opens\n{gap}closes")),
        (format!("value_1234\n{gap}"), format!("value_1234\n{gap}enables")),
        (format!("first_1234\n{gap}"), format!("first_1234\n{gap}second_1234")),
        (format!("%76alue_1234\n{gap}"), format!("%76alue_1234\n{gap}%65nables")),
        (
            format!("kind: Secret\nmetadata:\n{gap}"),
            format!("kind: Secret\nmetadata:\n{gap}data:\n  a: cThacjJMbVg3dlRu\n"),
        ),
        (format!("{}~\n{}", &wrapped[..62 * 100], &wrapped[62 * 100..]), wrapped),
    ];
    assert_eq!(compare("", &versions), versions.len());
}

#[test]
fn a_row_far_from_the_start_of_its_table_is_noticed() {
    let value = format!("{}{}", "x8Kq2Vm7Zt", "4Rw9Lc3Hn6");
    for (extension, start, row) in [
        (".csv", "id,password\n", "§,¤\n"),
        (".sql", "INSERT INTO t (id, password) VALUES\n", "(§, '¤'),\n"),
        (".sql", "COPY t (id, password) FROM stdin;\n", "§\t¤\n"),
    ] {
        let rows: String = (0..2000).map(|id| row.replace('§', &id.to_string()).replace('¤', "")).collect();
        let old = format!("{start}{rows}");
        let new = format!("{old}{}", row.replace('§', "0").replace('¤', &value));
        assert_eq!(compare(extension, &[(old, new)]), 1, "{start}");
    }
}

#[test]
fn an_element_far_from_the_name_of_its_list_is_noticed() {
    let mut random = ChaCha8Rng::seed_from_u64(3);
    let versions =
        [("api_keys:\n", "  - ¤ # a customer\n"), ("API_KEYS = [\n", "  \"¤\",\n")].map(|(name, element)| {
            let old = name.to_owned() + &element.replace('¤', "${FROM_THE_ENVIRONMENT}").repeat(200);
            let new = old.clone() + &element.replace('¤', &random_text(&mut random, ALPHANUMERIC, 32));
            (old, new)
        });
    assert_eq!(compare(".conf", &versions), 2);
}
