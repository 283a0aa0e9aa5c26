//! Every element of a list or block belongs to its name.

use crate::assignments::{ALPHANUMERIC, find, random_text};
use crate::sandbox::Sandbox;
use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;
use std::collections::BTreeSet;

/// A path and a template. `¤` is a secret, and `°` is a random value that is none.
const LISTS: &[(&str, &str)] = &[
    ("app.yaml", "api_keys:\n  - ¤\n  # next\n\n  - '¤' # new\n  - ${OTHER}\n  - ¤\nbuilds:\n  - °\n"),
    ("app.yaml", "app:\r\n  passwords:\r\n  - ¤\r\n  - ¤\r\n  build: °\r\n"),
    ("app.yaml", "- tokens:\n  - ¤\n- °\n"),
    ("app.yaml", "api_keys: [¤, \"¤\", ¤]\n"),
    ("app.yaml", "api_keys: [¤,¤]\n"),
    ("app.yaml", "api_keys: |\n  ¤\n  BUILD=°\n  ¤\nbuild: °\n"),
    ("app.yaml", "builds:\n  # api_keys:\n  # none\n    - °\n"),
    ("app.json", "{\"secrets\":[\"\",\"¤\",\"¤\"],\"builds\":[\"°\"]}"),
    ("app.toml", "tokens = [\n  '¤', # old\n  '¤',\n]\nbuild = '°'\n"),
    ("app.py", "API_KEYS: list[str] = [load(1, 2), '¤', '¤']\n"),
    ("app.py", "API_KEYS = frozenset({'¤', '¤'})\n"),
    ("app.py", "API_KEY = decode('¤', '°')\n"),
    ("app.go", "apiKeys := []string{\n\t\"¤\", // old\n\t\"¤\",\n}\n"),
    ("app.rs", "const API_KEYS: &[&str] = &[\"¤\", /* new */ \"¤\"];\n"),
    ("App.java", "var apiKeys = List.of(\"¤\", \"¤\");\n"),
    ("run.sh", "API_KEYS=(¤ \"¤\")\n"),
    ("shop.yaml", "kind: Secret\nstringData:\n  mail: |\n    ¤\n    ¤\n  bank: # new\n    ¤\n  none:\n  last: ¤\n"),
    ("shop.yaml", "kind: Secret\nstringData:\n  ca: |\n    -----BEGIN CERTIFICATE-----\n    °\n"),
];

#[test]
fn exactly_the_elements_are_found() {
    let mut random = ChaCha8Rng::seed_from_u64(1);
    let mut wrong = Vec::new();
    for (path, template) in LISTS {
        let mut text = template.replace('°', &random_text(&mut random, ALPHANUMERIC, 28));
        let mut secrets = Vec::new();
        while text.contains('¤') {
            let secret = random_text(&mut random, ALPHANUMERIC, 28);
            text = text.replacen('¤', &secret, 1);
            secrets.push(secret);
        }
        let found: Vec<_> = find(path, &text).into_iter().map(|(_, secret)| secret).collect();
        if found != secrets {
            wrong.push(format!("{text:?}: {found:?}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn a_password_may_start_like_a_list_or_a_comment() {
    let rest = random_text(&mut ChaCha8Rng::seed_from_u64(2), ALPHANUMERIC, 24);
    for start in ["#", "(a,b)", "|"] {
        let password = format!("{start}{rest}");
        assert_eq!(find(".env", &format!("DB_PASSWORD={password}\n'next'\n")), [("generic-password", password)]);
    }
}

#[test]
fn each_line_of_a_list_has_its_own_fingerprint() {
    let mut random = ChaCha8Rng::seed_from_u64(3);
    let elements = [(); 3].map(|()| format!("- {}\n", random_text(&mut random, ALPHANUMERIC, 28)));
    let sandbox = Sandbox::new();
    sandbox.write("src/app.yaml", format!("api_keys:\n{}", elements.concat()));
    let findings = sandbox.scan_with_own_rules("src", "--format jsonl").json_lines();
    let fingerprints: BTreeSet<_> = findings.iter().map(|found| found["Fingerprint"].to_string()).collect();
    assert_eq!(fingerprints.len(), 3);
}
